//! Makes sure that a save reads every vCPU from KVM.
//!
//! After a save, QEMU keeps a copy of each vCPU's state until that vCPU's thread enters KVM again. Another save repeats the
//! copy. It then lacks the interrupts that have arrived since, although RAM and the devices show them as sent.
//!
//! The preload library counts these copies, and the engine waits until none is left. For a second save of a paused guest, the
//! engine resumes QEMU while the library makes `KVM_RUN` return at once.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use super::Guest;
use crate::guest::error::{GuestError, call};
use crate::limits::QMP_TIMEOUT;

const POLL_INTERVAL: Duration = Duration::from_micros(50);
/// Polls between two queries of the run state. A query competes with the vCPUs for QEMU's global lock.
const POLLS_PER_QUERY: usize = 40;

impl Guest {
    /// Returns when QEMU has no copy of any vCPU. A paused guest executes no instruction, but its devices run briefly.
    ///
    /// A guest that has powered off or failed keeps its copies, because a resume would erase the reason for its stop.
    pub(super) fn drop_cached_vcpus(&mut self) -> Result<(), GuestError> {
        if !self.clock.page().has_cached_vcpus() {
            return Ok(());
        }
        if self.monitor.should_run() {
            return self.wait_for_vcpu_threads();
        }
        if !self.monitor.is_in_state("paused")? {
            return Ok(());
        }
        // Only `RunControl::resume` ends the hold.
        self.clock.page().hold_vcpus(true);
        self.monitor.cont()?;
        let waited = self.wait_for_vcpu_threads();
        self.monitor.stop()?;
        waited
    }

    /// Waits until every vCPU thread has been scheduled, or the guest has stopped by itself.
    fn wait_for_vcpu_threads(&mut self) -> Result<(), GuestError> {
        let mut waited = Duration::ZERO;
        while waited < QMP_TIMEOUT {
            let since = Instant::now();
            for _ in 0..POLLS_PER_QUERY {
                if !self.clock.page().has_cached_vcpus() {
                    return Ok(());
                }
                thread::sleep(POLL_INTERVAL);
            }
            // The query has its own timeout, which allows for a slow disk.
            waited += since.elapsed();
            if !self.monitor.is_in_state("running")? {
                return Ok(());
            }
        }
        let error = io::ErrorKind::TimedOut.into();
        Err(call("waiting for the host to schedule all vCPUs")(error))
    }
}
