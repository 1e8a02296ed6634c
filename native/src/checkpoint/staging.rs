//! Holds captured pages and device state until the secondary has them. The buffer is allocated and prefaulted at startup, so
//! a capture allocates nothing while the guest is paused.

use std::io;
use std::ops::Range;

use crate::guest::pages::PageSet;
use crate::guest::{GuestError, Vm};
use crate::limits::{PAGE_BYTES, Sizes};
use crate::sys::memory::PrefaultedBuffer;
use crate::wire::CapturedRun;

/// The staging buffer. Queued frames refer to it, so it must not change until they are sent.
#[derive(Debug)]
pub struct Staging {
    buffer: PrefaultedBuffer,
    pages: usize,
    runs: Vec<CapturedRun>,
    device_state: Range<usize>,
}

impl Staging {
    /// Allocates the buffer.
    ///
    /// # Errors
    /// If the allocation fails.
    pub fn new(sizes: Sizes) -> io::Result<Self> {
        let pages = sizes.staging_pages;
        Ok(Self {
            buffer: PrefaultedBuffer::new(pages * PAGE_BYTES + sizes.device_state_bytes)?,
            pages,
            runs: Vec::with_capacity(pages),
            device_state: 0..0,
        })
    }

    /// Capacity, in pages.
    pub fn pages(&self) -> usize {
        self.pages
    }

    /// Copies up to `max_pages` of `pages`, starting at page `from`, to the start of the buffer. `capture` reads from a byte
    /// offset in guest RAM. Returns the page number after the last one copied, or `None` if nothing was copied.
    ///
    /// # Panics
    /// If `max_pages` exceeds [`Staging::pages`].
    pub fn copy(
        &mut self,
        mut capture: impl FnMut(usize, &mut [u8]),
        pages: &PageSet,
        from: usize,
        max_pages: usize,
    ) -> Option<usize> {
        debug_assert!(max_pages <= self.pages);
        self.runs.clear();
        let (mut next, mut copied, mut last) = (from, 0, None);
        while copied < max_pages {
            let Some(run) = pages.next_run(next, max_pages - copied) else {
                break;
            };
            let offset = copied * PAGE_BYTES;
            let bytes = run.len() * PAGE_BYTES;
            capture(
                run.start * PAGE_BYTES,
                &mut self.buffer[offset..offset + bytes],
            );
            self.runs.push(CapturedRun {
                first_page: run.start as u64,
                pages: u32::try_from(run.len()).expect("bounded by the staging area"),
                body_offset: offset,
            });
            copied += run.len();
            next = run.end;
            last = Some(run.end);
        }
        last
    }

    /// The runs of the most recent copy.
    pub fn runs(&self) -> &[CapturedRun] {
        &self.runs
    }

    /// Reads the device state that QEMU has saved. Returns its range in the buffer.
    ///
    /// # Errors
    /// [`GuestError`] if the read fails or the state exceeds [`Sizes::device_state_bytes`].
    pub fn read_device_state(&mut self, guest: &mut impl Vm) -> Result<Range<usize>, GuestError> {
        let start = self.pages * PAGE_BYTES;
        let length = guest.read_device_state(&mut self.buffer[start..])?;
        self.device_state = start..start + length;
        Ok(self.device_state.clone())
    }

    /// The device state that was read last.
    pub fn device_state(&self) -> &[u8] {
        &self.buffer[self.device_state.clone()]
    }

    /// The bytes that frames refer to.
    pub fn body(&self) -> &[u8] {
        &self.buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::memory::{MemoryFile, SharedMapping};

    #[test]
    fn a_set_larger_than_the_area_is_copied_in_parts() {
        let file = MemoryFile::create("ram", 64 * PAGE_BYTES).expect("memfd");
        let mut ram = SharedMapping::new(&file).expect("map");
        for page in 0..64u8 {
            ram.copy_in(usize::from(page) * PAGE_BYTES, &[page; PAGE_BYTES]);
        }
        let mut pages = PageSet::new(64);
        pages.insert(3..20);
        pages.insert(60..64);
        let mut staging = Staging::new(Sizes::FULL).expect("staging");
        let (mut from, mut seen) = (0, Vec::new());
        while let Some(next) =
            staging.copy(|offset, into| ram.copy_out(offset, into), &pages, from, 5)
        {
            for run in staging.runs() {
                for index in 0..run.pages as usize {
                    let at = run.body_offset + index * PAGE_BYTES;
                    let page = usize::try_from(run.first_page)
                        .expect("value fits the integer type")
                        + index;
                    assert!(
                        staging.body()[at..at + PAGE_BYTES]
                            .iter()
                            .all(|&byte| usize::from(byte) == page)
                    );
                    seen.push(page);
                }
            }
            from = next;
        }
        assert_eq!(seen, pages.runs().flatten().collect::<Vec<_>>());
    }
}
