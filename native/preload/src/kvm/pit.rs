//! Keeps KVM's PIT running across checkpoints.
//!
//! QEMU writes the PIT's state back at every resume (hw/i386/kvm/i8254.c). KVM then restarts the period and discards pending
//! ticks. If checkpoints are closer than the period, the guest never receives a tick.
//!
//! A userspace PIT (`kernel-irqchip=split`) would change the device state, so running guests could not move to a new release.

use std::ffi::c_int;

use kvm_bindings::{kvm_pit_channel_state, kvm_pit_state2};

use super::{kvm_reads, kvm_writes, real};
use crate::{clock, main_thread};

/// `KVM_GET_PIT2` and `KVM_SET_PIT2` of linux/kvm.h.
const GET_PIT2: u64 = kvm_reads::<kvm_pit_state2>(0x9f);
pub(super) const SET_PIT2: u64 = kvm_writes::<kvm_pit_state2>(0xa0);
const _: () = assert!(GET_PIT2 == 0x8070_ae9f && SET_PIT2 == 0x4070_aea0);

/// Omits the load times, which QEMU converts between clocks and KVM overwrites.
fn settings(mut state: kvm_pit_state2) -> ([kvm_pit_channel_state; 3], u32) {
    for channel in &mut state.channels {
        channel.count_load_time = 0;
    }
    (state.channels, state.flags)
}

/// Whether `KVM_SET_PIT2` would only restart the period.
///
/// Requests from a vCPU thread are never redundant, because they result from a guest's write. Neither is the request after a
/// pause beyond the catch-up limit: it discards the ticks of the lost time.
///
/// # Safety
/// `requested` must be readable.
pub(super) unsafe fn is_redundant(descriptor: c_int, requested: *const kvm_pit_state2) -> bool {
    if !main_thread::is_current() || clock::last_pause().lost_ns > 0 {
        return false;
    }
    let mut current = kvm_pit_state2::default();
    // SAFETY: `current` has the size that this request requires.
    let result = unsafe { real(descriptor, GET_PIT2, (&raw mut current).cast()) };
    // SAFETY: the caller guarantees it.
    result == 0 && settings(current) == settings(unsafe { requested.read() })
}
