//! State restricted to QEMU's main thread, which performs every stop and start of the guest.

use std::cell::UnsafeCell;
use std::sync::atomic::{AtomicU64, Ordering};

static MAIN: AtomicU64 = AtomicU64::new(0);

fn this_thread() -> libc::pthread_t {
    // SAFETY: no pointers; a register is read.
    unsafe { libc::pthread_self() }
}

/// Registers the calling thread as the main thread.
pub(crate) fn register() {
    MAIN.store(this_thread(), Ordering::Release);
}

/// Whether the calling thread is the main one.
pub(crate) fn is_current() -> bool {
    MAIN.load(Ordering::Acquire) == this_thread()
}

/// A value that only the main thread can access.
pub(crate) struct MainThread<T>(UnsafeCell<T>);

// SAFETY: `with` gives access to one thread only.
unsafe impl<T> Sync for MainThread<T> {}

impl<T> MainThread<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(UnsafeCell::new(value))
    }

    /// Calls `action` on the value if this is the main thread. `action` must not re-enter this method or read the TSC.
    pub(crate) fn with<R>(&self, action: impl FnOnce(&mut T) -> R) -> Option<R> {
        if !is_current() {
            return None;
        }
        // SAFETY: only one thread gets here. Calls do not nest, because the trap handler is entered from QEMU's code and
        // never from `action`.
        Some(action(unsafe { &mut *self.0.get() }))
    }
}
