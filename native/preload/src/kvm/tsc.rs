//! Advances the TSC of a loaded state by the time since its capture. This happens during the load, because QEMU never sets
//! the TSC again. KVM keeps it running during later pauses.

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering};

use kemari_guest_clock::forward_ns;
use kvm_bindings::{kvm_msr_entry, kvm_msrs};

use super::{kvm, kvm_writes, real};
use crate::clock;

/// `KVM_SET_MSRS` and `KVM_GET_TSC_KHZ` of linux/kvm.h.
pub(super) const SET_MSRS: u64 = kvm_writes::<kvm_msrs>(0x89);
const GET_TSC_KHZ: u64 = kvm(0xa3);
const _: () = assert!(SET_MSRS == 0x4008_ae89 && GET_TSC_KHZ == 0xaea3);

/// `MSR_IA32_TSC`.
const TSC: u32 = 0x10;

/// Whether a vCPU has received its loaded TSC.
static IS_SET: AtomicBool = AtomicBool::new(false);

/// Adjusts the argument of `KVM_SET_MSRS`.
///
/// # Safety
/// `msrs` must be followed by `nmsrs` entries. `descriptor` must be a KVM vCPU.
pub(super) unsafe fn advance_if_loading(descriptor: c_int, msrs: *mut kvm_msrs) {
    let Some(ns) = loaded_ago_ns() else { return };
    // SAFETY: the caller guarantees valid arguments.
    let entries = unsafe {
        let count = usize::try_from((*msrs).nmsrs).unwrap_or(0);
        std::slice::from_raw_parts_mut(msrs.add(1).cast::<kvm_msr_entry>(), count)
    };
    let Some(entry) = entries.iter_mut().find(|entry| entry.index == TSC) else {
        return;
    };
    // SAFETY: this request has no argument.
    let khz = unsafe { real(descriptor, GET_TSC_KHZ, std::ptr::null_mut()) };
    let ticks = u128::from(ns) * u128::try_from(khz).unwrap_or(0) / 1_000_000;
    entry.data = entry.data.wrapping_add(u64::try_from(ticks).unwrap_or(0));
    if !IS_SET.swap(true, Ordering::Relaxed) {
        // SAFETY: the caller guarantees a vCPU descriptor.
        unsafe { write_distant(descriptor, entry.data) };
    }
}

/// KVM ignores a value within one second of the running TSC, because it takes that for an attempt to synchronize the vCPUs
/// (`kvm_synchronize_tsc` in arch/x86/kvm/x86.c). That happens if both hosts started QEMU at the same time. After a distant value,
/// KVM accepts `wanted` for the first vCPU and synchronizes the others with it.
unsafe fn write_distant(descriptor: c_int, wanted: u64) {
    #[repr(C)]
    struct OneMsr(kvm_msrs, kvm_msr_entry);
    let mut msrs = OneMsr(
        kvm_msrs {
            nmsrs: 1,
            ..kvm_msrs::default()
        },
        kvm_msr_entry {
            index: TSC,
            reserved: 0,
            data: wanted.wrapping_add(1 << 40),
        },
    );
    // SAFETY: the header is followed by one entry.
    unsafe { real(descriptor, SET_MSRS, (&raw mut msrs).cast()) };
}

/// Returns the age of the state that QEMU is loading, capped at the catch-up limit.
pub(super) fn loaded_ago_ns() -> Option<u64> {
    let page = clock::page()?;
    let is_loading = page.paused_ns() == 0 || page.is_reloading();
    let since_ns = page.initial_stop_ns().filter(|_| is_loading)?;
    Some(forward_ns(
        since_ns,
        clock::monotonic_ns(),
        page.catch_up_max_ns(),
    ))
}
