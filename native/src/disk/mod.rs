//! Guest disks. Like network output, disk writes are buffered until the secondary acknowledges their checkpoint.

mod backend;
mod disks;
mod frontend;
pub mod nbd;
mod replication;
mod shared;
mod storage;
mod writeback;

pub use backend::buffer::Buffer;
pub use backend::daemon::Image;
pub use backend::identity::{Known, is_named, known_by, mark_of};
pub use backend::location::Place;
pub use backend::lock::{Others, User};
pub use backend::store::Store;
pub use backend::store_error::StoreError;
pub use disks::{Disks, Work};
pub use frontend::server;
pub use replication::bitmap::{Bitmap, BitmapError, Contents};
pub use replication::bitmap_file::{Copy, Former};
pub use replication::copies::{Copies, Identity, Marked, Rest, Stored};
pub use replication::sending::batch_charge_max;
pub use shared::Refused;
pub use storage::{Storage, TakeOverError};
pub use writeback::apply::LostWrite;
pub use writeback::backlog::Backlog;
pub use writeback::extents::{Content, Extents};
pub use writeback::writes::{Part, Segment, Writes};
