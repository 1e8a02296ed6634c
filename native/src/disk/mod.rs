//! Guest disks. Like network output, disk writes are buffered until the secondary acknowledges their checkpoint.
//!
//! A write completes before its checkpoint. QEMU drains disk I/O when it stops the guest, so a completion that waited for the ack
//! would deadlock. Worker threads serve the requests, which must not wait for the data thread.
//!
//! The secondary opens a shared disk only at its promotion, because data or qcow2 metadata that it had cached earlier would be
//! stale. Until then, it reads only an image's header or one block of a device, and bypasses the cache. On NFS, `delegation` also
//! opens the image briefly.

mod access;
mod backend;
mod changes;
mod delegation;
mod disks;
mod frontend;
mod journal;
pub mod nbd;
mod replication;
mod shared;
mod storage;
mod writeback;

pub use access::protocol;
pub use access::server::{DiskServer, ServedRole};
pub use backend::buffer::{Buffer, free_unused_buffers};
pub use backend::closed_digest::record_closed_digest;
pub use backend::daemon::Image;
pub use backend::identity::{StorageIdentity, has_unique_identity, identify_storage, identity_of};
pub use backend::location::Location;
pub use backend::lock::{LockHolder, OtherHolders};
pub use backend::read_errors::ReadFailures;
pub use backend::store::Store;
pub use backend::store_error::StoreError;
pub use backend::throttle::Throttle;
pub use backend::writeback_error::WritebackError;
pub use changes::chunk_set::ChunkSet;
pub use changes::record::ChangeRecord;
pub use disks::{Disks, IoState};
pub use frontend::bulk_log::{BulkLog, DiskRead};
pub use frontend::chip::Chip;
pub use frontend::overlay::Overlay;
pub use frontend::server;
pub use journal::{JournalError, JournalHandle, JournalSettings, JournalStatus};
pub use replication::batch::batch_charge_max;
pub use replication::bitmap::{Bitmap, BitmapError, Contents};
pub use replication::bitmap_file::{DiskReplicaState, PreviousState, chunk_bytes};
pub use replication::boots::Boots;
pub use replication::copies::{DiskReplicas, Identity, ReadDone, ReplicaBitmap, Rest, Stored};
pub use replication::offline::{describe_copies, invalidate, mark_restored};
pub use replication::permit::label_of;
pub use replication::recognition::bitmap_for;
pub use replication::sync_points::{PointExchange, SyncPoints};
pub use shared::GuestIoError;
pub use storage::{Storage, TakeOverError};
pub use writeback::extents::{Content, Extents};
pub use writeback::pace::Load;
pub use writeback::write_buffer::WriteBuffer;
pub use writeback::writes::{Part, Segment, Writes};
