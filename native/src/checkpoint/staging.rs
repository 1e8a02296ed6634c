//! Holds captured pages and device state until the secondary has them. The capacity changes only between checkpoints, so a capture
//! does not call the allocator. Only the first part of the buffer takes memory. A capture that exceeds that part waits for the kernel.

use std::io;
use std::ops::Range;

use crate::guest::{GuestError, Vm};
use crate::limits::{PAGE_BYTES, Sizes};
use crate::support::page_set::PageSet;
use crate::sys::private_memory::PrivateBuffer;
use crate::wire::CapturedRun;

/// The staging buffer. Queued frames refer to it, so it must not change until they are sent.
#[derive(Debug)]
pub struct Staging {
    buffer: PrivateBuffer,
    pages: usize,
    /// The first pages, which take memory.
    resident_pages: usize,
    runs: Vec<CapturedRun>,
    device_state: Range<usize>,
}

impl Staging {
    /// Maps the buffer, which takes no memory yet.
    ///
    /// # Errors
    /// If the allocation fails.
    pub fn new(sizes: Sizes) -> io::Result<Self> {
        let pages = sizes.staging_pages;
        Ok(Self {
            buffer: PrivateBuffer::lazy(pages * PAGE_BYTES + sizes.device_state_bytes)?,
            pages,
            resident_pages: 0,
            runs: Vec::with_capacity(pages),
            device_state: 0..0,
        })
    }

    /// Capacity, in pages.
    pub fn pages(&self) -> usize {
        self.pages
    }

    /// The pages that a capture can fill without a fault.
    pub fn resident_pages(&self) -> usize {
        self.resident_pages
    }

    /// Changes the capacity to `pages`. No frame may refer to the buffer. A change discards the most recent copy.
    ///
    /// # Errors
    /// If the kernel refuses. The capacity is then unchanged.
    pub fn resize(&mut self, pages: usize) -> io::Result<()> {
        if pages != self.pages {
            let state_bytes = self.buffer.len() - self.pages * PAGE_BYTES;
            (self.buffer).resize_lazily(pages * PAGE_BYTES + state_bytes)?;
            self.pages = pages;
            self.release(self.resident_pages.min(pages));
            self.runs.reserve(pages);
        }
        Ok(())
    }

    /// Allocates the memory of the first `pages` pages.
    pub fn prefault(&mut self, pages: usize) {
        if pages > self.resident_pages {
            self.buffer.prefault(self.resident_pages..pages);
            self.resident_pages = pages;
        }
    }

    /// Returns all memory behind the first `pages` pages, and discards the most recent copy. No frame may refer to the buffer.
    pub fn release(&mut self, pages: usize) {
        self.buffer.release(pages..self.buffer.len() / PAGE_BYTES);
        self.resident_pages = self.resident_pages.min(pages);
        self.runs.clear();
        self.device_state = 0..0;
    }

    /// The number and the offset in the buffer of each page of the most recent copy, in ascending order.
    pub fn staged_pages(&self) -> impl Iterator<Item = (usize, usize)> {
        (self.runs.iter())
            .flat_map(|run| pages_of(run).zip((run.body_offset..).step_by(PAGE_BYTES)))
    }

    /// Copies up to `max_pages` of `pages`, starting at page `from`, to the start of the buffer. `capture` fills the
    /// places of the runs. Returns the page number after the last one copied, or `None` if nothing was copied.
    ///
    /// # Panics
    /// If `max_pages` exceeds [`Staging::pages`].
    pub fn copy(
        &mut self,
        capture: impl FnOnce(&[CapturedRun], &mut [u8]),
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
            self.append(run.clone(), copied);
            copied += run.len();
            next = run.end;
            last = Some(run.end);
        }
        self.prefault(copied);
        capture(&self.runs, &mut self.buffer);
        last
    }

    /// Adds `pages` to the most recent copy. Pages that it already holds are captured again in place. The runs stay in
    /// ascending order.
    ///
    /// # Panics
    /// If the result exceeds [`Staging::pages`].
    pub fn update(&mut self, mut capture: impl FnMut(usize, &mut [u8]), pages: &PageSet) {
        let staged = self.runs.len();
        let mut used: usize = self.runs.iter().map(|run| pages_of(run).len()).sum();
        let mut index = 0;
        for mut rest in pages.runs() {
            while !rest.is_empty() {
                index +=
                    self.runs[index..staged].partition_point(|run| pages_of(run).end <= rest.start);
                let next = self.runs[index..staged].first();
                rest.start = match next.map(|run| (pages_of(run), run.body_offset)) {
                    Some((held, body_offset)) if held.start <= rest.start => {
                        let end = rest.end.min(held.end);
                        let into = &mut self.buffer[body_offset..][..held.len() * PAGE_BYTES];
                        let part =
                            (rest.start - held.start) * PAGE_BYTES..(end - held.start) * PAGE_BYTES;
                        capture(rest.start * PAGE_BYTES, &mut into[part]);
                        end
                    }
                    next => {
                        let end = next.map_or(rest.end, |(held, _)| rest.end.min(held.start));
                        capture(rest.start * PAGE_BYTES, self.append(rest.start..end, used));
                        used += end - rest.start;
                        end
                    }
                };
            }
        }
        self.resident_pages = self.resident_pages.max(used);
        self.runs.sort_unstable_by_key(|run| run.first_page);
    }

    /// Places `run` behind the first `used` pages of the buffer, and returns that place.
    fn append(&mut self, run: Range<usize>, used: usize) -> &mut [u8] {
        let body_offset = used * PAGE_BYTES;
        self.runs.push(CapturedRun {
            first_page: run.start as u64,
            pages: u32::try_from(run.len()).expect("bounded by the staging area"),
            body_offset,
        });
        &mut self.buffer[..self.pages * PAGE_BYTES][body_offset..][..run.len() * PAGE_BYTES]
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

/// The guest pages of `run`.
fn pages_of(run: &CapturedRun) -> Range<usize> {
    let first = usize::try_from(run.first_page).expect("the page index is within guest RAM");
    first..first + run.pages as usize
}

/// Adapts a function that reads from a byte offset in guest RAM to [`Staging::copy`].
#[cfg(test)]
pub(super) fn each_run(
    capture: impl Fn(usize, &mut [u8]),
) -> impl FnOnce(&[CapturedRun], &mut [u8]) {
    move |runs, body| {
        for run in runs {
            capture(run.ram_offset(), &mut body[run.body_range()]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::memory::{MemoryFile, SharedMapping};
    use crate::sys::private_memory::resident_pages;
    use proptest::collection::btree_set;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn update_stages_each_page_once_with_its_latest_contents(
            first in btree_set(0..32usize, 0..32),
            second in btree_set(0..32usize, 0..32),
        ) {
            let [early, late] = [&first, &second].map(|numbers| {
                let mut pages = PageSet::new(32);
                for &page in numbers {
                    pages.insert(page..page + 1);
                }
                pages
            });
            // Each page holds its number and the version.
            let capture = |version: u8| move |offset: usize, into: &mut [u8]| {
                for (page, contents) in (offset / PAGE_BYTES..).zip(into.chunks_mut(PAGE_BYTES)) {
                    contents.fill(version);
                    contents[0] = u8::try_from(page).expect("below 32");
                }
            };
            let sizes = Sizes { staging_pages: 32, device_state_bytes: 0, ..Sizes::FULL };
            let mut staging = Staging::new(sizes).expect("allocate the staging buffer");
            staging.copy(each_run(capture(1)), &early, 0, 32);
            staging.update(capture(2), &late);
            let mut found = Vec::new();
            for run in staging.runs() {
                for (page, contents) in pages_of(run).zip(staging.body()[run.body_offset..].chunks(PAGE_BYTES)) {
                    found.push((page, usize::from(contents[0]), contents[PAGE_BYTES - 1]));
                }
            }
            let version = |page| if second.contains(&page) { 2 } else { 1 };
            let expected: Vec<_> = first.union(&second).map(|&page| (page, page, version(page))).collect();
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn only_the_used_part_takes_memory() {
        // Smaller than a huge page.
        let sizes = Sizes {
            staging_pages: 128,
            device_state_bytes: 0,
            ..Sizes::FULL
        };
        let mut staging = Staging::new(sizes).expect("staging");
        let resident =
            |staging: &Staging| (staging.resident_pages(), resident_pages(staging.body()));
        assert_eq!(resident(&staging), (0, 0));
        staging.prefault(16);
        assert_eq!(resident(&staging), (16, 16));
        let mut pages = PageSet::new(100);
        pages.fill();
        staging.copy(|_, _| (), &pages, 0, 128);
        assert_eq!(resident(&staging), (100, 100));
        staging.release(8);
        assert_eq!((resident(&staging), staging.pages()), ((8, 8), 128));
    }

    #[test]
    fn a_shrunk_area_has_its_initial_size_and_no_stale_copy() {
        let mut staging = Staging::new(Sizes::FULL).expect("staging");
        let (pages, bytes) = (staging.pages(), staging.buffer.len());
        let mut all = PageSet::new(2 * pages);
        all.insert(0..2 * pages);
        staging.resize(2 * pages).expect("grow");
        staging.copy(|_, _| (), &all, 0, 2 * pages);
        staging.resize(pages).expect("shrink");
        assert_eq!((staging.pages(), staging.buffer.len()), (pages, bytes));
        assert!(staging.runs().is_empty());
        assert_eq!(
            staging.copy(each_run(|_, into| into.fill(1)), &all, 0, pages),
            Some(pages)
        );
    }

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
        while let Some(next) = staging.copy(
            each_run(|offset, into| ram.copy_out(offset, into)),
            &pages,
            from,
            5,
        ) {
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
