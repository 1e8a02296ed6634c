//! Test restore: a temporary QEMU loads the device state to prove that this host can resume the guest. It maps the replica's
//! RAM copy-on-write and never runs its vCPUs.
//!
//! ```text
//!  data thread: start ──────────────► load(state) ─────────────────────────► result, drop (killed)
//!  worker:        └ negotiates QMP ─── sends the state ─── waits for QEMU ─────┘ signals `wake`
//! ```

use std::process::Child;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread;

use crate::guest::accel::Accel;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::agent_port::AgentPort;
use crate::guest::qemu::command::{self, Descriptors, Purpose};
use crate::guest::qemu::machine::executable;
use crate::guest::qemu::monitor::incoming::{Incoming, load_errors};
use crate::guest::qemu::output::QemuLog;
use crate::guest::qemu::qmp::QmpError;
use crate::guest::qemu::spawn::{Backends, MonitorSockets, confine, spawn};
use crate::guest::{TestRestore, stores};
use crate::limits::QEMU_START_TIMEOUT;
use crate::spec::Spec;
use crate::support::report;
use crate::support::wake::Wake;
use crate::sys::memory::MemoryFile;
use crate::sys::process::Confinement;

/// The temporary QEMU of a test restore. It runs asynchronously and signals the caller when the result is ready.
#[derive(Debug)]
pub struct QemuTestRestore {
    child: Option<Child>,
    /// The QEMU process that would run the guest.
    waiting: Option<u32>,
    states: Sender<Vec<u8>>,
    verdicts: Receiver<Result<(), String>>,
}

impl QemuTestRestore {
    /// Starts QEMU on `ram` without waiting for it to initialise.
    ///
    /// # Errors
    /// Fails if the temporary QEMU cannot be spawned.
    pub fn start(
        spec: &Spec,
        accel: Accel,
        ram: &MemoryFile,
        wake: Wake,
    ) -> Result<Self, GuestError> {
        // The stores stay closed. QEMU gets their sizes and a placeholder for the UEFI variables.
        let disks = stores::disks(spec, &[], wake.clone())?;
        let agent = AgentPort::create(&spec.machine).map_err(call("socketpair"))?;
        let backends = Backends {
            ram: Some(ram),
            disks: &disks,
            agent: agent.as_ref(),
            log: &spec.runtime_dir.join("qemu-trial.log"),
        };
        let purpose = Purpose::TestRestore;
        let arguments = |fds: Descriptors<'_>| {
            command::arguments(&spec.machine, &spec.resource, accel, fds, purpose)
        };
        let spawned = spawn(spec, arguments, purpose, backends, &[], |_, _| ())?;
        let (states, state) = channel();
        let (verdict, verdicts) = channel();
        let test_restore = Self {
            child: Some(spawned.child.keep()),
            waiting: None,
            states,
            verdicts,
        };
        let sockets = Sockets {
            monitors: spawned.monitors,
            confinement: spawned.confinement,
            incoming: spawned.incoming,
            output: spawned.log,
        };
        thread::Builder::new()
            .name("trial".to_owned())
            .spawn(move || {
                // No state arrives if the test restore was cancelled.
                if let Some(outcome) = sockets.serve(&state) {
                    let _ = verdict.send(outcome);
                    wake.signal();
                }
            })
            .map_err(call("starting a thread"))?;
        Ok(test_restore)
    }

    /// Makes the test fail unless its QEMU is the same build as process `pid`, which would run the guest.
    #[must_use]
    pub fn on_behalf_of(mut self, pid: u32) -> Self {
        self.waiting = Some(pid);
        self
    }

    fn check_build(&self) -> Result<(), String> {
        let (Some(child), Some(waiting)) = (&self.child, self.waiting) else {
            return Ok(());
        };
        let build_of = |pid| executable::build_of(pid).map_err(|error| error.to_string());
        if build_of(child.id())? == build_of(waiting)? {
            return Ok(());
        }
        Err("the emulator has changed since this instance started: restart the instance".to_owned())
    }
}

impl TestRestore for QemuTestRestore {
    fn load(&mut self, device_state: Vec<u8>) {
        // If the thread has exited, `verdict` reports the result.
        let _ = self.states.send(device_state);
    }

    fn verdict(&mut self) -> Option<Result<(), String>> {
        match self.verdicts.try_recv() {
            Ok(verdict) => Some(verdict.and_then(|()| self.check_build())),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err("the test restore was aborted".to_owned())),
        }
    }
}

impl Drop for QemuTestRestore {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            // Reap in the background, because freeing a large guest's page tables is slow.
            thread::spawn(move || child.wait());
        }
    }
}

/// The engine's ends of the temporary QEMU's sockets.
struct Sockets {
    monitors: MonitorSockets,
    confinement: Confinement,
    incoming: Incoming,
    output: QemuLog,
}

impl Sockets {
    /// Runs the test restore. Returns `None` if it is cancelled before a state arrives.
    fn serve(self, state: &Receiver<Vec<u8>>) -> Option<Result<(), String>> {
        let Self {
            monitors,
            confinement,
            incoming,
            output,
        } = self;
        // This QEMU never saves, so it needs no state path.
        let monitor = monitors
            .negotiate("", || QEMU_START_TIMEOUT)
            .map_err(GuestError::from)
            .and_then(|monitor| confine(confinement).map(|()| monitor));
        let state = state.recv().ok()?;
        let outcome = monitor.and_then(|mut monitor| incoming.load(&mut monitor, &state, &output));
        Some(outcome.map_err(|error| explain(&error, &output)))
    }
}

/// Describes `error`, preferring QEMU's own messages.
fn explain(error: &GuestError, output: &QemuLog) -> String {
    match error {
        GuestError::Load { output } => output.clone(),
        GuestError::Qmp(QmpError::Closed) => load_errors(output),
        other => report::chain(other),
    }
}
