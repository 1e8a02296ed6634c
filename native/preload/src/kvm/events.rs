//! Keeps a pause from losing or repeating an INIT or SMI that one vCPU sends to another.
//!
//! Source: `kvm_get_vcpu_events` and `kvm_put_vcpu_events` in QEMU's target/i386/kvm/kvm.c, and Linux's
//! Documentation/virt/kvm/api.rst.

use std::ffi::c_int;

use kvm_bindings::kvm_vcpu_events;

use super::{kvm_reads, kvm_writes, real};

/// `KVM_GET_MP_STATE`, `KVM_GET_VCPU_EVENTS` and `KVM_SET_VCPU_EVENTS` of linux/kvm.h.
const GET_MP_STATE: u64 = kvm_reads::<u32>(0x98);
pub(super) const GET_VCPU_EVENTS: u64 = kvm_reads::<kvm_vcpu_events>(0x9f);
pub(super) const SET_VCPU_EVENTS: u64 = kvm_writes::<kvm_vcpu_events>(0xa0);
const _: () = assert!(GET_MP_STATE == 0x8004_ae98);
const _: () = assert!(GET_VCPU_EVENTS == 0x8040_ae9f && SET_VCPU_EVENTS == 0x4040_aea0);

/// QEMU sets `KVM_VCPUEVENT_VALID_NMI_PENDING` only at a reset or a load, where it replaces the whole state.
const VALID_NMI_PENDING: u32 = 0x1;
/// With `KVM_VCPUEVENT_VALID_SMM`, KVM overwrites its pending SMI and INIT.
const VALID_SMM: u32 = 0x8;

/// Handles `KVM_GET_VCPU_EVENTS`.
///
/// QEMU's next request makes KVM execute a pending INIT and its SIPI. If QEMU also saw that INIT, it would reset the started
/// vCPU again. KVM therefore executes them first.
///
/// # Safety
/// `events` must be writable.
pub(super) unsafe fn get(descriptor: c_int, events: *mut kvm_vcpu_events) -> c_int {
    let mut mp_state = 0_u32;
    // SAFETY: the caller guarantees `events`, and `mp_state` has the size that its request requires.
    unsafe {
        let result = real(descriptor, GET_VCPU_EVENTS, events.cast());
        if result != 0 || (*events).smi.latched_init == 0 {
            return result;
        }
        real(descriptor, GET_MP_STATE, (&raw mut mp_state).cast());
        real(descriptor, GET_VCPU_EVENTS, events.cast())
    }
}

/// Handles `KVM_SET_VCPU_EVENTS`.
///
/// At a resume, each vCPU writes back the events that it had at the save. That would erase an INIT or SMI from a vCPU that
/// has resumed earlier.
///
/// # Safety
/// `requested` must be readable.
pub(super) unsafe fn set(descriptor: c_int, requested: *const kvm_vcpu_events) -> c_int {
    // SAFETY: the caller guarantees it.
    let mut events = unsafe { requested.read() };
    if events.flags & VALID_NMI_PENDING == 0 && events.smi.pending == 0 {
        events.flags &= !VALID_SMM;
    }
    // SAFETY: `events` has the size that this request requires.
    unsafe { real(descriptor, SET_VCPU_EVENTS, (&raw mut events).cast()) }
}
