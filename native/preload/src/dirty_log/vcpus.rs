//! Keeps all vCPUs out of KVM while a memory slot changes. QEMU lets them run during most such changes.

use std::cell::Cell;
use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use crate::kvm::kick::KICK;

const KICK_INTERVAL: Duration = Duration::from_micros(50);

struct Vcpu {
    thread: libc::pthread_t,
    is_in_kvm: AtomicBool,
}

/// Locked during an exclusion.
static VCPUS: Mutex<Vec<&Vcpu>> = Mutex::new(Vec::new());
static IS_EXCLUDED: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// QEMU runs each vCPU in a thread of its own.
    static CURRENT: Cell<Option<&'static Vcpu>> = const { Cell::new(None) };
}

fn lock() -> MutexGuard<'static, Vec<&'static Vcpu>> {
    VCPUS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes a `request` to the kernel. A thread is a vCPU from its first `KVM_RUN`, for which `is_run` is set. From then on,
/// each of its requests waits for the end of an exclusion, because KVM can write steal time in any of them.
pub(super) fn in_kvm(is_run: bool, request: impl FnOnce() -> c_int) -> c_int {
    let Some(vcpu) = CURRENT.get().or_else(|| is_run.then(register)) else {
        return request();
    };
    vcpu.is_in_kvm.store(true, SeqCst);
    while IS_EXCLUDED.load(SeqCst) {
        vcpu.is_in_kvm.store(false, SeqCst);
        drop(lock());
        vcpu.is_in_kvm.store(true, SeqCst);
    }
    let result = request();
    vcpu.is_in_kvm.store(false, SeqCst);
    result
}

fn register() -> &'static Vcpu {
    let vcpu = Box::leak(Box::new(Vcpu {
        // SAFETY: no pointers.
        thread: unsafe { libc::pthread_self() },
        is_in_kvm: AtomicBool::new(false),
    }));
    lock().push(vcpu);
    CURRENT.set(Some(vcpu));
    vcpu
}

/// Whether a vCPU is in KVM at this moment.
pub(super) fn is_any_in_kvm() -> bool {
    lock().iter().any(|vcpu| vcpu.is_in_kvm.load(SeqCst))
}

/// Runs `action` while no vCPU is in KVM.
pub(super) fn exclude<T>(action: impl FnOnce() -> T) -> T {
    let vcpus = lock();
    IS_EXCLUDED.store(true, SeqCst);
    let running = || vcpus.iter().filter(|vcpu| vcpu.is_in_kvm.load(SeqCst));
    while running().next().is_some() {
        for vcpu in running() {
            // SAFETY: the thread exists, because QEMU ends a vCPU only under the lock that the caller holds for a slot change.
            unsafe { libc::pthread_kill(vcpu.thread, KICK) };
        }
        thread::sleep(KICK_INTERVAL);
    }
    let result = action();
    IS_EXCLUDED.store(false, SeqCst);
    result
}
