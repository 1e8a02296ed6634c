//! Finds the shared state of the calling thread's vCPU. QEMU creates, saves and loads each vCPU in a thread of its own.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicI32, Ordering};

use kemari_guest_clock::{Page, Record, Vcpu};

use super::{kvm, real};
use crate::clock;

/// `KVM_CREATE_VCPU` of linux/kvm.h.
pub(super) const CREATE_VCPU: u64 = kvm(0x41);

static VM: AtomicI32 = AtomicI32::new(-1);

thread_local! {
    static CURRENT: Cell<Option<&'static Vcpu>> = const { Cell::new(None) };
}

/// Handles `KVM_CREATE_VCPU`. QEMU creates the vCPUs one after the other, so their order is the same on every host.
pub(super) fn create(vm: c_int, id: *mut c_void) -> c_int {
    VM.store(vm, Ordering::Release);
    CURRENT.set(clock::page().and_then(Page::add_vcpu));
    // SAFETY: the argument of this request is a number, not a pointer.
    unsafe { real(vm, CREATE_VCPU, id) }
}

/// The descriptor of the VM.
pub(super) fn vm() -> c_int {
    VM.load(Ordering::Acquire)
}

/// The record for the next checkpoint.
pub(super) fn saved() -> Option<&'static Record> {
    Some(&CURRENT.get()?.saved)
}

/// The record of the checkpoint that QEMU is loading, if that checkpoint has one.
pub(super) fn loaded() -> Option<&'static Record> {
    let is_loading = clock::page()?.is_loading_records();
    is_loading.then_some(&CURRENT.get()?.loaded)
}

/// Sends the selftest's queries. KVM accepts them only from the process that has created the VM.
pub(super) fn answer_queries(descriptor: c_int) {
    for query in CURRENT.get().into_iter().flat_map(Vcpu::queries) {
        let target = if query.is_for_vm { vm() } else { descriptor };
        let argument = query.argument.as_ptr().cast_mut().cast();
        // SAFETY: the engine gives each request an argument of the size that it requires. Atomic words may be written.
        let result = unsafe { real(target, query.request, argument) };
        (query.result).store(i64::from(result).cast_unsigned(), Ordering::Release);
    }
}
