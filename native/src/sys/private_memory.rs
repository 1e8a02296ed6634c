//! Controls which parts of the engine's own buffers take memory; see madvise(2).

use std::io;
use std::ops::Range;
use std::ptr::NonNull;

use rustix::mm::{Advice, MapFlags, MremapFlags, ProtFlags};

use crate::limits::PAGE_BYTES;

/// A zeroed buffer with a mapping of its own.
#[derive(Debug)]
pub struct PrivateBuffer {
    start: NonNull<u8>,
    bytes: usize,
}

// SAFETY: exclusively owned memory, reachable only through &self and &mut self.
unsafe impl Send for PrivateBuffer {}
// SAFETY: a shared reference only reads.
unsafe impl Sync for PrivateBuffer {}

impl PrivateBuffer {
    /// Maps `bytes` bytes, which take memory only where they are written.
    ///
    /// # Errors
    /// The error from mmap(2).
    pub fn lazy(bytes: usize) -> io::Result<Self> {
        Self::map(bytes, MapFlags::PRIVATE)
    }

    /// Maps `bytes` bytes and allocates their memory, so that writes do not fault.
    ///
    /// # Errors
    /// The error from mmap(2).
    pub fn prefaulted(bytes: usize) -> io::Result<Self> {
        Self::map(bytes, MapFlags::PRIVATE | MapFlags::POPULATE)
    }

    fn map(bytes: usize, flags: MapFlags) -> io::Result<Self> {
        // SAFETY: a new private mapping at an address of the kernel's choice.
        let start = unsafe {
            rustix::mm::mmap_anonymous(
                std::ptr::null_mut(),
                bytes,
                ProtFlags::READ | ProtFlags::WRITE,
                flags,
            )
        }?;
        let start = NonNull::new(start.cast::<u8>()).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Self { start, bytes })
    }

    /// Changes the length to `bytes` and keeps the contents that fit. A new part takes memory only where it is written.
    ///
    /// # Errors
    /// The error from mremap(2). The buffer is then unchanged.
    pub fn resize_lazily(&mut self, bytes: usize) -> io::Result<()> {
        let (old, flags) = (self.start.as_ptr().cast(), MremapFlags::MAYMOVE);
        // SAFETY: start and length are those of our own mapping, and &mut self excludes any borrow of it.
        let start = unsafe { rustix::mm::mremap(old, self.bytes, bytes, flags) }?;
        self.start = NonNull::new(start.cast::<u8>()).ok_or(io::ErrorKind::InvalidData)?;
        self.bytes = bytes;
        Ok(())
    }

    /// Allocates the memory of `pages` in one call, which costs less than their faults. The contents stay.
    pub fn prefault(&mut self, pages: Range<usize>) {
        self.advise(pages, Advice::LinuxPopulateWrite);
    }

    /// Returns the memory of `pages` to the kernel. Their contents are lost.
    pub fn release(&mut self, pages: Range<usize>) {
        self.advise(pages, Advice::LinuxDontNeed);
    }

    /// A failure only costs time or memory.
    fn advise(&mut self, pages: Range<usize>, advice: Advice) {
        let part = &mut self[pages.start * PAGE_BYTES..pages.end * PAGE_BYTES];
        // SAFETY: `part` consists of whole pages of our own mapping, and is borrowed exclusively. Zeroes are valid bytes.
        let _ = unsafe { rustix::mm::madvise(part.as_mut_ptr().cast(), part.len(), advice) };
    }
}

impl std::ops::Deref for PrivateBuffer {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        // SAFETY: start..start+bytes is mapped, initialised (zero pages) and borrowed with self.
        unsafe { std::slice::from_raw_parts(self.start.as_ptr(), self.bytes) }
    }
}

impl std::ops::DerefMut for PrivateBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in deref, and &mut self makes the borrow exclusive.
        unsafe { std::slice::from_raw_parts_mut(self.start.as_ptr(), self.bytes) }
    }
}

impl Drop for PrivateBuffer {
    fn drop(&mut self) {
        // SAFETY: start and length are those of our own mmap.
        let _ = unsafe { rustix::mm::munmap(self.start.as_ptr().cast(), self.bytes) };
    }
}

/// Returns the memory of the unused capacity of `list` to the kernel. The capacity stays, so later use needs no allocation.
pub fn release_spare<T>(list: &mut Vec<T>) {
    let spare = list.spare_capacity_mut().as_mut_ptr_range();
    let first = spare.start.addr().next_multiple_of(PAGE_BYTES);
    let bytes = spare.end.addr().saturating_sub(first) / PAGE_BYTES * PAGE_BYTES;
    if bytes > 0 {
        let start = spare.start.with_addr(first).cast();
        // SAFETY: these whole pages lie within the spare capacity, which is borrowed exclusively and holds no values.
        let _ = unsafe { rustix::mm::madvise(start, bytes, Advice::LinuxDontNeed) };
    }
}

/// Returns the allocator's free memory to the kernel. By itself, glibc returns only the end of a heap.
pub fn trim_heap() {
    // SAFETY: malloc_trim(3) is thread-safe, and changes no allocated memory.
    unsafe { libc::malloc_trim(0) };
}

/// The number of pages that lie within `bytes` and take memory.
#[cfg(test)]
pub(crate) fn resident_pages<T>(bytes: &[T]) -> usize {
    use std::os::unix::fs::FileExt;

    let Range { start, end } = bytes.as_ptr_range();
    let pages = start.addr().div_ceil(PAGE_BYTES)..end.addr() / PAGE_BYTES;
    let mut entries = vec![[0; 8]; pages.len()];
    let pagemap = std::fs::File::open("/proc/self/pagemap").expect("open the pagemap");
    (pagemap.read_exact_at(entries.as_flattened_mut(), pages.start as u64 * 8))
        .expect("read the pagemap");
    // The two highest bits mean present and swapped.
    entries.iter().filter(|entry| entry[7] >> 6 != 0).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_prefaulted_and_written_pages_take_memory() {
        let mut buffer = PrivateBuffer::lazy(16 * PAGE_BYTES).expect("map");
        assert_eq!(resident_pages(&buffer), 0);
        buffer[3 * PAGE_BYTES] = 7;
        buffer.prefault(2..10);
        buffer.release(4..16);
        assert_eq!(resident_pages(&buffer[2 * PAGE_BYTES..]), 2);
        assert_eq!(buffer[3 * PAGE_BYTES], 7);
    }

    #[test]
    fn a_list_keeps_its_values_and_its_capacity_without_its_spare_memory() {
        for kept in [0, 1, 512, 1000, 32_768] {
            let mut list: Vec<u64> = (1..=32_768).collect();
            list.truncate(kept);
            release_spare(&mut list);
            assert_eq!(resident_pages(list.spare_capacity_mut()), 0);
            assert_eq!(list.capacity(), 32_768);
            assert!(list.into_iter().eq(1..=kept as u64));
        }
    }
}
