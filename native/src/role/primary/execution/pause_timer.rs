//! Measures checkpoint pauses. Uses the hypervisor's timestamps, because the engine reads its events with a delay.

use std::time::{Duration, Instant, SystemTime};

use crate::checkpoint::{Part, Stopwatch};

/// The pause that is being measured.
#[derive(Default)]
pub struct PauseTimer {
    /// Start time and phases of the pause, until the guest resumes.
    pending: Option<(SystemTime, Stopwatch)>,
    /// Timestamp of the last stop event.
    stopped_at: Option<SystemTime>,
}

impl PauseTimer {
    /// Records a stop event at the Unix time `at`.
    pub fn note_stopped(&mut self, at: Duration) {
        self.stopped_at = Some(SystemTime::UNIX_EPOCH + at);
    }

    /// Records the stop and save phases. The stop was requested at `asked_at` (monotonic) and `paused_at` (wall clock).
    pub fn record_stop(
        &mut self,
        stopwatch: &mut Stopwatch,
        (asked_at, paused_at): (Instant, SystemTime),
        saved_at: Instant,
    ) {
        let stop_latency = self
            .stopped_at
            .take()
            .and_then(|at| at.duration_since(paused_at).ok());
        stopwatch.lap(Part::Stop, asked_at + stop_latency.unwrap_or_default());
        stopwatch.lap(Part::Save, saved_at);
    }

    /// Starts a measurement, which the next resume event completes.
    pub fn arm(&mut self, paused_at: SystemTime, stopwatch: Stopwatch) {
        self.pending = Some((paused_at, stopwatch));
    }

    pub fn cancel(&mut self) {
        self.pending = None;
    }

    /// Completes the measurement at the Unix time `resumed_at`. Discards it if the wall clock stepped back.
    pub fn finish(&mut self, resumed_at: Duration) -> Option<(Duration, Stopwatch)> {
        let (paused_at, stopwatch) = self.pending.take()?;
        let pause = (SystemTime::UNIX_EPOCH + resumed_at).duration_since(paused_at);
        Some((pause.ok()?, stopwatch))
    }
}
