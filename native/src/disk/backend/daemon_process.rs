//! The process of a storage daemon.

use std::fs;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use crate::limits::STORAGE_DAEMON_END;
use crate::sys::process::spawn_bound;

/// A child process that cannot outlive the engine. The kernel kills it when its parent thread exits, so it has a dedicated
/// thread.
#[derive(Debug)]
pub(super) struct Process {
    pidfd: OwnedFd,
    /// The daemon cannot remove this file after it has dropped its privileges.
    pid_file: PathBuf,
    /// The parent thread, which returns the daemon's stderr.
    parent_thread: Option<JoinHandle<String>>,
}

impl Process {
    pub(super) fn start(
        command: Command,
        inherit: [OwnedFd; 2],
        pid_file: PathBuf,
    ) -> io::Result<Self> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let parent_thread = thread::Builder::new().name("disk-daemon".to_owned());
        let parent_thread = parent_thread.spawn(move || {
            let started = spawn_bound(command, &inherit.each_ref().map(AsFd::as_fd));
            // Close these copies so that queued connections fail immediately if the daemon is not running.
            drop(inherit);
            let started = started.and_then(|child| Ok((pidfd_of(&child)?, child)));
            match started {
                Ok((pidfd, child)) => {
                    let _ = sender.send(Ok(pidfd));
                    collect_stderr(child)
                }
                Err(error) => {
                    let _ = sender.send(Err(error));
                    String::new()
                }
            }
        })?;
        let pidfd = receiver
            .recv()
            .expect("the thread reports the spawn result")?;
        let parent_thread = Some(parent_thread);
        Ok(Self {
            pidfd,
            pid_file,
            parent_thread,
        })
    }

    /// Stops the daemon and returns its last stderr line as an error, or `otherwise` if there is none.
    pub(super) fn explain(mut self, otherwise: io::Error) -> io::Error {
        let output = self.end();
        let last = output.lines().rev().find(|line| !line.trim().is_empty());
        last.map_or(otherwise, |line| io::Error::other(without_options(line)))
    }

    /// Sends SIGINT, because SIGTERM may be blocked, then SIGKILL after a timeout. Returns the daemon's stderr.
    pub(super) fn end(&mut self) -> String {
        let Some(parent_thread) = self.parent_thread.take() else {
            return String::new();
        };
        let _ = pidfd_send_signal(&self.pidfd, Signal::INT);
        if !self.exits_within(STORAGE_DAEMON_END) {
            self.kill();
        }
        let output = parent_thread.join().unwrap_or_default();
        let _ = fs::remove_file(&self.pid_file);
        output
    }

    /// Sends SIGKILL, and does not wait for the exit.
    pub(super) fn kill(&self) {
        // This fails only if the daemon has exited.
        let _ = pidfd_send_signal(&self.pidfd, Signal::KILL);
    }

    pub(super) fn has_exited(&self) -> bool {
        let mut ended = [PollFd::new(&self.pidfd, PollFlags::IN)];
        matches!(poll(&mut ended, Some(&Timespec::default())), Ok(1))
    }

    fn exits_within(&self, time: Duration) -> bool {
        let time = Timespec::try_from(time).expect("the timeout fits in a timespec");
        let mut ended = [PollFd::new(&self.pidfd, PollFlags::IN)];
        !matches!(poll(&mut ended, Some(&time)), Ok(0))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

/// The daemon repeats the JSON of the failed option before the reason. An exit reason has no room for both.
fn without_options(line: &str) -> String {
    let line = line.trim();
    let reason = line.rsplit_once("}: ").map_or(line, |(_, reason)| reason);
    reason.to_owned()
}

fn pidfd_of(child: &Child) -> io::Result<OwnedFd> {
    Ok(pidfd_open(Pid::from_child(child), PidfdFlags::empty())?)
}

/// Waits for the child to exit and returns the start of its stderr.
fn collect_stderr(mut child: Child) -> String {
    const KEPT_BYTES: u64 = 4096;
    let mut output = Vec::new();
    if let Some(mut stderr) = child.stderr.take() {
        let _ = stderr.by_ref().take(KEPT_BYTES).read_to_end(&mut output);
        let _ = io::copy(&mut stderr, &mut io::sink());
    }
    let _ = child.wait();
    String::from_utf8_lossy(&output).into_owned()
}
