//! Starts the QEMU that emulates the devices of a domain.

use std::ffi::OsString;
use std::os::fd::{AsFd, OwnedFd};
use std::process::Child;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde_json::Value;

use super::keeper::Report;
use crate::console::Input;
use crate::disk::{Disks, Storage};
use crate::guest::Start;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::agent_port::AgentPort;
use crate::guest::qemu::command::{self, Descriptors, Purpose};
use crate::guest::qemu::launch::{PendingConsole, explain, require_preload};
use crate::guest::qemu::machine::identity::{Answers, Identity, hmp};
use crate::guest::qemu::machine::{checks, executable};
use crate::guest::qemu::monitor::Monitor;
use crate::guest::qemu::monitor::drain_timeout::IoDrainTimeout;
use crate::guest::qemu::monitor::incoming::Incoming;
use crate::guest::qemu::monitor::state_gate::StateGate;
use crate::guest::qemu::net_sockets;
use crate::guest::qemu::output::QemuLog;
use crate::guest::qemu::spawn::{Backends, spawn};
use crate::limits::QEMU_START_TIMEOUT;
use crate::spec::{Machine, Spec};
use crate::support::alive::Alive;
use crate::support::interfaces::Interfaces;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// The engine's side of the devices, which outlives each QEMU.
#[derive(Debug)]
pub(super) struct Services {
    pub(super) disks: Disks,
    pub(super) agent: Option<AgentPort>,
    pub(super) alive: Alive,
}

/// A running QEMU. It is killed on drop.
#[derive(Debug)]
pub(super) struct DeviceModel {
    pub(super) child: Child,
    pub(super) pidfd: OwnedFd,
    pub(super) monitor: Monitor,
    pub(super) gate: StateGate,
    pub(super) net: Interfaces<OwnedFd>,
    pub(super) console_input: Arc<Input>,
    pub(super) incoming: Option<Incoming>,
    pub(super) log: QemuLog,
    pub(super) identity: Identity,
}

impl DeviceModel {
    /// Starts QEMU with its devices stopped. It keeps root's privileges, as under xl, because its PV back ends open Xen's devices
    /// whenever the guest connects to them.
    pub(super) fn start(
        spec: &Spec,
        report: &Report,
        how: Start,
        services: &Services,
        on_wait: &mut dyn FnMut(),
    ) -> Result<Self, GuestError> {
        require_preload(spec)?;
        let purpose = match how {
            Start::Cold => Purpose::Boot,
            Start::Incoming => Purpose::Incoming,
        };
        let gate = StateGate::create().map_err(call("pipe2"))?;
        let (console, qemu_input, qemu_output) = PendingConsole::open(&spec.machine)?;
        let (disks, agent) = (&services.disks, services.agent.as_ref());
        let log = &spec.runtime_dir.join("qemu.log");
        let backends = Backends {
            ram: None,
            disks,
            agent,
            log,
        };
        let arguments = |fds: Descriptors<'_>| arguments(spec, report, fds, purpose);
        let spawned = spawn(
            spec,
            arguments,
            purpose,
            backends,
            &[gate.as_fd()],
            |qemu, fds| {
                qemu.env("KEMARI_PRELOAD_ORDERS", fds.run_control.to_string());
                qemu.stdin(qemu_input).stdout(qemu_output);
            },
        )?;
        let pid = spawned.child.pid();
        let console_input = console.serve(spec, pid)?;
        let (monitors, state_path) = (spawned.monitors, gate.path_in_qemu());
        let connected = with_heartbeat(on_wait, move || {
            let mut monitor = monitors.negotiate(&state_path, || QEMU_START_TIMEOUT)?;
            checks::state(&mut monitor)?;
            let identity = identify(&mut monitor, pid)?;
            Ok((monitor, identity))
        });
        let (monitor, mut identity) = match connected {
            Ok(connected) => connected,
            Err(error) => {
                drop(spawned.child);
                return Err(explain(error, spawned.log.last_line()));
            }
        };
        identity.disk_bytes = disks.sizes();
        let net = net_sockets::gather(spawned.nets, agent).map_err(call("epoll_create"))?;
        let id = Pid::from_raw(pid.cast_signed()).expect("a child has a positive ID");
        let pidfd = pidfd_open(id, PidfdFlags::empty())
            .map_err(|error| call("pidfd_open")(error.into()))?;
        let drain_timeout = IoDrainTimeout::new(disks.work(), services.alive.clone());
        Ok(Self {
            child: spawned.child.keep(),
            pidfd,
            monitor: monitor.with_drain_timeout(drain_timeout),
            gate,
            net,
            console_input,
            incoming: (how == Start::Incoming).then_some(spawned.incoming),
            log: spawned.log,
            identity,
        })
    }

    /// Sends SIGKILL without waiting for the exit.
    pub(super) fn kill(&self) {
        let _ = pidfd_send_signal(&self.pidfd, Signal::KILL);
    }
}

impl Drop for DeviceModel {
    fn drop(&mut self) {
        self.kill();
        let _ = self.child.wait();
    }
}

/// Runs `work` in another thread, and calls `on_wait` periodically until it returns.
pub(super) fn with_heartbeat<T: Send>(
    on_wait: &mut dyn FnMut(),
    work: impl FnOnce() -> T + Send,
) -> T {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let worker = scope.spawn(move || {
            let _running = running;
            work()
        });
        while ended.recv_timeout(HEARTBEAT_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            on_wait();
        }
        (worker.join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Queries QEMU's version and devices. Xen provides the CPU.
fn identify(monitor: &mut Monitor, pid: u32) -> Result<Identity, GuestError> {
    let answers = Answers {
        version: monitor.execute("query-version", &Value::Null)?,
        tree: hmp(monitor, "info qtree")?,
        ..Answers::default()
    };
    let build = executable::build_of(pid).map_err(call("reading QEMU's build id"))?;
    Ok(Identity::read(&answers, build))
}

fn arguments(
    spec: &Spec,
    report: &Report,
    fds: Descriptors<'_>,
    purpose: Purpose,
) -> Vec<OsString> {
    let machine = &spec.machine;
    let options = [
        ("-name", format!("guest={}", spec.resource)),
        ("-uuid", machine.uuid.to_string()),
        ("-xen-domid", report.domain.to_string()),
        // Xen emulates the HPET.
        (
            "-machine",
            format!("{},vmport=off,hpet=off", machine.machine_type),
        ),
        ("-accel", "xen".to_owned()),
        ("-smp", machine.vcpus.to_string()),
        ("-m", format!("{}M", machine.memory_mib)),
        ("-boot", format!("order={}", boot_order(machine))),
        ("-chardev", report.monitor.clone()),
        ("-qmp", "chardev:libxl-cmd".to_owned()),
    ];
    let words = (options.into_iter()).flat_map(|(option, value)| [option.into(), value.into()]);
    words
        .chain(command::device_arguments(machine, fds, purpose))
        .collect()
}

/// Under Xen, the firmware reads the order from the CMOS. That distinguishes only the first hard disk from the CD-ROM drive.
fn boot_order(machine: &Machine) -> &'static str {
    let disk = machine
        .disks
        .iter()
        .filter_map(|disk| disk.boot_order)
        .min();
    let drives = machine.cdroms.iter();
    let cdrom = drives.filter_map(|drive| drive.properties.get("bootindex")?.parse::<u16>().ok());
    match (disk, cdrom.min()) {
        (_, None) => "c",
        (None, Some(_)) => "d",
        (Some(disk), Some(cdrom)) if disk < cdrom => "cd",
        (Some(_), Some(_)) => "dc",
    }
}
