//! Saves the signal with which QEMU kicks a vCPU's thread, if that thread is outside `KVM_RUN`.
//!
//! A checkpoint kicks each stopped vCPU several times. QEMU's handler of the signal only sets `immediate_exit`
//! (`kvm_ipi_signal`, accel/kvm/kvm-all.c), so the library sets that flag itself. QEMU wakes a waiting thread separately.

use std::ffi::{c_int, c_void};
use std::mem::transmute;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering::SeqCst};

use kemari_guest_clock::VCPUS;

use crate::clock;

type PthreadKill = unsafe extern "C" fn(libc::pthread_t, c_int) -> c_int;

/// QEMU's `SIG_IPI`. It makes `KVM_RUN` return, even if it precedes that request.
pub(crate) const KICK: c_int = libc::SIGUSR1;

/// A thread that has called `KVM_RUN`.
pub(super) struct Target {
    thread: libc::pthread_t,
    immediate_exit: &'static AtomicU8,
    is_running: AtomicBool,
}

static TARGETS: [OnceLock<Target>; VCPUS] = [const { OnceLock::new() }; VCPUS];
static COUNT: AtomicUsize = AtomicUsize::new(0);

impl Target {
    /// Registers the calling thread. A thread without a registration receives every signal.
    pub(super) fn register(immediate_exit: &'static AtomicU8) -> Option<&'static Self> {
        let free = TARGETS.get(COUNT.fetch_add(1, SeqCst))?;
        Some(free.get_or_init(|| Self {
            // SAFETY: no pointers.
            thread: unsafe { libc::pthread_self() },
            immediate_exit,
            is_running: AtomicBool::new(false),
        }))
    }

    /// The thread sets this before KVM reads `immediate_exit`, and a kick reads it after it has set that flag. At least one of
    /// them therefore sees the other.
    pub(super) fn set_running(&self, is_running: bool) {
        self.is_running.store(is_running, SeqCst);
    }

    /// Returns false if the thread also needs the signal.
    fn kick(&self) -> bool {
        self.immediate_exit.store(1, SeqCst);
        !self.is_running.load(SeqCst)
    }
}

/// Interposes `pthread_kill(3)`.
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn pthread_kill(thread: libc::pthread_t, signal: c_int) -> c_int {
    let mut targets = TARGETS.iter().map_while(OnceLock::get);
    if signal == KICK && (targets.find(|it| it.thread == thread)).is_some_and(Target::kick) {
        return 0;
    }
    // SAFETY: the caller guarantees valid arguments.
    original().map_or(libc::ENOSYS, |real| unsafe { real(thread, signal) })
}

/// Looks up the C library's function. The constructor makes the first call, because a signal handler must not.
pub(crate) fn original() -> Option<PthreadKill> {
    static REAL: OnceLock<Option<PthreadKill>> = OnceLock::new();
    // SAFETY: the function of this name has this type, and a null pointer is `None`.
    *REAL.get_or_init(|| unsafe {
        transmute::<*mut c_void, Option<PthreadKill>>(clock::next(c"pthread_kill"))
    })
}
