//! Advances the TSC of a loaded state by the time since its capture. This happens during the load, because QEMU never sets
//! the TSC again. KVM keeps it running during later pauses.

use std::ffi::c_int;

use kemari_guest_clock::forward_ns;

use super::{kvm, kvm_writes, real};
use crate::clock;

/// `KVM_SET_MSRS` and `KVM_GET_TSC_KHZ` of linux/kvm.h.
pub(super) const SET_MSRS: u64 = kvm_writes::<MsrsHeader>(0x89);
const GET_TSC_KHZ: u64 = kvm(0xa3);
const _: () = assert!(SET_MSRS == 0x4008_ae89 && GET_TSC_KHZ == 0xaea3);

/// `MSR_IA32_TSC`.
const TSC: u32 = 0x10;

/// `struct kvm_msrs`, aligned for the entries that follow it.
#[repr(C, align(8))]
pub(super) struct MsrsHeader {
    count: u32,
    pad: u32,
}

/// `struct kvm_msr_entry`.
#[repr(C)]
struct MsrEntry {
    index: u32,
    reserved: u32,
    data: u64,
}

const _: () = assert!(size_of::<MsrsHeader>() == 8 && size_of::<MsrEntry>() == 16);

/// Adjusts the argument of `KVM_SET_MSRS`.
///
/// # Safety
/// `msrs` must be followed by `count` entries. `descriptor` must be a KVM vCPU.
pub(super) unsafe fn advance_if_loading(descriptor: c_int, msrs: *mut MsrsHeader) {
    let Some(ns) = loaded_ago_ns() else { return };
    // SAFETY: the caller guarantees valid arguments.
    let entries = unsafe {
        let count = usize::try_from((*msrs).count).unwrap_or(0);
        std::slice::from_raw_parts_mut(msrs.add(1).cast::<MsrEntry>(), count)
    };
    let Some(entry) = entries.iter_mut().find(|entry| entry.index == TSC) else {
        return;
    };
    // SAFETY: this request has no argument.
    let khz = unsafe { real(descriptor, GET_TSC_KHZ, std::ptr::null_mut()) };
    let ticks = u128::from(ns) * u128::try_from(khz).unwrap_or(0) / 1_000_000;
    entry.data = entry.data.wrapping_add(u64::try_from(ticks).unwrap_or(0));
}

/// Returns the age of the state that QEMU is loading, capped at the catch-up limit.
fn loaded_ago_ns() -> Option<u64> {
    let page = clock::page()?;
    let since_ns = page.initial_stop_ns().filter(|_| page.paused_ns() == 0)?;
    Some(forward_ns(
        since_ns,
        clock::monotonic_ns(),
        page.catch_up_max_ns(),
    ))
}
