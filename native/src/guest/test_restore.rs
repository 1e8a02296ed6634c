//! Test restore: a temporary QEMU loads the device state to prove that this host can resume the guest. It maps the replica's
//! RAM copy-on-write and never runs its vCPUs.
//!
//! ```text
//!  data thread: start ──────────────► load(state) ─────────────────────────► result, drop (killed)
//!  worker:        └ negotiates QMP ─── sends the state ─── waits for QEMU ─────┘ signals `wake`
//! ```

use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread;

use crate::disk::Storage;
use crate::guest::accel::Accel;
use crate::guest::agent_port::AgentPort;
use crate::guest::command::{Descriptors, Purpose};
use crate::guest::error::{GuestError, call};
use crate::guest::executable;
use crate::guest::incoming::{Incoming, load_errors};
use crate::guest::launch::{confine, disk_sockets, ends, network, qemu_command};
use crate::guest::monitor::Monitor;
use crate::guest::output::QemuLog;
use crate::guest::stores;
use crate::limits::QEMU_START_TIMEOUT;
use crate::qmp::{Events, Qmp, QmpError};
use crate::report;
use crate::spec::Spec;
use crate::sys::memory::MemoryFile;
use crate::sys::process::{Confinement, spawn_bound};
use crate::wake::Wake;

/// A real or simulated test restore.
pub trait TestRestore {
    /// Loads `device_state`, which must match the current RAM. Call this once. RAM must not change until the result is
    /// ready.
    fn load(&mut self, device_state: Vec<u8>);

    /// Returns the result, or `None` while the test is running.
    fn verdict(&mut self) -> Option<Result<(), String>>;
}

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
        // Leave the network disconnected.
        let (_, nets) = network(spec).map_err(call("socketpair"))?;
        let net_numbers: Vec<i32> = nets.iter().map(AsRawFd::as_raw_fd).collect();
        let disks = stores::disks(spec, &[], wake.clone())?;
        let (disk_sockets, qemu_disks) = disk_sockets(spec).map_err(call("socketpair"))?;
        let disk_ends = ends(&qemu_disks, &disks.sizes());
        let agent = AgentPort::create(&spec.machine).map_err(call("socketpair"))?;
        let (general, qemu_general) = UnixStream::pair().map_err(call("socketpair"))?;
        let (run_control, qemu_run_control) = UnixStream::pair().map_err(call("socketpair"))?;
        let (incoming, qemu_incoming) = UnixStream::pair().map_err(call("socketpair"))?;
        let fds = Descriptors {
            ram: ram.as_fd().as_raw_fd(),
            nets: &net_numbers,
            disks: &disk_ends,
            agent: agent.as_ref().map(AgentPort::qemu_descriptor),
            general: qemu_general.as_raw_fd(),
            run_control: qemu_run_control.as_raw_fd(),
            incoming: qemu_incoming.as_raw_fd(),
        };
        let log = spec.runtime_dir.join("qemu-trial.log");
        let (mut qemu, output) = qemu_command(spec, accel, Purpose::TestRestore, fds, &log)?;
        let (confinement, qemu_confinement) =
            Confinement::prepare(&mut qemu).map_err(call("socketpair"))?;
        let mut inherit = vec![
            qemu_confinement.as_fd(),
            ram.as_fd(),
            qemu_general.as_fd(),
            qemu_run_control.as_fd(),
            qemu_incoming.as_fd(),
        ];
        inherit.extend(nets.iter().map(AsFd::as_fd));
        inherit.extend(agent.iter().map(|port| port.qemu_end.as_fd()));
        inherit.extend(qemu_disks.iter().map(AsFd::as_fd));
        for (number, socket) in disk_sockets.into_iter().enumerate() {
            // The stores stay closed. QEMU gets their sizes and a placeholder for the UEFI variables.
            disks
                .serve(number, socket)
                .map_err(call("starting a thread"))?;
        }
        let child = spawn_bound(qemu, &inherit).map_err(|source| GuestError::Start {
            output: format!("cannot run {}", spec.machine.qemu.display()),
            source: source.into(),
        })?;
        let (states, state) = channel();
        let (verdict, verdicts) = channel();
        let test_restore = Self {
            child: Some(child),
            waiting: None,
            states,
            verdicts,
        };
        let sockets = Sockets {
            monitors: [general, run_control],
            confinement,
            incoming: Incoming::new(incoming, fds.incoming),
            output,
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
    monitors: [UnixStream; 2],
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
        let monitor = negotiate(monitors)
            .map_err(GuestError::from)
            .and_then(|monitor| confine(confinement).map(|()| monitor));
        let state = state.recv().ok()?;
        let outcome = monitor.and_then(|mut monitor| incoming.load(&mut monitor, &state, &output));
        Some(outcome.map_err(|error| explain(&error, &output)))
    }
}

fn negotiate([general, run_control]: [UnixStream; 2]) -> Result<Monitor, QmpError> {
    let general = Qmp::negotiate(general, Events::Keep, QEMU_START_TIMEOUT)?;
    let run_control = Qmp::negotiate(run_control, Events::Drop, QEMU_START_TIMEOUT)?;
    // This QEMU never saves, so it needs no state path.
    Monitor::new(general, run_control, "")
}

/// Describes `error`, preferring QEMU's own messages.
fn explain(error: &GuestError, output: &QemuLog) -> String {
    match error {
        GuestError::Load { output } => output.clone(),
        GuestError::Qmp(QmpError::Closed) => load_errors(output),
        other => report::chain(other),
    }
}
