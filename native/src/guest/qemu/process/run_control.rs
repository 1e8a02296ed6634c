//! Pauses, resumes and monitors the guest through QMP.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use super::Guest;
use crate::guest::qemu::exit;
use crate::guest::qemu::monitor::run_state;
use crate::guest::{GuestError, GuestEvent, GuestTime, RunControl, RunState};

impl RunControl for Guest {
    fn pause(&mut self) -> Result<(), GuestError> {
        self.disks.drain(true);
        Ok(self.monitor.stop()?)
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        self.clock.start();
        self.console_input.open();
        self.clock.page().hold_vcpus(false);
        self.disks.drain(false);
        Ok(self.monitor.cont()?)
    }

    fn reset(&mut self) -> Result<(), GuestError> {
        self.monitor.execute("system_reset", &Value::Null)?;
        Ok(())
    }

    fn press_power_button(&mut self) -> Result<(), GuestError> {
        self.monitor.execute("system_powerdown", &json!({}))?;
        Ok(())
    }

    fn run_state(&mut self) -> Result<RunState, GuestError> {
        let answer = self.monitor.execute("query-status", &json!({}))?;
        Ok(run_state::classify(&answer))
    }

    fn send_probe(&mut self) -> Result<(), GuestError> {
        Ok(self.monitor.send_probe()?)
    }

    fn probe_answered(&mut self) -> Result<bool, GuestError> {
        Ok(self.monitor.probe_answered()?)
    }

    fn pump_events(&mut self) -> Result<(), GuestError> {
        Ok(self.monitor.pump()?)
    }

    fn next_event(&mut self) -> Option<GuestEvent> {
        (self.resume_delay).next(self.clock.page(), || self.monitor.next_event())
    }

    fn exit_error(&mut self) -> GuestError {
        exit::reap(&mut self.child, &self.output)
    }

    fn time(&self) -> Option<GuestTime> {
        self.clock.time()
    }

    fn set_time_catch_up(&self, max: Duration) {
        self.clock.set_catch_up_max(max);
    }

    fn stopped_at(&self) -> Option<SystemTime> {
        self.clock.stopped_at()
    }
}
