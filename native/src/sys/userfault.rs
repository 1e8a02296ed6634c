//! Write protection and minor faults in another process's memory, with userfaultfd(2).
//!
//! Source: Linux `include/uapi/linux/userfaultfd.h`, Documentation/admin-guide/mm/userfaultfd.rst; `WP_ASYNC` since 6.7.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use linux_raw_sys::general::{
    UFFD_API, UFFD_EVENT_PAGEFAULT, UFFD_FEATURE_MINOR_SHMEM, UFFD_FEATURE_WP_ASYNC,
    UFFD_FEATURE_WP_HUGETLBFS_SHMEM, UFFD_FEATURE_WP_UNPOPULATED, UFFDIO_REGISTER_MODE_MINOR,
    UFFDIO_REGISTER_MODE_MISSING, UFFDIO_REGISTER_MODE_WP, uffd_msg, uffdio_api, uffdio_continue,
    uffdio_range, uffdio_register, uffdio_writeprotect,
};
use linux_raw_sys::ioctl::{
    UFFDIO_API, UFFDIO_CONTINUE, UFFDIO_REGISTER, UFFDIO_UNREGISTER, UFFDIO_WAKE,
    UFFDIO_WRITEPROTECT,
};
use rustix::ioctl::{Opcode, Setter, Updater, ioctl};

/// `linux-raw-sys` lacks this constant.
const UFFDIO_WRITEPROTECT_MODE_WP: u64 = 1;

/// Which accesses a registered range detects, and how.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// A write to a protected page unprotects it and proceeds. [`super::pagemap`] reports the page as dirty.
    Async,
    /// A write to a protected page blocks until the fault handler unprotects the page or wakes the thread.
    Sync,
    /// Any access to shared memory without a page table entry blocks until the fault handler maps the page.
    Minor,
}

/// A userfaultfd of some process's address space (not necessarily ours).
///
/// All ranges are addresses in that process, in whole pages.
#[derive(Debug)]
pub struct Userfault {
    descriptor: OwnedFd,
    mode: Mode,
}

impl Userfault {
    /// Opens one for this process's own address space.
    ///
    /// # Errors
    /// `ENOSYS` without `CONFIG_USERFAULTFD`, `EPERM` without the privilege.
    pub fn open_own() -> io::Result<OwnedFd> {
        // SAFETY: no pointers; creates a descriptor of this address space.
        let descriptor = unsafe {
            rustix::mm::userfaultfd(
                rustix::mm::UserfaultfdFlags::CLOEXEC | rustix::mm::UserfaultfdFlags::NONBLOCK,
            )
        }?;
        Ok(descriptor)
    }

    /// Enables the features of `mode` on a fresh descriptor.
    ///
    /// # Errors
    /// `EINVAL` if the kernel lacks one of them ([`Mode::Async`] needs Linux 6.7).
    pub fn negotiate(descriptor: OwnedFd, mode: Mode) -> io::Result<Self> {
        // Shared memory needs no `WP_UNPOPULATED`, which Linux 6.1 lacks. `PAGEMAP_SCAN` requires it.
        let features = match mode {
            Mode::Async => {
                UFFD_FEATURE_WP_HUGETLBFS_SHMEM
                    | UFFD_FEATURE_WP_ASYNC
                    | UFFD_FEATURE_WP_UNPOPULATED
            }
            Mode::Sync => UFFD_FEATURE_WP_HUGETLBFS_SHMEM,
            Mode::Minor => UFFD_FEATURE_MINOR_SHMEM,
        };
        let mut api = uffdio_api {
            api: UFFD_API.into(),
            features: features.into(),
            ioctls: 0,
        };
        // SAFETY: the argument is the kernel's structure for this opcode.
        unsafe {
            ioctl(
                &descriptor,
                Updater::<UFFDIO_API, uffdio_api>::new(&mut api),
            )
        }?;
        Ok(Self { descriptor, mode })
    }

    /// Registers `len` bytes from `start`. No page is protected or unmapped yet.
    ///
    /// # Errors
    /// `EBUSY` if another descriptor has a part of it, or whatever else `UFFDIO_REGISTER` reports.
    pub fn register(&self, start: u64, len: u64) -> io::Result<()> {
        let mode = match self.mode {
            Mode::Async | Mode::Sync => UFFDIO_REGISTER_MODE_WP,
            // A hole in the file causes no minor fault. Without the second flag, the kernel would map it silently.
            Mode::Minor => UFFDIO_REGISTER_MODE_MINOR | UFFDIO_REGISTER_MODE_MISSING,
        };
        let mut register = uffdio_register {
            range: uffdio_range { start, len },
            mode: mode.into(),
            ioctls: 0,
        };
        // SAFETY: the argument is the kernel's structure for this opcode.
        unsafe {
            ioctl(
                self.descriptor.as_fd(),
                Updater::<UFFDIO_REGISTER, uffdio_register>::new(&mut register),
            )
        }?;
        Ok(())
    }

    /// Unprotects and unregisters a range. Threads blocked there in [`Mode::Sync`] stay blocked until
    /// [`Userfault::wake`].
    ///
    /// # Errors
    /// The error from `UFFDIO_UNREGISTER`. `ENOMEM` means that the process has too many mappings, and the range may have
    /// lost its protection.
    pub fn unregister(&self, start: u64, len: u64) -> io::Result<()> {
        self.set::<UFFDIO_UNREGISTER>(start, len)
    }

    /// Protects a registered range.
    ///
    /// # Errors
    /// The error from `UFFDIO_WRITEPROTECT`.
    pub fn protect(&self, start: u64, len: u64) -> io::Result<()> {
        self.write_protect(start, len, UFFDIO_WRITEPROTECT_MODE_WP)
    }

    /// Unprotects a registered range and wakes the threads blocked on it.
    ///
    /// # Errors
    /// The error from `UFFDIO_WRITEPROTECT`.
    pub fn unprotect(&self, start: u64, len: u64) -> io::Result<()> {
        self.write_protect(start, len, 0)
    }

    /// Maps one page in [`Mode::Minor`], and wakes the threads blocked on it.
    ///
    /// # Errors
    /// The error from `UFFDIO_CONTINUE`. It is `EFAULT` if the file has a hole there.
    pub fn map(&self, start: u64, len: u64) -> io::Result<()> {
        loop {
            let mut map = uffdio_continue {
                range: uffdio_range { start, len },
                mode: 0,
                mapped: 0,
            };
            // SAFETY: the argument is the kernel's structure for this opcode.
            let result = unsafe {
                ioctl(
                    self.descriptor.as_fd(),
                    Updater::<UFFDIO_CONTINUE, uffdio_continue>::new(&mut map),
                )
            };
            match result {
                Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => {}
                // Two threads have faulted on the page.
                Err(rustix::io::Errno::EXIST) => return self.wake(start, len),
                other => return Ok(other?),
            }
        }
    }

    /// Wakes the threads blocked on a range so that they retry the access.
    ///
    /// # Errors
    /// The error from `UFFDIO_WAKE`.
    pub fn wake(&self, start: u64, len: u64) -> io::Result<()> {
        self.set::<UFFDIO_WAKE>(start, len)
    }

    /// Returns the address of the next unreported fault, if any.
    ///
    /// # Errors
    /// If read(2) fails or the message is not a page fault.
    pub fn next_fault(&self) -> io::Result<Option<u64>> {
        // struct uffd_msg: the event's number, then for a page fault the flags at 8 and the address at 16.
        let mut message = [0u8; size_of::<uffd_msg>()];
        let length = match rustix::io::read(&self.descriptor, &mut message) {
            Err(rustix::io::Errno::AGAIN) => return Ok(None),
            other => other?,
        };
        if length != message.len() || u32::from(message[0]) != UFFD_EVENT_PAGEFAULT {
            return Err(io::Error::other(format!(
                "unexpected userfaultfd message of {length} bytes, event {}",
                message[0]
            )));
        }
        let [_, _, address, _] = message.as_chunks::<8>().0 else {
            return Ok(None);
        };
        Ok(Some(u64::from_ne_bytes(*address)))
    }

    fn write_protect(&self, start: u64, len: u64, mode: u64) -> io::Result<()> {
        loop {
            let mut protect = uffdio_writeprotect {
                range: uffdio_range { start, len },
                mode,
            };
            // SAFETY: the argument is the kernel's structure for this opcode.
            let result = unsafe {
                ioctl(
                    self.descriptor.as_fd(),
                    Updater::<UFFDIO_WRITEPROTECT, uffdio_writeprotect>::new(&mut protect),
                )
            };
            match result {
                // Retry: QEMU is changing its address space, or a signal interrupted the call.
                Err(rustix::io::Errno::AGAIN | rustix::io::Errno::INTR) => {}
                other => return Ok(other?),
            }
        }
    }

    fn set<const OPCODE: Opcode>(&self, start: u64, len: u64) -> io::Result<()> {
        // SAFETY: both opcodes take a uffdio_range; the kernel only reads it.
        unsafe {
            ioctl(
                self.descriptor.as_fd(),
                Setter::<OPCODE, uffdio_range>::new(uffdio_range { start, len }),
            )
        }?;
        Ok(())
    }
}

impl AsFd for Userfault {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}
