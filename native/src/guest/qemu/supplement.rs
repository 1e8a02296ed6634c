//! The supplement of a device state: what KVM has for each vCPU, but QEMU does not save. The preload library reads and
//! restores that state, and exchanges it with the engine as one [`Record`](kemari_guest_clock::Record) for each vCPU.
//!
//! ```text
//!  QEMU's state │ 0x06 │ length │ records, as little-endian words │ length │ MAGIC
//!                               └──────────────── `length` bytes ────────────────┘
//! ```
//! The supplement has the form of QEMU's optional description section, which QEMU skips (`qemu_loadvm_state`,
//! migration/savevm.c). A release that does not know the supplement can therefore load the state.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use kemari_guest_clock::{Page, Record, Vcpu};

use crate::guest::error::GuestError;

/// `QEMU_VM_VMDESCRIPTION`.
const SECTION: u8 = 0x06;
/// QEMU's own state ends with a zero byte.
const MAGIC: &[u8] = b"kemari-1";
const HEADER_BYTES: usize = 1 + 4;
const TRAILER_BYTES: usize = 4 + MAGIC.len();

/// The supplement of the last save. It is empty without KVM.
#[derive(Debug, Default)]
pub(super) struct Supplement(Vec<u8>);

impl Supplement {
    /// Copies the records. The guest must still be paused, because QEMU can also read a vCPU that has resumed.
    pub(super) fn capture(&mut self, page: &Page) {
        self.0.clear();
        let words = || words(page, |vcpu| &vcpu.saved);
        let bytes = words().count() * 8;
        if bytes == 0 {
            return;
        }
        let length = u32::try_from(bytes + TRAILER_BYTES).expect("at most 64 records");
        self.0.push(SECTION);
        self.0.extend(length.to_be_bytes());
        for word in words() {
            self.0.extend(word.load(Ordering::Acquire).to_le_bytes());
        }
        self.0.extend(length.to_be_bytes());
        self.0.extend(MAGIC);
    }

    /// Writes the supplement to the start of `into`, and returns its length.
    pub(super) fn write(&self, into: &mut [u8]) -> io::Result<usize> {
        let room = into.get_mut(..self.0.len());
        room.ok_or(io::ErrorKind::FileTooLarge)?
            .copy_from_slice(&self.0);
        Ok(self.0.len())
    }
}

fn words(page: &Page, record: fn(&Vcpu) -> &Record) -> impl Iterator<Item = &AtomicU64> {
    let has_synic = page.synic_pages() > 0;
    (page.vcpus().iter()).flat_map(move |vcpu| record(vcpu).words(has_synic))
}

/// Returns QEMU's part of `state`, and the records if it has a supplement.
fn split(state: &[u8]) -> (&[u8], Option<&[u8]>) {
    let parts = || {
        let (rest, length) = state.strip_suffix(MAGIC)?.split_last_chunk()?;
        let bytes = (u32::from_be_bytes(*length) as usize).checked_sub(TRAILER_BYTES)?;
        let (qemu, section) = rest.split_at(rest.len().checked_sub(HEADER_BYTES + bytes)?);
        Some((qemu, Some(&section[HEADER_BYTES..])))
    };
    parts().unwrap_or((state, None))
}

/// Gives the records of `state` to the library, and returns QEMU's part. Call [`end_load`] when QEMU has loaded it.
///
/// # Errors
/// [`GuestError::Load`] if the records belong to another machine.
pub(super) fn begin_load<'a>(page: &Page, state: &'a [u8]) -> Result<&'a [u8], GuestError> {
    let (qemu, records) = split(state);
    if let Some(records) = records {
        let words = || words(page, |vcpu| &vcpu.loaded);
        let (found, expected) = (records.len(), words().count() * 8);
        if found != expected {
            let output = format!("the vCPU records have {found} bytes, expected {expected}");
            return Err(GuestError::Load { output });
        }
        for (word, bytes) in words().zip(records.as_chunks().0) {
            word.store(u64::from_le_bytes(*bytes), Ordering::Release);
        }
    }
    page.set_loading_records(records.is_some());
    Ok(qemu)
}

/// Keeps a later reset of the guest from restoring the records again.
pub(super) fn end_load(page: &Page) {
    page.set_loading_records(false);
}

#[cfg(test)]
mod tests {
    use kemari_guest_clock::Field;

    use super::*;
    use crate::sys::clock_page::ClockPage;

    const QEMU: &[u8] = b"QEVM\0";

    fn page(vcpus: usize, synic_pages: usize) -> ClockPage {
        let page = ClockPage::create().expect("a page");
        for _ in 0..vcpus {
            page.add_vcpu();
        }
        for _ in 0..synic_pages {
            page.note_synic_page();
        }
        page
    }

    fn state_of(page: &Page) -> Vec<u8> {
        let mut supplement = Supplement::default();
        supplement.capture(page);
        [QEMU, &supplement.0].concat()
    }

    #[test]
    fn each_vcpu_gets_its_own_record() {
        let (source, target) = (page(2, 4), page(2, 4));
        let saved = &source.vcpus()[1].saved;
        saved.set(Field::ReferenceTime, 7);
        saved.synic_pages()[1023].store(9, Ordering::Relaxed);
        assert_eq!(begin_load(&target, &state_of(&source)).expect("fits"), QEMU);
        assert!(target.is_loading_records());
        let loaded = target.vcpus().iter().map(|Vcpu { loaded, .. }| {
            let last = loaded.synic_pages()[1023].load(Ordering::Relaxed);
            (loaded.get(Field::ReferenceTime), last)
        });
        assert_eq!(loaded.collect::<Vec<_>>(), [(0, 0), (7, 9)]);
    }

    #[test]
    fn a_state_without_a_supplement_loads_unchanged() {
        assert_eq!(state_of(&page(0, 0)), QEMU);
        let target = page(1, 0);
        assert_eq!(begin_load(&target, QEMU).expect("loads"), QEMU);
        assert!(!target.is_loading_records());
    }

    #[test]
    fn the_records_of_another_machine_are_rejected() {
        for target in [page(2, 0), page(1, 2)] {
            begin_load(&target, &state_of(&page(1, 0))).expect_err("rejected");
        }
    }

    #[test]
    fn a_supplement_that_lacks_its_start_is_not_split_off() {
        let state = state_of(&page(1, 0));
        for start in QEMU.len() + 1..state.len() {
            assert_eq!(split(&state[start..]).1, None);
        }
    }
}
