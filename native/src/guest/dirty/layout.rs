//! Maps pages of the guest memory file to addresses in QEMU. The file holds guest RAM followed by video memory, which QEMU
//! maps separately.

use std::ops::Range;

use super::TrackerError;
use crate::limits::PAGE_BYTES;
use crate::sys::memory::MemoryFile;

/// QEMU's mappings of the memory file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// Sorted by file offset, without gaps.
    extents: Vec<Extent>,
}

/// A page range that is contiguous in both the file and QEMU's address space.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Extent {
    pages: Range<usize>,
    start: u64,
}

/// A contiguous page range and its addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    /// The first page.
    pub page: usize,
    /// The start address.
    pub start: u64,
    /// The end address, exclusive.
    pub end: u64,
}

impl Span {
    /// Converts an address to a page number. `end` maps to the page after the span.
    pub fn page_at(&self, address: u64) -> usize {
        let offset = usize::try_from(address.saturating_sub(self.start));
        self.page + offset.expect("an address space fits in usize") / PAGE_BYTES
    }
}

impl Layout {
    /// Finds the mappings of `file` in the process `pid`, apart from the one that starts at `kvm_mapping`.
    ///
    /// # Errors
    /// [`TrackerError::Mapping`] unless [`Layout::read`] accepts them.
    pub fn of(pid: u32, file: &MemoryFile, kvm_mapping: Option<u64>) -> Result<Self, TrackerError> {
        let maps = std::fs::read_to_string(format!("/proc/{pid}/maps"))
            .map_err(TrackerError::call("reading QEMU's memory map"))?;
        let inode = file.inode().map_err(TrackerError::call("fstat"))?;
        let is_qemus =
            |line: &&str| mapping(line).is_none_or(|(_, start, _)| Some(start) != kvm_mapping);
        let maps: String = maps.split_inclusive('\n').filter(is_qemus).collect();
        Self::read(&maps, inode, file.bytes()).ok_or(TrackerError::Mapping { pid })
    }

    /// Parses `/proc/PID/maps` (proc(5)) for a file of `bytes` bytes. Returns `None` unless the entire file is mapped
    /// exactly once, in whole pages.
    pub fn read(maps: &str, inode: u64, bytes: usize) -> Option<Self> {
        let inode = inode.to_string();
        let mut found: Vec<(usize, u64, u64)> = maps
            .lines()
            .filter(|line| is_of(line, &inode))
            .map(mapping)
            .collect::<Option<_>>()?;
        found.sort_unstable();
        let (mut extents, mut next) = (Vec::with_capacity(found.len()), 0);
        for (offset, start, end) in found {
            let length = usize::try_from(end.checked_sub(start)?).ok()?;
            let is_whole = offset.is_multiple_of(PAGE_BYTES) && length.is_multiple_of(PAGE_BYTES);
            if offset != next || length == 0 || !is_whole {
                return None;
            }
            next = offset.checked_add(length)?;
            let pages = offset / PAGE_BYTES..next / PAGE_BYTES;
            extents.push(Extent { pages, start });
        }
        (next == bytes && bytes > 0).then_some(Self { extents })
    }

    /// Returns the address ranges of `pages`, in file order.
    pub fn spans(&self, pages: Range<usize>) -> impl Iterator<Item = Span> {
        self.extents.iter().filter_map(move |extent| {
            let first = pages.start.max(extent.pages.start);
            let end = pages.end.min(extent.pages.end);
            let address = |page: usize| extent.start + bytes(page - extent.pages.start);
            (first < end).then(|| Span {
                page: first,
                start: address(first),
                end: address(end),
            })
        })
    }

    /// The page that has this address.
    pub fn page_at(&self, address: u64) -> Option<usize> {
        self.extents.iter().find_map(|extent| {
            let offset = address.checked_sub(extent.start)?;
            let page = extent.pages.start + usize::try_from(offset).ok()? / PAGE_BYTES;
            extent.pages.contains(&page).then_some(page)
        })
    }
}

fn bytes(pages: usize) -> u64 {
    (pages * PAGE_BYTES) as u64
}

fn is_of(line: &str, inode: &str) -> bool {
    let mut fields = line.split_whitespace();
    fields.nth(4) == Some(inode)
        && fields
            .next()
            .is_some_and(|path| path.starts_with("/memfd:"))
}

/// Parses a line into the file offset, the start address and the exclusive end address.
fn mapping(line: &str) -> Option<(usize, u64, u64)> {
    let mut fields = line.split_whitespace();
    let (start, end) = fields.next()?.split_once('-')?;
    let hexadecimal = |text| u64::from_str_radix(text, 16).ok();
    let offset = usize::try_from(hexadecimal(fields.nth(1)?)?).ok()?;
    Some((offset, hexadecimal(start)?, hexadecimal(end)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const RAM: &str = "7f000000-7f008000 rw-s 00000000 00:01 42      /memfd:kemari-ram (deleted)\n";
    const VIDEO: &str = "10000-12000 rw-s 00008000 00:01 42 /memfd:kemari-ram (deleted)\n";

    #[test]
    fn single_and_split_mappings_are_parsed() {
        let all = |layout: &Layout, pages| {
            layout
                .spans(pages)
                .map(|span| (span.page, span.start, span.end))
                .collect::<Vec<_>>()
        };
        let one = Layout::read(RAM, 42, 0x8000).expect("mapped");
        assert_eq!(all(&one, 2..4), [(2, 0x7f00_2000, 0x7f00_4000)]);
        let two = Layout::read(&format!("{VIDEO}garbage\n{RAM}"), 42, 0xa000).expect("mapped");
        assert_eq!(
            all(&two, 7..9),
            [(7, 0x7f00_7000, 0x7f00_8000), (8, 0x10000, 0x11000)]
        );
        assert_eq!(all(&two, 3..3), []);
        assert_eq!(two.page_at(0x11fff), Some(9));
        assert_eq!(two.page_at(0x7f00_0000), Some(0));
        assert_eq!(two.page_at(0x12000), None);
        assert_eq!(two.page_at(0), None);
    }

    #[test]
    fn incomplete_and_duplicate_mappings_are_rejected() {
        for (maps, bytes) in [
            (RAM.repeat(2), 0x8000),
            (RAM.to_owned(), 0xa000),
            (RAM.to_owned(), 0x7000),
            (VIDEO.to_owned(), 0x2000),
            (
                format!("{RAM}{}", VIDEO.replace("8000 00", "9000 00")),
                0xb000,
            ),
            (
                format!("{RAM}{}", VIDEO.replace("8000 00", "7000 00")),
                0x9000,
            ),
            (RAM.replace("7f008000", "7f000000"), 0),
            (RAM.replace("7f008000", "7f007fff"), 0x7fff),
            (RAM.replace("7f008000", "7e008000"), 0x8000),
            (RAM.replace(" 42 ", " 43 "), 0x8000),
            (RAM.replace("7f000000-", "x-"), 0x8000),
            (RAM.replace("/memfd:", "/tmp/"), 0x8000),
            (String::new(), 0),
        ] {
            assert_eq!(Layout::read(&maps, 42, bytes), None, "{maps}");
        }
    }

    proptest! {
        #[test]
        fn pages_and_addresses_round_trip(cut in 1..8usize, from in 0..10usize, length in 0..10usize) {
            let video = format!("10000-{:x} rw-s {:08x} 00:01 42 /memfd:x", 0x10000 + (10 - cut) * 4096, cut * 4096);
            let ram = format!("90000-{:x} rw-s 00000000 00:01 42 /memfd:x", 0x90000 + cut * 4096);
            let layout = Layout::read(&format!("{video}\n{ram}\n"), 42, 10 * 4096).expect("mapped");
            let pages = from..(from + length).min(10);
            let mut seen = Vec::new();
            for span in layout.spans(pages.clone()) {
                for (index, address) in (span.start..span.end).step_by(4096).enumerate() {
                    prop_assert_eq!(layout.page_at(address + 77), Some(span.page + index));
                    seen.push(span.page + index);
                }
            }
            prop_assert_eq!(seen, pages.collect::<Vec<_>>());
        }
    }
}
