//! Serves guest disks to QEMU over NBD.

pub mod device;
mod direct;
pub mod flash;
pub mod flash_image;
pub mod server;
pub mod usage;
