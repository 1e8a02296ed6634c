//! Keeps one thread of another process off the CPU, as a busy host would.

use std::io;
use std::ptr::null_mut;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The thread may have stopped with a lock that the test needs.
const LONGEST: Duration = Duration::from_millis(500);

/// A stopped thread. Dropping this value waits until the thread runs again.
pub struct Starved {
    end: mpsc::Sender<Duration>,
    tracer: Option<JoinHandle<()>>,
}

impl Starved {
    /// Stops `thread`. A signal would stop its whole process, so this uses ptrace(2).
    pub fn start(thread: i64) -> Self {
        let thread = libc::pid_t::try_from(thread).expect("a thread id");
        let (report, stopped) = mpsc::channel();
        let (end, delay) = mpsc::channel();
        let tracer = thread::spawn(move || {
            trace(libc::PTRACE_SEIZE, thread, 0);
            trace(libc::PTRACE_INTERRUPT, thread, 0);
            let mut status = 0;
            // SAFETY: `status` is a valid local.
            let waited = unsafe { libc::waitpid(thread, &raw mut status, libc::__WALL) };
            assert_eq!(waited, thread, "{}", io::Error::last_os_error());
            report.send(()).expect("the test waits");
            thread::sleep(delay.recv_timeout(LONGEST).unwrap_or_default());
            // Pass on a signal that arrived first.
            let is_signal = status >> 16 == 0;
            let signal = if is_signal { libc::WSTOPSIG(status) } else { 0 };
            trace(libc::PTRACE_DETACH, thread, signal);
        });
        stopped.recv().expect("the thread stops");
        let tracer = Some(tracer);
        Self { end, tracer }
    }

    /// Lets the thread run again after `delay`, unless it runs already.
    pub fn end_after(&self, delay: Duration) {
        let _ = self.end.send(delay);
    }
}

impl Drop for Starved {
    fn drop(&mut self) {
        self.end_after(Duration::ZERO);
        let result = self.tracer.take().map(JoinHandle::join);
        assert!(thread::panicking() || matches!(result, Some(Ok(()))));
    }
}

fn trace(request: libc::c_uint, thread: libc::pid_t, data: libc::c_int) {
    let address = null_mut::<libc::c_void>();
    // SAFETY: these requests take no pointers.
    let result = unsafe { libc::ptrace(request, thread, address, libc::c_long::from(data)) };
    assert_eq!(result, 0, "ptrace: {}", io::Error::last_os_error());
}
