//! Carries the current count of a one-shot APIC timer.
//!
//! QEMU loads a count of 0 (`kvm_put_apic_state`, hw/i386/kvm/apic.c), so KVM would fire the timer at once.

use std::ffi::c_int;

use kemari_guest_clock::Field;
use kvm_bindings::kvm_lapic_state;

use super::{kvm_reads, kvm_writes, real, tsc, vcpu};

/// `KVM_GET_LAPIC` and `KVM_SET_LAPIC` of linux/kvm.h.
pub(super) const GET_LAPIC: u64 = kvm_reads::<kvm_lapic_state>(0x8e);
pub(super) const SET_LAPIC: u64 = kvm_writes::<kvm_lapic_state>(0x8f);
const _: () = assert!(GET_LAPIC == 0x8400_ae8e && SET_LAPIC == 0x4400_ae8f);

/// `struct kvm_lapic_state`. A register has four words, and uses the first.
type Registers = [[u32; 4]; 64];

const TIMER: usize = 0x32;
const INITIAL_COUNT: usize = 0x38;
const CURRENT_COUNT: usize = 0x39;
const DIVIDER: usize = 0x3e;
/// These bits of the timer's register are 0 in one-shot mode.
const MODE: u32 = 3 << 17;

/// Handles `KVM_GET_LAPIC`.
///
/// # Safety
/// `state` must be writable.
pub(super) unsafe fn get(descriptor: c_int, state: *mut Registers) -> c_int {
    // SAFETY: the caller guarantees it.
    let result = unsafe { real(descriptor, GET_LAPIC, state.cast()) };
    if let Some(record) = vcpu::saved().filter(|_| result == 0) {
        // SAFETY: KVM has filled the structure.
        let count = unsafe { state.read_unaligned() }[CURRENT_COUNT][0];
        record.set(Field::ApicTimerCount, count.into());
    }
    result
}

/// Handles `KVM_SET_LAPIC`. The timer advances by the time since the capture, as the guest's clocks do.
///
/// # Safety
/// `requested` must be readable.
pub(super) unsafe fn set(descriptor: c_int, requested: *const Registers) -> c_int {
    // SAFETY: the caller guarantees it.
    let mut state = unsafe { requested.read_unaligned() };
    if let Some(record) = vcpu::loaded().filter(|_| state[TIMER][0] & MODE == 0) {
        // KVM's APIC bus has a cycle of 1 ns. Bits 0, 1 and 3 encode the divider as a power of two.
        let divider = state[DIVIDER][0];
        let shift = (((divider & 3) | ((divider >> 1) & 4)) + 1) & 7;
        let passed = tsc::loaded_ago_ns().unwrap_or(0) >> shift;
        let left = record.get(Field::ApicTimerCount).saturating_sub(passed);
        // Before Linux 6.3, a count of 0 starts the whole period again.
        state[CURRENT_COUNT][0] = u32::try_from(left.max(1))
            .unwrap_or(0)
            .min(state[INITIAL_COUNT][0]);
    }
    // SAFETY: `state` has the size that this request requires.
    unsafe { real(descriptor, SET_LAPIC, (&raw mut state).cast()) }
}
