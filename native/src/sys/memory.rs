//! Shared memory.
//!
//! Guest RAM is a memfd that the engine creates and QEMU inherits. It has no file system name that other processes could
//! open. The kernel frees it when both processes have exited.
//!
//! Only a read shows what a page contains. `SEEK_DATA` and mincore(2) can report a hole while Linux migrates a page with data.

use std::arch::asm;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{FallocateFlags, MemfdFlags};
use rustix::mm::{MapFlags, ProtFlags};

use crate::limits::PAGE_BYTES;

/// The least size of a bulk copy, for which one more system call costs nothing.
const BULK_BYTES: usize = 1 << 20;
/// The piece of a range that is checked for zeros. It stays in the CPU's cache.
static ZEROS: [u8; 16 * PAGE_BYTES] = [0; 16 * PAGE_BYTES];

/// An anonymous file in memory.
#[derive(Debug)]
pub struct MemoryFile {
    file: OwnedFd,
    bytes: usize,
}

impl MemoryFile {
    /// Creates a sparse, zeroed file of `bytes` bytes.
    ///
    /// # Errors
    /// The error from `memfd_create(2)` or ftruncate(2).
    pub fn create(name: &str, bytes: usize) -> io::Result<Self> {
        let file = rustix::fs::memfd_create(name, MemfdFlags::CLOEXEC)?;
        rustix::fs::ftruncate(&file, bytes as u64)?;
        Ok(Self { file, bytes })
    }

    /// Takes over a file that another program has created.
    ///
    /// # Errors
    /// The error from fstat(2).
    pub fn from_descriptor(file: OwnedFd) -> io::Result<Self> {
        let bytes = usize::try_from(rustix::fs::fstat(&file)?.st_size).map_err(io::Error::other)?;
        Ok(Self { file, bytes })
    }

    /// Duplicates the descriptor. The new handle may outlive this one.
    ///
    /// # Errors
    /// The error from dup(2).
    pub fn share(&self) -> io::Result<Self> {
        Ok(Self {
            file: self.file.try_clone()?,
            bytes: self.bytes,
        })
    }

    /// Allocates all pages. Otherwise a later write would raise SIGBUS if the host is out of memory.
    ///
    /// # Errors
    /// `ENOMEM` or `ENOSPC` if the host does not have the memory.
    pub fn reserve(&self) -> io::Result<()> {
        self.reserve_range(0, self.bytes)
    }

    /// Allocates the pages of `bytes` bytes at `offset`.
    ///
    /// # Errors
    /// As for [`Self::reserve`].
    pub fn reserve_range(&self, offset: usize, bytes: usize) -> io::Result<()> {
        let (offset, bytes) = (offset as u64, bytes as u64);
        rustix::fs::fallocate(&self.file, FallocateFlags::empty(), offset, bytes)?;
        Ok(())
    }

    /// Size in bytes as created.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The inode number by which `/proc/PID/maps` shows a mapping of this file.
    ///
    /// # Errors
    /// The error from fstat(2).
    pub fn inode(&self) -> io::Result<u64> {
        Ok(rustix::fs::fstat(&self.file)?.st_ino)
    }
}

impl AsFd for MemoryFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// A shared mapping of a [`MemoryFile`] that another process may write at the same time.
///
/// The contents can change at any time, so the type exposes no `&[u8]`. Callers copy data in and out.
#[derive(Debug)]
pub struct SharedMapping {
    start: NonNull<u8>,
    bytes: usize,
    file: OwnedFd,
}

// SAFETY: the mapping belongs to the process, not to a thread; all access goes through raw copies.
unsafe impl Send for SharedMapping {}
// SAFETY: shared references only read bytes that another process may already write concurrently.
unsafe impl Sync for SharedMapping {}

impl SharedMapping {
    /// Maps the whole file, readable and writable.
    ///
    /// # Errors
    /// The error from mmap(2).
    pub fn new(file: &MemoryFile) -> io::Result<Self> {
        let descriptor = file.file.try_clone()?;
        // SAFETY: a new mapping at an address of the kernel's choice; nothing in this process refers to it yet.
        let start = unsafe {
            rustix::mm::mmap(
                std::ptr::null_mut(),
                file.bytes,
                ProtFlags::READ | ProtFlags::WRITE,
                MapFlags::SHARED,
                &file.file,
                0,
            )
        }?;
        let start = NonNull::new(start.cast::<u8>()).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self {
            start,
            bytes: file.bytes,
            file: descriptor,
        })
    }

    /// Size in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The start address in this process.
    pub fn address(&self) -> u64 {
        self.start.as_ptr() as u64
    }

    /// Copies `into.len()` bytes from `offset`. The source is read exactly once, so later guest writes do not affect the
    /// copy.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    pub fn copy_out(&self, offset: usize, into: &mut [u8]) {
        self.check(offset, into.len());
        // A fault on an untouched page clears it first, which costs ten times as much as pread(2).
        if into.len() >= BULK_BYTES && !self.is_resident(offset) && self.read_through(offset, into)
        {
            return;
        }
        // SAFETY: in bounds (checked), the destination is ours alone; a concurrent guest write can only tear the
        // content, and such a page is dirty again and copied again.
        unsafe {
            std::ptr::copy_nonoverlapping(
                self.start.as_ptr().add(offset),
                into.as_mut_ptr(),
                into.len(),
            );
        }
        // Without this barrier, the compiler could assume that the mapping is unchanged and read it again instead of the
        // copy.
        // SAFETY: the block contains no instructions and acts only as a compiler barrier.
        unsafe { asm!("", options(nostack, preserves_flags)) };
    }

    /// False for a page that has never been touched, and for one that is swapped out.
    fn is_resident(&self, offset: usize) -> bool {
        let (page, mut state) = (offset / PAGE_BYTES * PAGE_BYTES, 0);
        // SAFETY: the caller has checked the offset, and the kernel writes one byte for the one page.
        let result =
            unsafe { libc::mincore(self.start.as_ptr().add(page).cast(), 1, &raw mut state) };
        result != 0 || state & 1 == 1
    }

    /// Like [`SharedMapping::copy_out`], for a slow sweep over all RAM. It maps no page. It starts to swap the following range
    /// in, so that the next call does not wait for a disk.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    pub fn sweep(&self, offset: usize, into: &mut [u8]) {
        self.check(offset, into.len());
        if !self.read_through(offset, into) {
            self.copy_out(offset, into);
        }
        let next = offset + into.len();
        let bytes = into.len().min(self.bytes - next);
        // SAFETY: the range is in bounds, and this advice changes no contents.
        let _ = unsafe {
            rustix::mm::madvise(
                self.start.as_ptr().add(next).cast(),
                bytes,
                rustix::mm::Advice::WillNeed,
            )
        };
    }

    /// Copies with pread(2), which leaves untouched pages as they are. Returns false unless it has filled `into`.
    fn read_through(&self, offset: usize, into: &mut [u8]) -> bool {
        let bytes = into.len();
        rustix::io::pread(&self.file, into, offset as u64) == Ok(bytes)
    }

    /// Copies `from` to `offset`.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    pub fn copy_in(&mut self, offset: usize, from: &[u8]) {
        self.check(offset, from.len());
        // SAFETY: in bounds (checked), source and destination cannot overlap: the mapping is never borrowed out.
        unsafe {
            std::ptr::copy_nonoverlapping(
                from.as_ptr(),
                self.start.as_ptr().add(offset),
                from.len(),
            );
        }
    }

    /// Like [`SharedMapping::copy_in`], but uses pwrite(2). This suits large ranges that are not rewritten soon, because the
    /// first write to a mapped page causes a fault that costs more than the copy.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    pub fn write_through(&mut self, offset: usize, from: &[u8]) {
        self.check(offset, from.len());
        let mut done = 0;
        while done < from.len() {
            match rustix::io::pwrite(&self.file, &from[done..], (offset + done) as u64) {
                Ok(count) if count > 0 => done += count,
                Err(rustix::io::Errno::INTR) => {}
                // Fall back to the mapping, which cannot fail because its memory is reserved.
                Ok(_) | Err(_) => return self.copy_in(offset + done, &from[done..]),
            }
        }
    }

    /// Zeroes `bytes` bytes at `offset`.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    pub fn zero(&mut self, offset: usize, bytes: usize) {
        self.check(offset, bytes);
        // SAFETY: in bounds (checked).
        unsafe {
            std::ptr::write_bytes(self.start.as_ptr().add(offset), 0, bytes);
        }
    }

    /// Like [`SharedMapping::zero`], but writes only the pieces that are not zero yet. Untouched pages stay untouched.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    pub fn zero_through(&mut self, offset: usize, bytes: usize) {
        self.check(offset, bytes);
        let mut found = vec![0; bytes.min(ZEROS.len())];
        for from in (offset..offset + bytes).step_by(ZEROS.len()) {
            let zeros = &ZEROS[..ZEROS.len().min(offset + bytes - from)];
            let found = &mut found[..zeros.len()];
            if !self.read_through(from, found) || found != zeros {
                self.write_through(from, zeros);
            }
        }
    }

    /// Whether the bytes at `offset` differ from `from`. Uses the C library's vectorized `memcmp`.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    pub fn differs(&self, offset: usize, from: &[u8]) -> bool {
        self.check(offset, from.len());
        // SAFETY: both ranges are in bounds; memcmp reads each byte, and a concurrent write can only change its verdict.
        unsafe {
            libc::memcmp(
                self.start.as_ptr().add(offset).cast(),
                from.as_ptr().cast(),
                from.len(),
            ) != 0
        }
    }

    /// Like [`SharedMapping::differs`], but compares the same range of two mappings.
    ///
    /// # Panics
    /// If the range lies outside one of them.
    pub fn differs_from(&self, other: &Self, offset: usize, bytes: usize) -> bool {
        self.check(offset, bytes);
        other.check(offset, bytes);
        // SAFETY: as in `differs`.
        unsafe {
            libc::memcmp(
                self.start.as_ptr().add(offset).cast(),
                other.start.as_ptr().add(offset).cast(),
                bytes,
            ) != 0
        }
    }

    /// Simulates a guest write at `offset`. Any thread may call this at any time.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    #[cfg(test)]
    pub fn store(&self, offset: usize, value: u64) {
        self.check(offset, 8);
        // SAFETY: the range is in bounds (checked), the caller passes an aligned offset, and all concurrent stores are
        // atomic.
        unsafe { std::sync::atomic::AtomicU64::from_ptr(self.start.as_ptr().add(offset).cast()) }
            .store(value, Ordering::Relaxed);
    }

    /// Drops the page table entries of a range, as the kernel may do at any time. The contents are preserved.
    ///
    /// # Panics
    /// If the range lies outside the mapping.
    #[cfg(test)]
    pub fn forget_entries(&self, offset: usize, bytes: usize) {
        self.check(offset, bytes);
        // SAFETY: a shared mapping keeps its content in the file.
        unsafe {
            rustix::mm::madvise(
                self.start.as_ptr().add(offset).cast(),
                bytes,
                rustix::mm::Advice::LinuxDontNeed,
            )
        }
        .expect("madvise");
    }

    fn check(&self, offset: usize, bytes: usize) {
        assert!(
            offset
                .checked_add(bytes)
                .is_some_and(|end| end <= self.bytes),
            "range {offset}+{bytes} outside a mapping of {} bytes",
            self.bytes
        );
    }
}

/// The pages of RAM that this host has, or 0 if that is unknown.
pub fn host_pages() -> u64 {
    // SAFETY: sysconf(3) takes no pointer.
    u64::try_from(unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) }).unwrap_or(0)
}

static IS_EXITING: AtomicBool = AtomicBool::new(false);

/// Leaves all shared mappings, and so their files, to the exit of this process. Releasing guest RAM takes seconds in a system call
/// that SIGKILL cannot interrupt. During the exit, the supervisor can see that the process will never run again.
pub fn release_at_exit() {
    IS_EXITING.store(true, Ordering::Relaxed);
}

impl Drop for SharedMapping {
    fn drop(&mut self) {
        if IS_EXITING.load(Ordering::Relaxed) {
            return;
        }
        // SAFETY: start and length are those of our own mmap; nothing was borrowed from it.
        let _ = unsafe { rustix::mm::munmap(self.start.as_ptr().cast(), self.bytes) };
    }
}

#[cfg(test)]
mod tests;
