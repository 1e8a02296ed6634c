//! Saves and loads the guest's device state.
//!
//! A guest can suspend to RAM, because a basic domain must keep S3 in its ACPI tables. QEMU marks every saved state as running,
//! so a replica of a suspended guest would hang. The engine therefore discards such a state.

use std::io;
use std::time::{Duration, Instant};

use super::Guest;
use crate::disk::Disks;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::monitor::vnc;
use crate::guest::qemu::tpm::Tpm;
use crate::guest::qemu::{repair, supplement};
use crate::guest::{AfterSave, CapturedAt, Devices, RunControl};
use crate::limits::QMP_TIMEOUT;

/// Poll interval while an abandoned save finishes.
const SAVE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for an abandoned save. Together with the save timeout, it stays below the monitor's threshold for a hung engine.
const GIVE_UP_TIMEOUT: Duration = Duration::from_secs(4);

impl Devices for Guest {
    type Disks = Disks;

    fn disks(&self) -> &Disks {
        &self.disks
    }

    fn delays_save(&self) -> bool {
        self.tpm.as_ref().is_some_and(Tpm::is_executing)
    }

    /// If the guest has suspended to RAM, this wakes it and saves again.
    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError> {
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
                self.supplement.capture(self.clock.page());
                if let Some(tpm) = &self.tpm {
                    tpm.begin_capture(|since| self.monitor.should_wait(since))?;
                }
                return Ok(());
            }
        }
    }

    fn end_capture(&mut self) -> Result<(), GuestError> {
        self.release_io();
        self.gate.verify_and_open(self.child.id())?;
        if let Some(tracker) = &mut self.tracker {
            tracker.end_pause();
        }
        // If QEMU woke up on this CPU, let it run first. The guest stays paused until it does.
        std::thread::yield_now();
        Ok(())
    }

    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError> {
        let read = self.gate.read(into, QMP_TIMEOUT);
        let length = read.map_err(call("reading the guest's device state"))?;
        self.state_trailer = into[..length].last_chunk().copied();
        let added = self.supplement.write(&mut into[length..]);
        Ok(length + added.map_err(call("reading the guest's device state"))?)
    }

    /// End of file is not enough, because a QEMU crash also closes the pipe.
    fn confirm_state(&mut self) -> Result<(), GuestError> {
        self.monitor.finish_save(self.state_trailer.take())?;
        // QEMU's run state misses an error that coincides with a checkpoint.
        let errors = self.clock.page().internal_errors();
        let has_new_error = std::mem::replace(&mut self.internal_errors, errors) != errors;
        if has_new_error || self.monitor.has_internal_error()? {
            return Err(GuestError::Internal);
        }
        Ok(())
    }

    fn abort_save(&mut self) -> Result<(), GuestError> {
        if let Some(tracker) = &mut self.tracker {
            tracker.end_pause();
        }
        self.gate.open().map_err(call("fcntl(F_SETPIPE_SZ)"))?;
        self.release_io();
        let deadline = Instant::now() + GIVE_UP_TIMEOUT;
        // Wait for the QMP reply. A failed save can leave the pipe open, and a closed pipe does not guarantee a reply.
        while self.monitor.awaits_save()? {
            if Instant::now() >= deadline {
                let error = io::ErrorKind::TimedOut.into();
                return Err(call("waiting for QEMU to finish an abandoned save")(error));
            }
            if let Some(tpm) = &self.tpm
                && Instant::now() + GIVE_UP_TIMEOUT / 2 >= deadline
            {
                tpm.stop_if_executing();
            }
            self.drain_state()?;
            std::thread::sleep(SAVE_POLL_INTERVAL);
        }
        // Leftover data would corrupt the next state.
        self.drain_state()?;
        self.run_state().map(|_| ())
    }

    fn check_helpers(&self) -> Result<(), GuestError> {
        Ok(self.tpm.as_ref().map_or(Ok(()), Tpm::check)?)
    }

    fn load(&mut self, device_state: &[u8], captured: CapturedAt) -> Result<(), GuestError> {
        self.clock.load(captured);
        let incoming = self.incoming.take().ok_or(GuestError::Load {
            output: "QEMU is not waiting for incoming state".to_owned(),
        })?;
        if let Some(nvram) = &self.nvram {
            nvram.restore()?;
        }
        let device_state = supplement::begin_load(self.clock.page(), device_state)?;
        let device_state = repair::apply(&self.identity.version, self.accel, device_state);
        incoming.load(&mut self.monitor, &device_state, &self.output)?;
        supplement::end_load(self.clock.page());
        Ok(self.vcpus.refresh(&mut self.monitor)?)
    }

    fn discard_port_input(&self) {
        self.console_input.close();
        if let Some(port) = &self.agent {
            port.discard_input();
        }
    }

    fn start_vnc(&mut self) {
        if let Some(vnc) = self.vnc {
            vnc::start(&mut self.monitor, vnc, self.vnc_password.as_ref());
        }
    }
}

impl Guest {
    /// Ends the special treatment of disk and TPM writes during a capture.
    fn release_io(&self) {
        self.disks.drain(false);
        if let Some(tpm) = &self.tpm {
            tpm.end_capture();
        }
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
            let read = self.gate.read(&mut discarded, QMP_TIMEOUT);
            match read {
                Ok(_) => self.monitor.finish_save(None)?,
                Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {}
                Err(error) => return Err(call("reading the guest's device state")(error)),
            }
        }
        Ok(())
    }
}
