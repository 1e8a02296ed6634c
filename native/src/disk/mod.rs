//! Guest disks. Like network output, disk writes are buffered until the secondary acknowledges their checkpoint.

mod access;
mod backend;
mod changes;
mod disks;
mod frontend;
pub mod nbd;
mod replication;
mod shared;
mod storage;
mod writeback;

pub use access::protocol;
pub use access::server::{DiskServer, ServedRole};
pub use backend::buffer::Buffer;
pub use backend::daemon::Image;
pub use backend::identity::{StorageIdentity, has_unique_identity, identify_storage, identity_of};
pub use backend::location::Location;
pub use backend::lock::{LockHolder, OtherHolders};
pub use backend::store::Store;
pub use backend::store_error::StoreError;
pub use backend::writeback_error::WritebackError;
pub use changes::chunk_set::ChunkSet;
pub use changes::record::ChangeRecord;
pub use disks::{Disks, IoState};
pub use frontend::chip::Chip;
pub use frontend::server;
pub use replication::batch::batch_charge_max;
pub use replication::bitmap::{Bitmap, BitmapError, Contents, chunk_bytes};
pub use replication::bitmap_file::{DiskReplicaState, PreviousState};
pub use replication::copies::{DiskReplicas, Identity, ReplicaBitmap, Rest, Stored};
pub use replication::permit::label_of;
pub use replication::recognition::bitmap_for;
pub use shared::GuestIoError;
pub use storage::{Storage, TakeOverError};
pub use writeback::extents::{Content, Extents};
pub use writeback::write_buffer::WriteBuffer;
pub use writeback::writes::{Part, Segment, Writes};
