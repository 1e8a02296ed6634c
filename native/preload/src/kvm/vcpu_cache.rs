//! Tells the engine whether QEMU holds a copy of a vCPU's state, and lets QEMU drop that copy while the guest stays stopped.
//!
//! QEMU reads a vCPU from KVM only if it has no copy (`vcpu_dirty`, accel/kvm/kvm-all.c). It drops the copy when it writes the
//! registers back, just before the vCPU runs. It issues both requests in the vCPU's own thread.

use std::cell::Cell;
use std::ffi::c_int;
use std::ptr::null_mut;

use super::{kvm, kvm_reads, kvm_writes, real};
use crate::clock;

/// `struct kvm_regs`.
type Registers = [u64; 18];

/// `KVM_RUN`, `KVM_GET_REGS` and `KVM_SET_REGS` of linux/kvm.h.
pub(super) const RUN: u64 = kvm(0x80);
pub(super) const GET_REGS: u64 = kvm_reads::<Registers>(0x81);
pub(super) const SET_REGS: u64 = kvm_writes::<Registers>(0x82);
const _: () = assert!(RUN == 0xae80 && GET_REGS == 0x8090_ae81 && SET_REGS == 0x4090_ae82);

/// The offset of `immediate_exit` in `struct kvm_run`, which is the first page of a vCPU's descriptor.
const IMMEDIATE_EXIT: usize = 1;
const RUN_BYTES: usize = 4096;

/// Keeps a held vCPU from spinning. QEMU's stop signal ends the sleep early.
const HELD_SLEEP: libc::timespec = libc::timespec {
    tv_sec: 0,
    tv_nsec: 500_000,
};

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

/// Handles `KVM_RUN`. A held vCPU returns with `EINTR`, as after a signal, and executes no instruction.
pub(super) fn run(descriptor: c_int) -> c_int {
    if clock::page().is_some_and(kemari_guest_clock::Page::are_vcpus_held) {
        // SAFETY: the request is a valid constant, and the remainder may be null.
        unsafe { libc::nanosleep(&HELD_SLEEP, null_mut()) };
        if !request_immediate_exit(descriptor) {
            return -1;
        }
    }
    // SAFETY: this request has no argument.
    unsafe { real(descriptor, RUN, null_mut()) }
}

/// Sets `immediate_exit`, which QEMU clears after each `EINTR`. KVM then still fills in the fields that QEMU reads after a run.
fn request_immediate_exit(descriptor: c_int) -> bool {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: a new mapping at an address of the kernel's choice.
    let run = unsafe {
        libc::mmap(
            null_mut(),
            RUN_BYTES,
            access,
            libc::MAP_SHARED,
            descriptor,
            0,
        )
    };
    if run == libc::MAP_FAILED {
        return false;
    }
    // SAFETY: the offset lies within the mapping, which nothing uses afterwards.
    unsafe {
        run.cast::<u8>().add(IMMEDIATE_EXIT).write_volatile(1);
        libc::munmap(run, RUN_BYTES);
    }
    true
}
