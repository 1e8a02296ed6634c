//! Serves guest disks to QEMU over NBD.

pub mod bulk_log;
pub mod chip;
pub mod chip_image;
pub mod device;
mod direct;
pub mod overlay;
pub mod server;
pub mod usage;
