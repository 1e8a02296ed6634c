//! Tells the engine whether QEMU holds a copy of a vCPU's state.
//!
//! QEMU reads a vCPU from KVM only if it has no copy (`vcpu_dirty`, accel/kvm/kvm-all.c). It drops the copy when it writes the
//! registers back, just before the vCPU runs. It issues both requests in the vCPU's own thread.

use std::cell::Cell;

use super::{kvm_reads, kvm_writes};
use crate::clock;

/// `struct kvm_regs`.
type Registers = [u64; 18];

/// `KVM_GET_REGS` and `KVM_SET_REGS` of linux/kvm.h.
pub(super) const GET_REGS: u64 = kvm_reads::<Registers>(0x81);
pub(super) const SET_REGS: u64 = kvm_writes::<Registers>(0x82);
const _: () = assert!(GET_REGS == 0x8090_ae81 && SET_REGS == 0x4090_ae82);

thread_local! {
    static IS_CACHED: Cell<bool> = const { Cell::new(false) };
}

/// Records whether QEMU has a copy of the calling thread's vCPU.
pub(super) fn note(is_cached: bool) {
    if IS_CACHED.replace(is_cached) != is_cached
        && let Some(page) = clock::page()
    {
        page.note_vcpu_cached(is_cached);
    }
}
