//! The standby QEMU for a role reversal. It maps the running guest's RAM, which becomes a complete replica at the
//! switchover.
//!
//! Sharing the RAM is safe, because a QEMU that waits for incoming state does not touch it.

use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};

use crate::guest::error::{GuestError, call};
use crate::guest::process::Guest;
use crate::report;
use crate::wake::Wake;

/// A real or simulated standby VM `V`, with its preallocated resources `T`.
pub trait Standby<V, T> {
    /// Returns the result of the startup, or `None` while it is in progress.
    fn outcome(&mut self) -> Option<Result<(), String>>;

    /// Returns the standby VM and its resources. The previous guest must be permanently stopped.
    ///
    /// # Panics
    /// Panics unless `outcome` has reported success.
    fn into_parts(self) -> (V, T);
}

/// A standby QEMU that starts in the background.
pub struct StandbyQemu<T> {
    started: Receiver<Result<(Guest, T), GuestError>>,
    parts: Option<(Guest, T)>,
}

impl<T: Send + 'static> StandbyQemu<T> {
    /// Runs `begin` in a new thread and signals `wake` when it returns.
    pub(super) fn start(
        wake: Wake,
        begin: impl FnOnce() -> Result<(Guest, T), GuestError> + Send + 'static,
    ) -> Result<Self, GuestError> {
        let (sender, started) = channel();
        let thread = thread::Builder::new().name("next-qemu".to_owned());
        thread
            .spawn(move || {
                let parts = begin();
                let guest = parts.as_ref().ok().map(|(guest, _)| guest);
                let end = guest.and_then(|guest| guest.pidfd().try_clone_to_owned().ok());
                // The switchover may have been cancelled.
                let _ = sender.send(parts);
                wake.signal();
                // Keep this thread alive, because the kernel kills QEMU when its parent thread exits.
                if let Some(end) = end {
                    while poll(&mut [PollFd::new(&end, PollFlags::IN)], None).is_err() {}
                }
            })
            .map_err(call("starting a thread"))?;
        Ok(Self {
            started,
            parts: None,
        })
    }
}

impl<T> Standby<Guest, T> for StandbyQemu<T> {
    fn outcome(&mut self) -> Option<Result<(), String>> {
        if self.parts.is_some() {
            return Some(Ok(()));
        }
        match self.started.try_recv() {
            Ok(Ok(parts)) => {
                self.parts = Some(parts);
                Some(Ok(()))
            }
            Ok(Err(error)) => Some(Err(report::chain(&error))),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err(
                "the standby QEMU's startup thread exited without a result".to_owned(),
            )),
        }
    }

    fn into_parts(self) -> (Guest, T) {
        self.parts.expect("the standby QEMU has started")
    }
}
