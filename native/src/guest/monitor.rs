//! The two control connections to a QEMU, and what its vCPUs were told last.
//!
//! ```text
//!  guest runs      paused                                                         guest runs
//!  orders:  save ──►  QEMU stops, saves, waits at the gate, lets the guest run      stop; cont
//!  talk:    events, and everything else that is asked
//! ```
//! Orders are packets, of which QEMU reads a whole command at once; it would read a stream byte by byte, for a quarter of a
//! millisecond, while the guest is to be stopped. What is asked for on the other one may have long answers.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::{Value, json};

use crate::guest::patience::Patience;
use crate::guest::state_gate::StateGate;
use crate::limits::QMP_TIMEOUT;
use crate::qmp::{GuestEvent, Qmp, QmpError, Ticket};

const STOP: &str = "stop";
const CONT: &str = "cont";
const STATUS: &str = "query-status";
const SAVE: &str = "xen-save-devices-state";

/// What becomes of a guest whose state has been saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterSave {
    /// If it ran it runs on, as soon as the engine is done with its RAM.
    RunOn,
    /// It stands still until it is told otherwise.
    Stay,
}

/// A QEMU's monitors.
#[derive(Debug)]
pub struct Monitor {
    talk: Qmp,
    orders: Qmp,
    /// Where to save.
    save_arguments: Value,
    running: bool,
    /// The save whose end QEMU has not been asked for.
    saving: Option<Ticket>,
    /// Whether QEMU has said, before the state that is saved, that the vCPUs stand still.
    stop_heard: bool,
    /// How the last state ended that QEMU has called whole.
    whole_ending: Option<StateEnding>,
    /// What a QEMU that lives answers at once, and when it was asked.
    knocked: Option<(Ticket, Instant)>,
    patience: Option<Patience>,
}

/// The last bytes of a device state: the footer of the last device's section, with the number that this has in this QEMU, and the
/// mark of the end (`qemu_save_device_state()`, migration/savevm.c). When a device cannot be saved neither is written.
pub type StateEnding = [u8; 6];

impl Monitor {
    /// For a QEMU whose vCPUs are stopped, and which saves its state to `state_path` (as it sees it). `talk` keeps events.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn new(mut talk: Qmp, orders: Qmp, state_path: &str) -> Result<Self, QmpError> {
        let capabilities = json!({"capabilities": [{"capability": "events", "state": true}]});
        talk.execute("migrate-set-capabilities", &capabilities)?;
        Ok(Self {
            talk,
            orders,
            // A live save of a stopped guest inactivates its block devices, and a second one aborts QEMU. The guest can stop
            // at any time: by a panic, a watchdog timeout or a suspend.
            save_arguments: json!({"filename": state_path, "live": false}),
            running: false,
            saving: None,
            stop_heard: false,
            whole_ending: None,
            knocked: None,
            patience: None,
        })
    }

    /// The same of a guest with disks, which may hold it up when it is to stop.
    #[must_use]
    pub fn with_patience(self, patience: Patience) -> Self {
        Self {
            patience: Some(patience),
            ..self
        }
    }

    fn waits_on(&self, since: Instant) -> bool {
        (self.patience.as_ref()).is_some_and(|patience| patience.lasts(since))
    }

    /// Runs any other command. QEMU cannot answer during a write to the UEFI variables, so this also waits for slow disks.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn execute(&mut self, command: &'static str, arguments: &Value) -> Result<Value, QmpError> {
        let asked_at = Instant::now();
        let ticket = self.talk.fire(command, arguments)?;
        loop {
            match self.talk.wait(ticket, command) {
                Err(QmpError::Silent { .. }) if self.waits_on(asked_at) => {}
                answer => return answer,
            }
        }
    }

    /// Asks whether QEMU lives, and does not wait.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn knock(&mut self) -> Result<(), QmpError> {
        let ticket = self.talk.fire_and_forget(STATUS, &Value::Null)?;
        self.knocked = Some((ticket, Instant::now()));
        Ok(())
    }

    /// Whether it has said so since; it has not been asked: it has.
    ///
    /// # Errors
    /// [`QmpError::Silent`] when it is too late for that, and the others.
    pub fn answers(&mut self) -> Result<bool, QmpError> {
        self.talk.pump()?;
        let Some((ticket, asked_at)) = self.knocked else {
            return Ok(true);
        };
        if self.talk.has_answered(ticket) {
            self.knocked = None;
            return Ok(true);
        }
        if asked_at.elapsed() < QMP_TIMEOUT {
            return Ok(false);
        }
        Err(QmpError::Silent {
            command: STATUS,
            waited: QMP_TIMEOUT,
        })
    }

    /// Stops the vCPUs.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn stop(&mut self) -> Result<(), QmpError> {
        if self.running {
            let asked_at = Instant::now();
            let ticket = self.orders.fire(STOP, &Value::Null)?;
            let mut answer = self.orders.wait(ticket, STOP);
            while matches!(answer, Err(QmpError::Silent { .. })) && self.waits_on(asked_at) {
                answer = self.orders.wait(ticket, STOP);
            }
            answer?;
            self.running = false;
        }
        Ok(())
    }

    /// Has QEMU stop the vCPUs, if they run, and save the state of CPUs and devices into `gate`, which is shut; returns when
    /// QEMU waits there. When the gate is opened vCPUs that ran run on, unless they are to stay as they are then.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn stop_and_save(&mut self, after: AfterSave, gate: &StateGate) -> Result<(), QmpError> {
        if after == AfterSave::Stay {
            self.stop()?;
        }
        self.saving = Some(self.orders.fire_and_forget(SAVE, &self.save_arguments)?);
        self.wait_at(gate)?;
        // QEMU told first what it has met with while it stopped, and that it did.
        self.orders.pump()?;
        self.stop_heard = !self.orders.runs();
        self.talk.pump()
    }

    /// Waits until QEMU has reached the gate.
    fn wait_at(&mut self, gate: &StateGate) -> Result<(), QmpError> {
        let asked_at = Instant::now();
        let mut deadline = asked_at + QMP_TIMEOUT;
        gate.await_writer()?;
        loop {
            let patience = deadline.saturating_duration_since(Instant::now());
            let timeout = Timespec::try_from(patience).map_err(io::Error::other)?;
            let mut ready = [
                PollFd::new(gate, PollFlags::IN),
                PollFd::new(&self.orders, PollFlags::IN),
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
                // A refusal is an error here.
                self.orders.pump()?;
            }
            if patience.is_zero() {
                if self.waits_on(asked_at) {
                    deadline += QMP_TIMEOUT;
                    continue;
                }
                return Err(QmpError::Silent {
                    command: SAVE,
                    waited: QMP_TIMEOUT,
                });
            }
        }
    }

    /// Waits until it is proven that the state is whole, which ended so. The gate has been opened.
    ///
    /// QEMU's answer says it, but it comes only when the guest has had the processor. What QEMU says before, that the vCPUs run again,
    /// proves that it has written the state to its end; and that no device has failed shows at the end of the state.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn finish_save(&mut self, ending: Option<StateEnding>) -> Result<(), QmpError> {
        let Some(ticket) = self.saving.take() else {
            return Ok(());
        };
        if self.stop_heard
            && ending.is_some()
            && ending == self.whole_ending
            && !self.orders.wait_or_run(ticket, SAVE)?
        {
            return Ok(());
        }
        self.orders.wait(ticket, SAVE)?;
        self.whole_ending = ending;
        Ok(())
    }

    /// Whether QEMU has not been asked whether the last state is whole.
    pub fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Whether QEMU is at a save still, whose outcome does not matter any more.
    ///
    /// # Errors
    /// A [`QmpError`], but for a refusal.
    pub fn awaits_save(&mut self) -> Result<bool, QmpError> {
        let Some(ticket) = self.saving else {
            return Ok(false);
        };
        match self.orders.pump() {
            Ok(()) | Err(QmpError::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
        let is_over = self.orders.has_answered(ticket);
        if is_over {
            self.saving = None;
        }
        Ok(!is_over)
    }

    /// Lets the vCPUs run. The answer is taken when it comes; a refusal shows as an error of a later call.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn cont(&mut self) -> Result<(), QmpError> {
        if !self.running {
            self.orders.fire_and_forget(CONT, &Value::Null)?;
            self.running = true;
        }
        Ok(())
    }

    /// Reads what has arrived without waiting.
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn pump(&mut self) -> Result<(), QmpError> {
        self.talk.pump()?;
        self.orders.pump()
    }

    /// The next event that concerns us, of those read so far.
    pub fn next_event(&mut self) -> Option<GuestEvent> {
        self.talk.next_event()
    }

    /// As [`Qmp::wait_event`].
    ///
    /// # Errors
    /// A [`QmpError`].
    pub fn wait_event(
        &mut self,
        name: &'static str,
        timeout: Duration,
        wanted: impl Fn(&GuestEvent) -> bool,
    ) -> Result<GuestEvent, QmpError> {
        self.talk.wait_event(name, timeout, wanted)
    }
}

impl AsFd for Monitor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.talk.as_fd()
    }
}

#[cfg(test)]
mod tests;
