//! Carries the message page and the event page of each vCPU's synthetic interrupt controller.
//!
//! QEMU gives both pages RAM blocks of their own, which cover guest RAM at addresses that the guest chooses (`synic_realize`,
//! hw/hyperv/hyperv.c). It allocates them in the vCPU's thread, right after it has enabled the controller in KVM. The engine
//! checks that the library has found them.
//!
//! The pages cannot be part of the engine's memory file. A standby QEMU shares that file, and clears its pages when it starts.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicU64, Ordering};

use kemari_guest_clock::{Record, SYNIC_PAGE_BYTES};
use kvm_bindings::{KVM_CAP_HYPERV_SYNIC2, kvm_enable_cap};

use super::kvm_writes;
use crate::clock;

/// `KVM_ENABLE_CAP` of linux/kvm.h.
pub(super) const ENABLE_CAP: u64 = kvm_writes::<kvm_enable_cap>(0xa3);
const _: () = assert!(ENABLE_CAP == 0x4068_aea3);

type SynicPage = [AtomicU64; SYNIC_PAGE_BYTES / 8];

thread_local! {
    static IS_ENABLED: Cell<bool> = const { Cell::new(false) };
    static PAGES: Cell<[Option<&'static SynicPage>; 2]> = const { Cell::new([None; 2]) };
}

/// Records that the calling thread enables a capability.
pub(super) fn note_capability(number: u32) {
    if number == KVM_CAP_HYPERV_SYNIC2 {
        IS_ENABLED.set(true);
    }
}

/// Records a writable mapping of the calling thread, if it is one of the pages.
///
/// # Safety
/// `address` must be the result of a successful mmap(2) with these arguments.
pub(crate) unsafe fn note_mapping(address: *mut c_void, bytes: usize, flags: c_int) {
    const WANTED: c_int = libc::MAP_ANONYMOUS | libc::MAP_FIXED | libc::MAP_PRIVATE;
    if bytes != SYNIC_PAGE_BYTES || flags & WANTED != WANTED || !IS_ENABLED.get() {
        return;
    }
    let mut pages = PAGES.get();
    if let Some(free) = pages.iter_mut().find(|page| page.is_none())
        && let Some(shared) = clock::page()
    {
        // SAFETY: the caller guarantees the mapping. QEMU keeps it for as long as the vCPU exists.
        *free = unsafe { address.cast::<SynicPage>().as_ref() };
        PAGES.set(pages);
        shared.note_synic_page();
    }
}

/// Copies the pages to `record`.
pub(super) fn save(record: &Record) {
    for (word, saved) in words().zip(record.synic_pages()) {
        saved.store(word.load(Ordering::Relaxed), Ordering::Release);
    }
}

/// Copies `record` to the pages.
pub(super) fn restore(record: &Record) {
    for (word, loaded) in words().zip(record.synic_pages()) {
        word.store(loaded.load(Ordering::Acquire), Ordering::Relaxed);
    }
}

fn words() -> impl Iterator<Item = &'static AtomicU64> {
    PAGES.get().into_iter().flatten().flatten()
}
