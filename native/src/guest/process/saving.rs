//! Saves, reads and discards the guest's device state.

use std::io;
use std::time::{Duration, Instant};

use super::Guest;
use crate::guest::error::{GuestError, call};
use crate::guest::monitor::AfterSave;
use crate::limits::QMP_TIMEOUT;

/// Poll interval while an abandoned save finishes.
const SAVE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for an abandoned save. Together with the save timeout, it stays below the monitor's threshold for a hung engine.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(4);

impl Guest {
    /// Stops the vCPUs and saves the device state. The guest stays paused until [`Guest::release`]. If the guest has
    /// suspended to RAM, this wakes it and saves again.
    ///
    /// # Errors
    /// After a [`GuestError`], the guest's state is unknown.
    pub fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError> {
        loop {
            self.discard_state()?;
            self.monitor.wake_up()?;
            self.disks.drain(true);
            self.drop_cached_vcpus()?;
            if let Some(tracker) = &mut self.tracker {
                tracker.begin_pause();
            }
            self.gate.shut().map_err(call("fcntl(F_SETPIPE_SZ)"))?;
            self.monitor.stop_and_save(after, &self.gate)?;
            if !self.monitor.is_suspended() {
                return Ok(());
            }
        }
    }

    /// Ends the RAM capture and lets the guest resume, if requested. Success proves that the captured RAM matches the device
    /// state.
    ///
    /// # Errors
    /// [`GuestError::ResumedEarly`] if the guest may have run during the capture.
    pub fn release(&mut self) -> Result<(), GuestError> {
        self.disks.drain(false);
        self.gate.release(self.child.id())?;
        if let Some(tracker) = &mut self.tracker {
            tracker.end_pause();
        }
        // If QEMU woke up on this CPU, let it run first. The guest stays paused until it does.
        std::thread::yield_now();
        Ok(())
    }

    /// Reads the saved state into `into` and returns its length. Call this once, after [`Guest::release`]. Do not commit the
    /// state before [`Guest::confirm_state`].
    ///
    /// # Errors
    /// After a [`GuestError`], the guest's state is unknown.
    pub fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError> {
        let read = self.gate.read(into, Instant::now() + QMP_TIMEOUT);
        let length = read.map_err(call("reading the guest's device state"))?;
        self.state_trailer = into[..length].last_chunk().copied();
        Ok(length)
    }

    /// Waits for confirmation that the state is complete. End of file is not enough, because a QEMU crash also closes the
    /// pipe.
    ///
    /// # Errors
    /// [`GuestError::Internal`] if the state is that of a failed vCPU. It must not replace the last good checkpoint. After
    /// any other [`GuestError`], the guest's state is unknown.
    pub fn confirm_state(&mut self) -> Result<(), GuestError> {
        self.monitor.finish_save(self.state_trailer.take())?;
        if self.monitor.has_internal_error()? {
            return Err(GuestError::Internal);
        }
        Ok(())
    }

    /// Abandons a save after [`Guest::stop_and_save`] or a later step has failed. If QEMU rejected the save or the state was
    /// too large, the guest returns to its previous run state.
    ///
    /// # Errors
    /// Fails if QEMU no longer responds. The guest is then unusable.
    pub fn abort_save(&mut self) -> Result<(), GuestError> {
        if let Some(tracker) = &mut self.tracker {
            tracker.end_pause();
        }
        self.gate.open().map_err(call("fcntl(F_SETPIPE_SZ)"))?;
        self.disks.drain(false);
        let deadline = Instant::now() + GIVE_UP_TIMEOUT;
        // Wait for the QMP reply. A failed save can leave the pipe open, and a closed pipe does not guarantee a reply.
        while self.monitor.awaits_save()? {
            if Instant::now() >= deadline {
                let error = io::ErrorKind::TimedOut.into();
                return Err(call("waiting for QEMU to finish an abandoned save")(error));
            }
            self.drain_state()?;
            std::thread::sleep(SAVE_POLL_INTERVAL);
        }
        // Leftover data would corrupt the next state.
        self.drain_state()?;
        self.run_state().map(|_| ())
    }

    fn drain_state(&self) -> Result<(), GuestError> {
        let drained = self.gate.empty();
        drained.map_err(call("reading the guest's device state"))
    }

    /// Drains a previous state that was never read.
    fn discard_state(&mut self) -> Result<(), GuestError> {
        while self.monitor.is_saving() {
            let mut discarded = [0; 16 << 10];
            self.gate.open().map_err(call("fcntl(F_SETPIPE_SZ)"))?;
            let read = self.gate.read(&mut discarded, Instant::now() + QMP_TIMEOUT);
            match read {
                Ok(_) => self.monitor.finish_save(None)?,
                Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {}
                Err(error) => return Err(call("reading the guest's device state")(error)),
            }
        }
        Ok(())
    }
}
