//! Wraps `KVM_RUN`, so that the engine can hold the vCPUs, and learns when they resume and of every KVM internal error.
//!
//! QEMU's run state can miss such an error. The vCPU thread only requests a stop, and a resume discards a pending request
//! (`vm_prepare_start`, softmmu/cpus.c). The resume at the end of a checkpoint can therefore let the broken guest run on.
//!
//! The engine commits no state after such an error, so a protected guest fails over.

use std::cell::Cell;
use std::ffi::c_int;
use std::ptr::null_mut;
use std::sync::atomic::{AtomicU8, Ordering::SeqCst};

use kvm_bindings::{KVM_EXIT_INTERNAL_ERROR, kvm_run};

use super::{kick, kvm, real};
use crate::clock;

/// `KVM_RUN` of linux/kvm.h.
pub(crate) const RUN: u64 = kvm(0x80);
const _: () = assert!(RUN == 0xae80);

/// Keeps a held vCPU from spinning. QEMU's stop signal ends the sleep early.
const HELD_SLEEP: libc::timespec = libc::timespec {
    tv_sec: 0,
    tv_nsec: 500_000,
};

/// The state of a vCPU's thread.
#[derive(Clone, Copy)]
struct Thread {
    run: *mut kvm_run,
    immediate_exit: &'static AtomicU8,
    kicks: Option<&'static kick::Target>,
}

thread_local! {
    /// QEMU runs each vCPU in a thread of its own.
    static THREAD: Cell<Option<Thread>> = const { Cell::new(None) };
    /// The last start of the guest that this vCPU has followed.
    static STARTED_NS: Cell<u64> = const { Cell::new(0) };
}

/// Handles `KVM_RUN`. A held vCPU returns with `EINTR`, as after a signal, and executes no instruction.
pub(super) fn run(descriptor: c_int) -> c_int {
    let Some(page) = clock::page() else {
        // SAFETY: this request has no argument.
        return unsafe { real(descriptor, RUN, null_mut()) };
    };
    let Some(thread) = THREAD.get().or_else(|| register(descriptor)) else {
        return -1;
    };
    thread.kicks.inspect(|kicks| kicks.set_running(true));
    if page.are_vcpus_held() {
        // SAFETY: the request is a valid constant, and the remainder may be null.
        unsafe { libc::nanosleep(&HELD_SLEEP, null_mut()) };
        // QEMU clears this flag after each `EINTR`. KVM still fills in the fields that QEMU reads after a run.
        thread.immediate_exit.store(1, SeqCst);
    }
    // The kick of a resume makes the first request return at once, and the thread then waits for QEMU's global lock.
    let started_ns = clock::last_pause().ended_ns;
    if thread.immediate_exit.load(SeqCst) == 0 && STARTED_NS.replace(started_ns) != started_ns {
        page.note_vcpu_resumed(clock::monotonic_ns().saturating_sub(started_ns));
    }
    // SAFETY: this request has no argument.
    let result = unsafe { real(descriptor, RUN, null_mut()) };
    thread.kicks.inspect(|kicks| kicks.set_running(false));
    // SAFETY: the mapping is never removed.
    let exit_reason = unsafe { (&raw const (*thread.run).exit_reason).read_volatile() };
    if result == 0 && exit_reason == KVM_EXIT_INTERNAL_ERROR {
        page.note_internal_error();
    }
    result
}

/// Maps the calling thread's `struct kvm_run`.
fn register(descriptor: c_int) -> Option<Thread> {
    let (bytes, access) = (size_of::<kvm_run>(), libc::PROT_READ | libc::PROT_WRITE);
    // SAFETY: a new mapping at an address of the kernel's choice.
    let run = unsafe { libc::mmap(null_mut(), bytes, access, libc::MAP_SHARED, descriptor, 0) };
    let run: *mut kvm_run = (run != libc::MAP_FAILED).then_some(run.cast())?;
    // SAFETY: the mapping is never removed, and QEMU also accesses this byte atomically.
    let immediate_exit = unsafe { AtomicU8::from_ptr(&raw mut (*run).immediate_exit) };
    THREAD.set(Some(Thread {
        run,
        immediate_exit,
        kicks: kick::Target::register(immediate_exit),
    }));
    THREAD.get()
}
