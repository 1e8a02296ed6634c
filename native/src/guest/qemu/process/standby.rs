//! The standby QEMU for a role reversal. It maps the running guest's RAM, which becomes a complete replica at the
//! switchover.
//!
//! Sharing the RAM is safe, because a QEMU that waits for incoming state does not touch it.

use std::io;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};

use super::{Guest, LOGS};
use crate::guest::allocation::Use;
use crate::guest::error::{GuestError, call};
use crate::guest::{Platform, Standby, Vm};
use crate::spec::Spec;
use crate::support::report;
use crate::support::wake::Wake;
use crate::wire::Fingerprint;

/// A standby QEMU that starts in the background.
pub struct StandbyQemu<T> {
    started: Receiver<Result<(Guest, T), GuestError>>,
    parts: Option<(Guest, T)>,
}

impl Guest {
    /// Starts a standby QEMU on the same RAM for a role reversal, in a background thread. Its fingerprint must equal
    /// `wanted`. The thread also calls `allocate` for the secondary's buffers, and then signals `wake`.
    ///
    /// # Errors
    /// Fails if the RAM descriptor cannot be duplicated or the thread cannot start.
    pub fn start_standby<T: Send + 'static>(
        &self,
        spec: &Spec,
        platform: &Platform,
        wanted: &Fingerprint,
        allocate: impl FnOnce() -> io::Result<T> + Send + 'static,
        wake: Wake,
    ) -> Result<StandbyQemu<T>, GuestError> {
        let ram_file = self.ram_file.share().map_err(call("dup"))?;
        let (log, spec) = (self.other_log(), self.current_spec(spec));
        let (platform, wanted) = (platform.clone(), wanted.clone());
        StandbyQemu::start(wake.clone(), move || {
            let guest = Self::start_on(ram_file, log, &spec, &platform, Use::Standby, None, wake)?;
            let found = guest.fingerprint(&spec)?;
            if !found.is_same_build(&wanted) || found.extended != wanted.extended {
                return Err(GuestError::Replaced(found.changes_from(&wanted)));
            }
            let buffers = allocate().map_err(call("allocating the replica's buffers"))?;
            Ok((guest, buffers))
        })
    }

    /// The log file that this QEMU does not use.
    pub(super) fn other_log(&self) -> &'static str {
        LOGS[usize::from(self.output.path().ends_with(LOGS[0]))]
    }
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

    /// Returns the result of the startup once, or `None` while it is in progress.
    pub(super) fn try_take(&self) -> Option<Result<(Guest, T), GuestError>> {
        match self.started.try_recv() {
            Ok(parts) => Some(parts),
            Err(TryRecvError::Empty) => None,
            Err(ended) => Some(Err(call("starting QEMU")(io::Error::other(ended)))),
        }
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
