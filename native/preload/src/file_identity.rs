//! Recognizes the engine's files among QEMU's descriptors.

use std::ffi::c_int;
use std::mem::MaybeUninit;

/// The device and the inode of a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileIdentity(libc::dev_t, libc::ino_t);

impl FileIdentity {
    pub(crate) fn of(descriptor: c_int) -> Option<Self> {
        status_of(descriptor).map(|status| Self(status.st_dev, status.st_ino))
    }
}

pub(crate) fn status_of(descriptor: c_int) -> Option<libc::stat> {
    let mut status = MaybeUninit::uninit();
    // SAFETY: `status` is a valid local, which a successful call fills.
    unsafe { (libc::fstat(descriptor, status.as_mut_ptr()) == 0).then(|| status.assume_init()) }
}
