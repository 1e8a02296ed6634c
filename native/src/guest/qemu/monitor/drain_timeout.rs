//! Extends QMP timeouts for slow storage. QEMU drains all disk I/O before it completes a stop.

use std::cell::Cell;
use std::time::{Duration, Instant};

use crate::disk::IoState;
use crate::support::alive::Alive;

/// Minimum interval between warnings.
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// Keeps the engine waiting for QEMU while disk I/O is in flight, because this may be the only copy of the guest. The status
/// reports the wait time, so that the supervisor can decide whether to fail over.
#[derive(Debug)]
pub struct IoDrainTimeout {
    work: IoState,
    alive: Alive,
    logged_at: Cell<Option<Instant>>,
}

impl IoDrainTimeout {
    /// `work` reports disk activity. `alive` is the waiting thread's heartbeat.
    pub fn new(work: IoState, alive: Alive) -> Self {
        Self {
            work,
            alive,
            logged_at: Cell::default(),
        }
    }

    /// Returns whether to continue the wait that began at `since`.
    pub fn should_wait(&self, since: Instant) -> bool {
        let should_wait = self.work.is_in_flight();
        if should_wait {
            // A disk that returns I/O errors is not hung, but another disk may be.
            match (self.work.is_failing(), self.work.hung_for()) {
                (true, None) => self.alive.beat_at_failing_disks(since.elapsed()),
                (true, Some(hung)) => self.alive.beat_at_disks(hung),
                (false, _) => self.alive.beat_at_disks(since.elapsed()),
            }
            if self
                .logged_at
                .get()
                .is_none_or(|at| at.elapsed() >= LOG_INTERVAL)
            {
                self.logged_at.set(Some(Instant::now()));
                tracing::warn!("cannot pause the guest yet: waiting for disk I/O to complete");
            }
        }
        should_wait
    }
}
