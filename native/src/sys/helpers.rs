//! Threads that share the work of a long checkpoint pause. The CPUs of the paused guest are idle at that time.
//!
//! The calling thread is a member of their pool. It takes back the work of a helper that has not started, so it never
//! waits for a wake-up on a busy host.
//!
//! The helpers share a large scan, the protection of many runs of pages, and their copy unless it completes a pre-copy. Only
//! a tracker that uses QEMU's page tables has helpers.

use std::cell::{Cell, OnceCell};
use std::sync::{Mutex, PoisonError};

use rayon::{ThreadPool, ThreadPoolBuilder};

use super::affinity;

thread_local! {
    static ALLOWED: Cell<usize> = const { Cell::new(0) };
    static POOL: OnceCell<Option<ThreadPool>> = const { OnceCell::new() };
}

/// Gives the calling thread `count` helpers. They start when it first shares work.
pub fn allow(count: usize) {
    ALLOWED.set(count);
}

/// Calls `work` for each item. With `is_shared`, the helpers take some of the items.
///
/// # Errors
/// An error of `work`. Some items may then be left out.
pub fn try_for_each<T, E: Send>(
    is_shared: bool,
    mut items: impl Iterator<Item = T> + Send,
    work: impl Fn(T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    if !is_shared || ALLOWED.get() == 0 || POOL.with(|pool| pool.get_or_init(start).is_none()) {
        return items.try_for_each(work);
    }
    let items = Mutex::new(items.fuse());
    let next = || items.lock().unwrap_or_else(PoisonError::into_inner).next();
    run_copies(ALLOWED.get(), &|| {
        std::iter::from_fn(next).try_for_each(&work)
    })
}

fn run_copies<E: Send>(
    helpers: usize,
    task: &(impl Fn() -> Result<(), E> + Sync),
) -> Result<(), E> {
    if helpers == 0 {
        return task();
    }
    let (own, other) = rayon::join(|| run_copies(helpers - 1, task), task);
    own.and(other)
}

fn start() -> Option<ThreadPool> {
    let builder = ThreadPoolBuilder::new()
        .num_threads(ALLOWED.get() + 1)
        .use_current_thread();
    let pool = builder
        .thread_name(|index| format!("pause-{index}"))
        .start_handler(|_| affinity::leave_isolation())
        .build();
    pool.inspect_err(|error| tracing::warn!(%error, "failed to start the helper threads; long pauses use one thread")).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use super::*;

    #[test]
    fn helpers_work_at_once_and_report_their_errors() {
        let test = || {
            allow(2);
            let (caller, all) = (thread::current().id(), Barrier::new(3));
            let only_caller = |_| {
                (thread::current().id() == caller)
                    .then_some(())
                    .ok_or("a helper")
            };
            assert_eq!(try_for_each(false, 0..3, only_caller), Ok(()));
            let together = |item| {
                all.wait();
                only_caller(item)
            };
            assert_eq!(try_for_each(true, 0..3, together), Err("a helper"));
        };
        thread::spawn(test).join().expect("the test passes");
    }
}
