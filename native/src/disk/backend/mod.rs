//! Storage backends: raw files, block devices and images served by `qemu-storage-daemon`.

pub mod activity;
pub mod backing;
pub mod block_device;
pub mod blocks;
pub mod buffer;
pub mod closed_digest;
pub mod daemon;
mod daemon_process;
pub mod identity;
pub mod location;
pub mod lock;
mod luks;
mod pool;
mod rbd_lock;
pub mod read_errors;
pub mod sparse;
pub mod store;
pub mod store_error;
pub mod throttle;
pub mod writeback_error;
