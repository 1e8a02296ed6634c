//! Serves guest disks to QEMU over NBD.

pub mod device;
pub mod flash;
pub mod server;
