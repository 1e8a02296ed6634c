//! Wraps `KVM_RUN`, so that the engine can hold the vCPUs and learns of every KVM internal error.
//!
//! QEMU's run state can miss such an error. The vCPU thread only requests a stop, and a resume discards a pending request
//! (`vm_prepare_start`, softmmu/cpus.c). The resume at the end of a checkpoint can therefore let the broken guest run on.
//!
//! The engine commits no state after such an error, so a protected guest fails over.

use std::cell::Cell;
use std::ffi::c_int;
use std::ptr::null_mut;

use kvm_bindings::{KVM_EXIT_INTERNAL_ERROR, kvm_run};

use super::{kvm, real};
use crate::clock;

/// `KVM_RUN` of linux/kvm.h.
pub(crate) const RUN: u64 = kvm(0x80);
const _: () = assert!(RUN == 0xae80);

/// Keeps a held vCPU from spinning. QEMU's stop signal ends the sleep early.
const HELD_SLEEP: libc::timespec = libc::timespec {
    tv_sec: 0,
    tv_nsec: 500_000,
};

thread_local! {
    /// QEMU runs each vCPU in a thread of its own.
    static MAPPING: Cell<*mut kvm_run> = const { Cell::new(null_mut()) };
}

/// Handles `KVM_RUN`. A held vCPU returns with `EINTR`, as after a signal, and executes no instruction.
pub(super) fn run(descriptor: c_int) -> c_int {
    let Some(page) = clock::page() else {
        // SAFETY: this request has no argument.
        return unsafe { real(descriptor, RUN, null_mut()) };
    };
    let Some(run) = map(descriptor) else {
        return -1;
    };
    if page.are_vcpus_held() {
        // SAFETY: the request is a valid constant, and the remainder may be null.
        unsafe { libc::nanosleep(&HELD_SLEEP, null_mut()) };
        // QEMU clears this flag after each `EINTR`. KVM still fills in the fields that QEMU reads after a run.
        // SAFETY: the mapping is never removed.
        unsafe { (&raw mut (*run).immediate_exit).write_volatile(1) };
    }
    // SAFETY: this request has no argument.
    let result = unsafe { real(descriptor, RUN, null_mut()) };
    // SAFETY: the mapping is never removed.
    let exit_reason = unsafe { (&raw const (*run).exit_reason).read_volatile() };
    if result == 0 && exit_reason == KVM_EXIT_INTERNAL_ERROR {
        page.note_internal_error();
    }
    result
}

/// Returns the calling thread's `struct kvm_run`, and maps it at the first call.
fn map(descriptor: c_int) -> Option<*mut kvm_run> {
    if MAPPING.get().is_null() {
        let (bytes, access) = (size_of::<kvm_run>(), libc::PROT_READ | libc::PROT_WRITE);
        // SAFETY: a new mapping at an address of the kernel's choice.
        let run = unsafe { libc::mmap(null_mut(), bytes, access, libc::MAP_SHARED, descriptor, 0) };
        if run == libc::MAP_FAILED {
            return None;
        }
        MAPPING.set(run.cast());
    }
    Some(MAPPING.get())
}
