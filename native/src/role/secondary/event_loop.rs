//! The secondary's event loop.

use std::time::Duration;

use super::role_reversal::Tracking;
use super::{Secondary, StepOutcome};
use crate::disk::ServedRole;
use crate::limits::HEARTBEAT;
use crate::role::{Engine, Fatal, Next, Ready, RoleServices, Runtime};

impl<P: Runtime> Secondary<P> {
    /// Runs until promoted or stopped.
    ///
    /// # Errors
    /// [`Fatal`] if QEMU is lost.
    pub fn run(self, engine: &mut Engine<P>) -> Result<Next<P>, Fatal> {
        let mut secondary = Box::new(self);
        let mut services =
            (engine.ports).start_services(&engine.spec, &secondary.guest, ServedRole::Secondary);
        loop {
            let ready = secondary.wait(engine)?;
            services.serve_open_request(&secondary.guest, secondary.replica.is_complete());
            match secondary.step(engine, ready)? {
                StepOutcome::Stay(same) => secondary = same,
                StepOutcome::Leave(next) => return Ok(next),
            }
            let commits = secondary.replica.epoch + secondary.matched_packets();
            services.tune_cpus(&engine.spec, &secondary.guest, commits);
        }
    }

    fn wait(&self, engine: &Engine<P>) -> Result<Ready, Fatal> {
        let link = self.link.as_ref().map(|connection| &connection.link);
        let (follower, follower_timeout) = self.follower_interest();
        let timeout = (self.poll_timeout(engine)).min(follower_timeout.unwrap_or(Duration::MAX));
        (engine.ports).wait_as_secondary(&self.guest, follower, link, &engine.egress, timeout)
    }

    fn poll_timeout(&self, engine: &Engine<P>) -> Duration {
        if matches!(self.tracking, Tracking::Beginning { .. }) {
            return Duration::ZERO;
        }
        let now = engine.now();
        let until_silence = self
            .ingress_buffer
            .time_until_start(now)
            .filter(|_| self.replica.is_complete());
        let until_look = (self.link.as_ref())
            .map(|connection| connection.link.next_check().saturating_duration_since(now));
        [until_silence, until_look]
            .into_iter()
            .flatten()
            .fold(HEARTBEAT, Duration::min)
    }
}
