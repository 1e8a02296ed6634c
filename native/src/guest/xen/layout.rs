//! Numbers the guest frames that can hold memory, so that the roles see one contiguous RAM.
//!
//! ```text
//!  0        RAM, spare      3.75 GiB: PCI memory      hvmloader's tables      4 GiB: RAM, spare
//!  ├────────────┤ · · · · · · ├───────┤ · · · · · · · ├───┤ · · · · · · · · · ├───────────┤
//! ```
//! The windows depend only on the machine, so both hosts agree on them. A frame in a window may have no memory, and then reads as
//! zeros. QEMU allocates video memory and option ROMs in the spare frames after RAM. It moves video memory to its PCI address.
//!
//! The firmware and QEMU change the memory map after the domain is built. The windows cover every frame that they can use, so the
//! wire needs no table of frames.

use std::ops::Range;

use crate::limits::PAGE_BYTES;
use crate::spec::Machine;

const MIB: usize = (1 << 20) / PAGE_BYTES;
/// The first frame of the hole below 4 GiB (`HVM_BELOW_4G_MMIO_START`). hvmloader puts the largest PCI regions first.
const HOLE: usize = 0xf_0000;
const FOUR_GIB: usize = 0x10_0000;
/// The region of the Xen platform device.
const PLATFORM_PAGES: usize = 16 * MIB;
/// The frames that hvmloader allocates for ACPI tables and its other results.
const FIRMWARE: Range<usize> = 0xf_c000..0xf_c000 + 4 * MIB;
/// Frames that belong to the host, such as the rings of xenstore and of I/O requests. Each domain gets its own.
const HOST: Range<usize> = FIRMWARE.end..FOUR_GIB;
/// Room for option ROMs.
const ROM_PAGES: usize = 2 * MIB;

/// The mapping between page numbers and guest frames.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Layout {
    /// Disjoint and ascending.
    windows: Vec<Range<usize>>,
    ram: [Range<usize>; 2],
    spare: Range<usize>,
}

impl Layout {
    pub(super) fn of(machine: &Machine) -> Self {
        let (ram, video) = (machine.ram_bytes(), machine.video_bytes());
        Self::new(
            ram / PAGE_BYTES,
            video / PAGE_BYTES,
            machine.has_pv_devices(),
        )
    }

    fn new(ram_pages: usize, video_pages: usize, has_platform: bool) -> Self {
        let low = 0..ram_pages.min(HOLE);
        let high = FOUR_GIB..FOUR_GIB + ram_pages - low.end;
        let end = if high.is_empty() { low.end } else { high.end };
        let spare = end..end + video_pages + ROM_PAGES;
        let pci = HOLE..HOLE + video_pages + if has_platform { PLATFORM_PAGES } else { 0 };
        let mut parts = [low.clone(), high.clone(), spare.clone(), pci, FIRMWARE];
        parts.sort_by_key(|part| part.start);
        let mut windows: Vec<Range<usize>> = Vec::new();
        for part in parts.into_iter().filter(|part| !part.is_empty()) {
            match windows.last_mut() {
                Some(last) if part.start <= last.end => last.end = last.end.max(part.end),
                _ => windows.push(part),
            }
        }
        let ram = [low, high];
        Self {
            windows,
            ram,
            spare,
        }
    }

    /// The number of pages.
    pub(super) fn pages(&self) -> usize {
        self.windows.iter().map(ExactSizeIterator::len).sum()
    }

    /// The number of frames that the dirty log must cover.
    pub(super) fn frames(&self) -> usize {
        self.spare.end.max(FOUR_GIB).next_multiple_of(64)
    }

    /// # Panics
    /// If the page lies outside the layout.
    pub(super) fn frame_of(&self, mut page: usize) -> usize {
        for window in &self.windows {
            if page < window.end - window.start {
                return window.start + page;
            }
            page -= window.end - window.start;
        }
        panic!("the page lies outside guest RAM")
    }

    pub(super) fn frames_of(&self, pages: impl IntoIterator<Item = usize>) -> Vec<usize> {
        pages.into_iter().map(|page| self.frame_of(page)).collect()
    }

    pub(super) fn page_of(&self, frame: usize) -> Option<usize> {
        let mut first = 0;
        for window in &self.windows {
            if window.contains(&frame) {
                return Some(first + frame - window.start);
            }
            first += window.end - window.start;
        }
        None
    }

    /// The part of ordinary RAM that contains `frame`. After hvmloader, only PV drivers change the memory behind those frames.
    pub(super) fn ram_around(&self, frame: usize) -> Option<&Range<usize>> {
        self.ram.iter().find(|ram| ram.contains(&frame))
    }

    /// The frames after RAM. They are enough for everything that QEMU and hvmloader allocate.
    pub(super) fn spare(&self) -> Range<usize> {
        self.spare.clone()
    }

    /// Whether the frame belongs to the host or to hvmloader, and not to the guest's operating system.
    pub(super) fn is_reserved(frame: usize) -> bool {
        HOST.contains(&frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_has_its_own_frame() {
        for (ram_mib, video_mib, has_platform, windows) in [
            (128, 0, false, 2),
            (128, 16, true, 3),
            // The spare frames overlap the PCI window.
            (3836, 16, true, 2),
            (3840, 64, true, 2),
            (4096, 8, false, 3),
        ] {
            let layout = Layout::new(ram_mib * MIB, video_mib * MIB, has_platform);
            assert_eq!(layout.windows.len(), windows, "{layout:?}");
            let ram: usize = layout.ram.iter().map(ExactSizeIterator::len).sum();
            assert_eq!(ram, ram_mib * MIB);
            for page in (0..layout.pages()).step_by(255).chain([layout.pages() - 1]) {
                let frame = layout.frame_of(page);
                assert_eq!(layout.page_of(frame), Some(page), "{layout:?}");
                assert!(frame < layout.frames() && !Layout::is_reserved(frame));
            }
            assert!(layout.page_of(layout.spare().end - 1).is_some());
            assert_eq!(layout.page_of(HOST.start), None);
        }
    }
}
