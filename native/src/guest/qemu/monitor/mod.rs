//! The two QMP connections to QEMU, and the requested vCPU run state.
//!
//! ```text
//!  guest runs           paused                                                         guest runs
//!  run_control:  save ──►  QEMU stops, saves, waits at the gate, lets the guest run      stop; cont
//!  general:      events and all other commands
//! ```
//! `run_control` is a packet socket, from which QEMU reads a whole command at once. Reading a stream byte by byte would
//! delay each checkpoint by 0.25 ms. `general` is a stream, because its replies can be long.

pub(in crate::guest) mod drain_timeout;
pub(super) mod drives;
pub(in crate::guest) mod incoming;
pub(super) mod rollback;
pub(super) mod run_state;
mod snapshot_image;
pub mod state_gate;
pub(in crate::guest) mod vnc;

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::{Value, json};

use crate::guest::AfterSave;
use crate::guest::GuestEvent;
use crate::guest::qemu::monitor::drain_timeout::IoDrainTimeout;
use crate::guest::qemu::monitor::run_state::INTERNAL_ERROR;
use crate::guest::qemu::monitor::state_gate::StateGate;
use crate::guest::qemu::qmp::{Qmp, QmpError, Ticket};
use crate::limits::QMP_TIMEOUT;
use crate::support::deadline::Deadline;
use crate::support::log_budget::LogBudget;

const STOP: &str = "stop";
const CONT: &str = "cont";
const STATUS: &str = "query-status";
const WAKE_UP: &str = "system_wakeup";
const SAVE: &str = "xen-save-devices-state";

/// A QEMU's monitors.
#[derive(Debug)]
pub struct Monitor {
    general: Qmp,
    run_control: Qmp,
    /// Arguments of the save command.
    save_arguments: Value,
    running: bool,
    /// The save whose completion is not yet confirmed.
    saving: Option<Ticket>,
    /// Whether QEMU reported the vCPUs as stopped before it wrote the current state.
    stop_seen: bool,
    /// The trailer of the last state that QEMU confirmed as complete.
    confirmed_trailer: Option<StateTrailer>,
    /// The pending liveness probe and the time at which it was sent.
    pending_probe: Option<(Ticket, Deadline)>,
    drain_timeout: Option<IoDrainTimeout>,
}

/// The trailer of a device state: the last section's footer with its per-process id, then the EOF marker
/// (`qemu_save_device_state()`, migration/savevm.c). QEMU writes neither if a device fails to save.
pub type StateTrailer = [u8; 6];

/// QEMU plans to replace its migration capabilities with parameters of the same names.
fn enable_migration_events(qmp: &mut Qmp) -> Result<(), QmpError> {
    let capabilities = json!({"capabilities": [{"capability": "events", "state": true}]});
    match qmp.execute("migrate-set-capabilities", &capabilities) {
        Err(QmpError::Refused { description, .. }) => {
            tracing::info!(
                description,
                "QEMU refused migrate-set-capabilities; using migrate-set-parameters"
            );
            qmp.execute("migrate-set-parameters", &json!({"events": true}))
                .map(drop)
        }
        result => result.map(drop),
    }
}

impl Monitor {
    /// Sets up the monitors of a paused QEMU. QEMU opens `state_path` to save its state. `general` must keep events.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn new(mut general: Qmp, run_control: Qmp, state_path: &str) -> Result<Self, QmpError> {
        enable_migration_events(&mut general)?;
        Ok(Self {
            general,
            run_control,
            // A live save of a stopped guest inactivates its block devices, and a second one aborts QEMU. The guest can stop
            // at any time: by a panic, a watchdog timeout or a suspend.
            save_arguments: json!({"filename": state_path, "live": false}),
            running: false,
            saving: None,
            stop_seen: false,
            confirmed_trailer: None,
            pending_probe: None,
            drain_timeout: None,
        })
    }

    /// Extends QMP timeouts while disk I/O is in flight, because that I/O can delay a stop.
    #[must_use]
    pub fn with_drain_timeout(self, drain_timeout: IoDrainTimeout) -> Self {
        Self {
            drain_timeout: Some(drain_timeout),
            ..self
        }
    }

    /// Whether slow disks justify a further wait for an operation that began at `since`.
    pub fn should_wait(&self, since: Instant) -> bool {
        (self.drain_timeout.as_ref()).is_some_and(|drain_timeout| drain_timeout.should_wait(since))
    }

    /// Runs any other command. QEMU cannot answer during a write to the UEFI variables, so this also waits for slow disks.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn execute(&mut self, command: &'static str, arguments: &Value) -> Result<Value, QmpError> {
        let sent_at = Instant::now();
        let ticket = self.general.send(command, arguments)?;
        loop {
            match self.general.wait(ticket, command) {
                Err(QmpError::Timeout { .. }) if self.should_wait(sent_at) => {}
                Ok(answer) => return self.wake_up().map(|_| answer),
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a liveness probe without waiting for the reply.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn send_probe(&mut self) -> Result<(), QmpError> {
        let ticket = self.general.send_unawaited(STATUS, &Value::Null)?;
        self.pending_probe = Some((ticket, Deadline::after(QMP_TIMEOUT)));
        Ok(())
    }

    /// Returns true if QEMU has replied to the probe or no probe is pending.
    ///
    /// # Errors
    /// [`QmpError::Timeout`] if the probe has timed out, or another [`QmpError`].
    pub fn probe_answered(&mut self) -> Result<bool, QmpError> {
        self.general.pump()?;
        let Some((ticket, deadline)) = &mut self.pending_probe else {
            return Ok(true);
        };
        if self.general.has_reply(*ticket) {
            self.pending_probe = None;
            return Ok(true);
        }
        if !deadline.is_over() {
            return Ok(false);
        }
        Err(QmpError::Timeout {
            command: STATUS,
            waited: QMP_TIMEOUT,
        })
    }

    /// Stops the vCPUs.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn stop(&mut self) -> Result<(), QmpError> {
        while self.running {
            self.control(STOP)?;
            self.general.pump()?;
            self.running = self.wake_up()?;
        }
        Ok(())
    }

    /// Runs a command after all earlier stops and resumes, and waits for slow disks.
    fn control(&mut self, command: &'static str) -> Result<Value, QmpError> {
        let sent_at = Instant::now();
        let ticket = self.run_control.send(command, &Value::Null)?;
        loop {
            match self.run_control.wait(ticket, command) {
                Err(QmpError::Timeout { .. }) if self.should_wait(sent_at) => {}
                answer => return answer,
            }
        }
    }

    /// Whether the engine has let the guest run. The guest may have stopped by itself since.
    pub fn should_run(&self) -> bool {
        self.running
    }

    /// Whether QEMU is in the run state `state` (`RunState` in qapi/run-state.json).
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn is_in_state(&mut self, state: &str) -> Result<bool, QmpError> {
        Ok(self.control(STATUS)?["status"] == state)
    }

    /// Whether the guest should run but has suspended to RAM. Its saved state would be marked as running, and would hang
    /// after a failover.
    pub fn is_suspended(&self) -> bool {
        self.running && self.general.is_suspended()
    }

    /// Wakes a suspended guest, unless QEMU is busy with a save. Returns whether it did.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn wake_up(&mut self) -> Result<bool, QmpError> {
        static SUSPENDS: LogBudget = LogBudget::new();
        if !self.is_suspended() || self.is_saving() {
            return Ok(false);
        }
        SUSPENDS.log(Instant::now(), |suppressed| {
            tracing::warn!(
                suppressed,
                "the guest suspended to RAM, which is not supported; waking it"
            );
        });
        // Since QEMU 9.0, a stop or a save leaves the suspended state, and only `cont` returns to it.
        self.run_control.execute(CONT, &Value::Null)?;
        match self.run_control.execute(WAKE_UP, &Value::Null) {
            // QEMU refuses if a device has just woken the guest.
            Ok(_) | Err(QmpError::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
        self.general.wait_for_wake_up(WAKE_UP)?;
        Ok(true)
    }

    /// Whether KVM has stopped the guest with an internal error. QEMU reports that like any other stop, so this queries
    /// the run state of a stopped guest.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn has_internal_error(&mut self) -> Result<bool, QmpError> {
        if self.run_control.is_running() {
            return Ok(false);
        }
        self.is_in_state(INTERNAL_ERROR)
    }

    /// Makes QEMU stop the vCPUs and write the device state to the shut `gate`. Returns when QEMU blocks there. With
    /// [`AfterSave::Resume`], a running guest resumes when the gate opens.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn stop_and_save(&mut self, after: AfterSave, gate: &StateGate) -> Result<(), QmpError> {
        if after == AfterSave::StayPaused {
            self.stop()?;
        }
        self.saving = Some(
            self.run_control
                .send_unawaited(SAVE, &self.save_arguments)?,
        );
        self.wait_at(gate)?;
        // QEMU sent STOP, and any events raised while stopping, before it reached the gate.
        self.run_control.pump()?;
        self.stop_seen = !self.run_control.is_running();
        self.general.pump()
    }

    /// Waits until QEMU has reached the gate.
    fn wait_at(&mut self, gate: &StateGate) -> Result<(), QmpError> {
        let sent_at = Instant::now();
        let mut deadline = Deadline::after(QMP_TIMEOUT);
        gate.await_writer()?;
        loop {
            let remaining = deadline.next_step();
            let timeout = Timespec::try_from(remaining).map_err(io::Error::other)?;
            let mut ready = [
                PollFd::new(gate, PollFlags::IN),
                PollFd::new(&self.run_control, PollFlags::IN),
            ];
            match poll(&mut ready, Some(&timeout)) {
                Ok(_) | Err(rustix::io::Errno::INTR) => {}
                Err(error) => return Err(QmpError::Io(error.into())),
            }
            let [at_gate, answered] = ready.map(|descriptor| descriptor.revents());
            if gate.is_reached(at_gate) {
                return Ok(());
            }
            if !answered.is_empty() {
                // Fails if QEMU rejected the save.
                self.run_control.pump()?;
            }
            if remaining.is_zero() {
                if self.should_wait(sent_at) {
                    deadline = Deadline::after(QMP_TIMEOUT);
                    continue;
                }
                return Err(QmpError::Timeout {
                    command: SAVE,
                    waited: QMP_TIMEOUT,
                });
            }
        }
    }

    /// Waits for confirmation that the state with the trailer `trailer` is complete. The gate must be open.
    ///
    /// QEMU's reply confirms it, but arrives only after the vCPUs have been scheduled. The earlier RESUME event proves that
    /// QEMU has finished writing. A known-good trailer then proves that no device failed.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn finish_save(&mut self, trailer: Option<StateTrailer>) -> Result<(), QmpError> {
        let Some(ticket) = self.saving.take() else {
            return Ok(());
        };
        if self.stop_seen
            && trailer.is_some()
            && trailer == self.confirmed_trailer
            && !self.run_control.wait_for_reply_or_resume(ticket, SAVE)?
        {
            return Ok(());
        }
        self.run_control.wait(ticket, SAVE)?;
        self.confirmed_trailer = trailer;
        Ok(())
    }

    /// Whether the last save is still unconfirmed.
    pub fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Whether QEMU is still executing an abandoned save.
    ///
    /// # Errors
    /// Any [`QmpError`] except [`QmpError::Refused`].
    pub fn awaits_save(&mut self) -> Result<bool, QmpError> {
        let Some(ticket) = self.saving else {
            return Ok(false);
        };
        match self.run_control.pump() {
            Ok(()) | Err(QmpError::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
        let is_over = self.run_control.has_reply(ticket);
        if is_over {
            self.saving = None;
        }
        Ok(!is_over)
    }

    /// Resumes the vCPUs without waiting for the reply. If QEMU rejects the command, a later call fails.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn cont(&mut self) -> Result<(), QmpError> {
        if !self.running {
            self.run_control.send_unawaited(CONT, &Value::Null)?;
            self.running = true;
        }
        Ok(())
    }

    /// Like [`Monitor::cont`], but waits until QEMU has started all devices.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn cont_and_wait(&mut self) -> Result<(), QmpError> {
        if !self.running {
            self.control(CONT)?;
            self.running = true;
        }
        Ok(())
    }

    /// Reads pending messages. Blocks only to wake a suspended guest.
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn pump(&mut self) -> Result<(), QmpError> {
        self.general.pump()?;
        self.run_control.pump()?;
        self.wake_up().map(drop)
    }

    /// Returns the next queued event.
    pub fn next_event(&mut self) -> Option<GuestEvent> {
        self.general.next_event()
    }

    /// See [`Qmp::wait_event`].
    ///
    /// # Errors
    /// Fails if QEMU rejects a command, times out or disconnects.
    pub fn wait_event(
        &mut self,
        name: &'static str,
        timeout: Duration,
        wanted: impl Fn(&GuestEvent) -> bool,
    ) -> Result<GuestEvent, QmpError> {
        self.general.wait_event(name, timeout, wanted)
    }
}

impl AsFd for Monitor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.general.as_fd()
    }
}

#[cfg(test)]
mod tests;
