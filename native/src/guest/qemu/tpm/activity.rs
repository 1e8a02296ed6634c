//! Coordinates the TPM relay with the checkpoints of the data thread.
//!
//! QEMU drains its disks when it stops the guest, but it waits for a TPM command only when it saves the TPM. That may happen
//! during the RAM capture, because QEMU saves PCI bridges first. The write of such a command joins the next epoch. This is safe,
//! because the guest sees the response only in that epoch, and a load writes the state that the file lacks.

use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use crate::limits::QMP_TIMEOUT;
use crate::support::wake::Wake;

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct State {
    is_executing: bool,
    /// The data thread has postponed a checkpoint for the running command.
    is_awaited: bool,
    is_storing: bool,
    is_capturing: bool,
}

/// What the relay and the data thread are doing.
#[derive(Debug)]
pub(super) struct Activity {
    state: Mutex<State>,
    changed: Condvar,
    wake: Wake,
    failure: OnceLock<String>,
}

impl Activity {
    pub(super) fn new(wake: Wake) -> Self {
        Self {
            state: Mutex::default(),
            changed: Condvar::new(),
            wake,
            failure: OnceLock::new(),
        }
    }

    /// Records why the relay has ended, and wakes the data thread.
    pub(super) fn fail(&self, reason: String) {
        self.failure.get_or_init(|| reason);
        self.wake.signal();
    }

    pub(super) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a request to swtpm for which a save would wait.
    pub(super) fn execute<T>(&self, command: impl FnOnce() -> T) -> T {
        self.lock().is_executing = true;
        let result = command();
        let mut state = self.lock();
        state.is_executing = false;
        if std::mem::take(&mut state.is_awaited) {
            self.wake.signal();
        }
        result
    }

    /// Whether a TPM command is running. If so, its end wakes the data thread.
    pub(super) fn is_executing(&self) -> bool {
        let mut state = self.lock();
        state.is_awaited = state.is_executing;
        state.is_executing
    }

    /// Runs a write to the TPM state file, after the current capture.
    pub(super) fn store<T>(&self, write: impl FnOnce() -> T) -> T {
        let waited = (self.changed).wait_while(self.lock(), |state| state.is_capturing);
        waited.unwrap_or_else(PoisonError::into_inner).is_storing = true;
        let result = write();
        self.lock().is_storing = false;
        self.changed.notify_all();
        result
    }

    /// Waits for a write in flight and blocks later ones, so that the disks are idle when the epoch is sealed. Returns false if
    /// the write takes longer than `should_wait` allows.
    pub(super) fn begin_capture(&self, should_wait: impl Fn(Instant) -> bool) -> bool {
        let since = Instant::now();
        self.lock().is_capturing = true;
        loop {
            let is_storing = |state: &mut State| state.is_storing;
            let waited = (self.changed).wait_timeout_while(self.lock(), QMP_TIMEOUT, is_storing);
            if !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
                return true;
            }
            if !should_wait(since) {
                return false;
            }
        }
    }

    pub(super) fn end_capture(&self) {
        self.lock().is_capturing = false;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc::channel;
    use std::thread;

    use super::*;

    #[test]
    fn a_capture_and_a_write_exclude_each_other() {
        let activity = Activity::new(Wake::new().expect("an eventfd"));
        let (is_writing, (finish, finished)) = (AtomicBool::new(false), channel::<()>());
        thread::scope(|scope| {
            let (activity, is_writing) = (&activity, &is_writing);
            scope.spawn(move || {
                while finished.try_recv().is_err() {
                    activity.store(|| {
                        is_writing.store(true, Ordering::SeqCst);
                        thread::yield_now();
                        is_writing.store(false, Ordering::SeqCst);
                    });
                }
            });
            let overlaps = (0..200).filter(|_| {
                assert!(activity.begin_capture(|_| true));
                thread::yield_now();
                let overlaps = is_writing.load(Ordering::SeqCst);
                activity.end_capture();
                thread::yield_now();
                overlaps
            });
            let overlaps = overlaps.count();
            finish.send(()).expect("the writer runs");
            assert_eq!(overlaps, 0);
        });
    }

    #[test]
    fn only_an_awaited_command_wakes_the_data_thread() {
        let wake = Wake::new().expect("an eventfd");
        let activity = Activity::new(wake.clone());
        let is_woken = || rustix::io::read(&wake, &mut [0; 8]).is_ok();
        activity.execute(|| ());
        assert!(!activity.is_executing() && !is_woken());
        assert!(activity.execute(|| activity.is_executing()));
        assert!(is_woken());
    }
}
