//! Keeps one thread of another process off the CPU, as a busy host would.

use std::io;
use std::ptr::null_mut;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The thread may have stopped with a lock that the caller needs.
const LONGEST: Duration = Duration::from_millis(500);

/// A stopped thread. Dropping this value waits until the thread runs again.
#[derive(Debug)]
pub struct Starved {
    end: mpsc::Sender<Duration>,
    tracer: Option<JoinHandle<()>>,
}

impl Starved {
    /// Stops `thread`. A signal would stop its whole process, so this uses ptrace(2).
    ///
    /// # Errors
    /// `EPERM` if a security module forbids ptrace(2).
    pub fn start(thread: libc::pid_t) -> io::Result<Self> {
        let (report, stopped) = mpsc::channel();
        let (end, delay) = mpsc::channel();
        let tracer = thread::Builder::new().spawn(move || match stop(thread) {
            Ok(signal) => {
                let _ = report.send(Ok(()));
                thread::sleep(delay.recv_timeout(LONGEST).unwrap_or_default());
                // This fails only if the thread has been killed.
                let _ = trace(libc::PTRACE_DETACH, thread, signal);
            }
            Err(error) => drop(report.send(Err(error))),
        })?;
        stopped.recv().map_err(io::Error::other)??;
        let tracer = Some(tracer);
        Ok(Self { end, tracer })
    }

    /// Lets the thread run again after `delay`, unless it runs already.
    pub fn end_after(&self, delay: Duration) {
        let _ = self.end.send(delay);
    }
}

impl Drop for Starved {
    fn drop(&mut self) {
        self.end_after(Duration::ZERO);
        let _ = self.tracer.take().map(JoinHandle::join);
    }
}

/// Returns the signal that arrived first and must be passed on, or 0.
fn stop(thread: libc::pid_t) -> io::Result<libc::c_int> {
    trace(libc::PTRACE_SEIZE, thread, 0)?;
    trace(libc::PTRACE_INTERRUPT, thread, 0)?;
    let mut status = 0;
    // SAFETY: `status` is a valid local.
    if unsafe { libc::waitpid(thread, &raw mut status, libc::__WALL) } != thread {
        return Err(io::Error::last_os_error());
    }
    let is_signal = status >> 16 == 0;
    Ok(if is_signal { libc::WSTOPSIG(status) } else { 0 })
}

fn trace(request: libc::c_uint, thread: libc::pid_t, data: libc::c_int) -> io::Result<()> {
    let address = null_mut::<libc::c_void>();
    // SAFETY: these requests take no pointers.
    match unsafe { libc::ptrace(request, thread, address, libc::c_long::from(data)) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
