//! Keeps a pause from losing or repeating an INIT or SMI that one vCPU sends to another. Also carries the interrupt shadow,
//! which delays an interrupt until the instruction after STI or MOV SS has completed.
//!
//! Source: `kvm_get_vcpu_events` and `kvm_put_vcpu_events` in QEMU's target/i386/kvm/kvm.c, and Linux's
//! Documentation/virt/kvm/api.rst.

use std::cell::Cell;
use std::ffi::c_int;

use kemari_guest_clock::Field;
use kvm_bindings::{KVM_VCPUEVENT_VALID_SHADOW, kvm_regs, kvm_vcpu_events};

use super::{kvm_reads, kvm_writes, real, vcpu};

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
/// The trap flag of RFLAGS.
const TRAP_FLAG: u64 = 0x100;

thread_local! {
    static IS_SINGLE_STEPPING: Cell<bool> = const { Cell::new(false) };
}

/// Records the argument of `KVM_SET_REGS`, which QEMU sends before the events.
///
/// # Safety
/// `registers` must be readable.
pub(super) unsafe fn note_registers(registers: *const kvm_regs) {
    // SAFETY: the caller guarantees it.
    IS_SINGLE_STEPPING.set(unsafe { (*registers).rflags } & TRAP_FLAG != 0);
}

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
        let mut result = real(descriptor, GET_VCPU_EVENTS, events.cast());
        if result == 0 && (*events).smi.latched_init != 0 {
            real(descriptor, GET_MP_STATE, (&raw mut mp_state).cast());
            result = real(descriptor, GET_VCPU_EVENTS, events.cast());
        }
        if let Some(record) = vcpu::saved().filter(|_| result == 0) {
            record.set(Field::InterruptShadow, (*events).interrupt.shadow.into());
        }
        result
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
    if let Some(record) = vcpu::loaded() {
        // The delivery of an event ends the shadow. VMX refuses a shadow during a single step, unless the trap is marked as
        // pending, and KVM offers no way to mark it.
        let injected = events.exception.injected | events.interrupt.injected | events.nmi.injected;
        let shadow = u8::try_from(record.get(Field::InterruptShadow)).ok();
        let shadow = shadow.filter(|_| injected == 0 && !IS_SINGLE_STEPPING.get());
        events.interrupt.shadow = shadow.unwrap_or(0);
        events.flags |= KVM_VCPUEVENT_VALID_SHADOW;
    }
    // SAFETY: `events` has the size that this request requires.
    unsafe { real(descriptor, SET_VCPU_EVENTS, (&raw mut events).cast()) }
}

/// Whether a write-back would change nothing. That is certain only if no event is in delivery.
pub(super) fn is_same(read: &[u8], written: &[u8]) -> bool {
    let parse = |bytes: &[u8]| {
        let bytes: &[u8; size_of::<kvm_vcpu_events>()] = bytes.try_into().ok()?;
        // SAFETY: the structure consists of integers.
        let events = unsafe { bytes.as_ptr().cast::<kvm_vcpu_events>().read_unaligned() };
        let injected = events.exception.injected | events.interrupt.injected | events.nmi.injected;
        (injected | events.smi.pending | events.triple_fault.pending == 0).then_some(events)
    };
    let modes = |it: kvm_vcpu_events| (it.nmi.masked, it.smi.smm, it.smi.smm_inside_nmi);
    parse(read)
        .zip(parse(written))
        .is_some_and(|(read, written)| {
            written.flags & VALID_NMI_PENDING == 0 && modes(read) == modes(written)
        })
}
