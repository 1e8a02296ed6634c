//! Keeps one thread of another process off the CPU, as a busy host would.

use std::fs;
use std::io;
use std::ptr::null_mut;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The thread may have stopped with a lock that the caller needs.
const LONGEST: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_micros(100);
/// The stop signal at a system call, with `PTRACE_O_TRACESYSGOOD`.
const SYSCALL_STOP: libc::c_int = libc::SIGTRAP | 0x80;

/// A stopped thread. Dropping this value waits until the thread runs again.
#[derive(Debug)]
pub struct Starved {
    end: mpsc::Sender<Duration>,
    tracer: Option<JoinHandle<()>>,
}

impl Starved {
    /// Stops `thread`: at once, or when it next issues the ioctl `at_request`. A signal would stop its whole process, so this
    /// uses ptrace(2).
    ///
    /// # Errors
    /// `EPERM` if a security module forbids ptrace(2).
    pub fn start(thread: libc::pid_t, at_request: Option<u32>) -> io::Result<Self> {
        let (report, stopped) = mpsc::channel();
        let (end, delay) = mpsc::channel();
        let tracer = thread::Builder::new().spawn(move || match stop(thread) {
            Ok(signal) => {
                let _ = report.send(Ok(()));
                let signal = match at_request.map(|request| run_until(thread, request, signal)) {
                    None => signal,
                    Some(Ok(())) => 0,
                    // The kernel detaches the thread when its tracer ends.
                    Some(Err(_)) => return,
                };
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
    trace(libc::PTRACE_SEIZE, thread, libc::PTRACE_O_TRACESYSGOOD)?;
    trace(libc::PTRACE_INTERRUPT, thread, 0)?;
    Ok(wait(thread, 0)?.unwrap_or(0))
}

/// Lets the stopped thread run until it enters the ioctl `request`.
fn run_until(thread: libc::pid_t, request: u32, mut signal: libc::c_int) -> io::Result<()> {
    let (started, wanted) = (Instant::now(), format!("{request:#x}"));
    let ioctl = libc::SYS_ioctl.to_string();
    loop {
        trace(libc::PTRACE_SYSCALL, thread, signal)?;
        signal = loop {
            if started.elapsed() > LONGEST {
                return Err(io::ErrorKind::TimedOut.into());
            }
            match wait(thread, libc::WNOHANG)? {
                Some(signal) => break signal,
                None => thread::sleep(POLL_INTERVAL),
            }
        };
        // The file has the number of the system call, and then its arguments.
        let call = fs::read_to_string(format!("/proc/{thread}/syscall"))?;
        let words: Vec<_> = call.split(' ').collect();
        if signal == 0 && words[0] == ioctl && words.get(2) == Some(&&*wanted) {
            return Ok(());
        }
    }
}

/// Waits for the next stop, and returns the signal to pass on, or 0. Returns `None` if the thread still runs.
fn wait(thread: libc::pid_t, options: libc::c_int) -> io::Result<Option<libc::c_int>> {
    let mut status = 0;
    // SAFETY: `status` is a valid local.
    let stopped = unsafe { libc::waitpid(thread, &raw mut status, libc::__WALL | options) };
    if stopped < 0 {
        return Err(io::Error::last_os_error());
    }
    let signal = libc::WSTOPSIG(status);
    let is_signal = status >> 16 == 0 && signal != SYSCALL_STOP;
    Ok((stopped == thread).then_some(if is_signal { signal } else { 0 }))
}

fn trace(request: libc::c_uint, thread: libc::pid_t, data: libc::c_int) -> io::Result<()> {
    let address = null_mut::<libc::c_void>();
    // SAFETY: these requests take no pointers.
    match unsafe { libc::ptrace(request, thread, address, libc::c_long::from(data)) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
