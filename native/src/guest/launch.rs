//! Starts QEMU with its sockets, receives its userfaultfds and drops its privileges.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::console::Console;
use crate::disk::{Disks, Storage};
use crate::guest::accel::Accel;
use crate::guest::agent_port::AgentPort;
use crate::guest::clock::GuestClock;
use crate::guest::command::{self, Descriptors, DiskEnd, Purpose};
use crate::guest::dirty::choice::Kind;
use crate::guest::error::{GuestError, call};
use crate::guest::incoming::Incoming;
use crate::guest::monitor::Monitor;
use crate::guest::output::QemuLog;
use crate::guest::platform::Platform;
use crate::guest::process::Start;
use crate::guest::state_gate::{StateGate, WORKING_DIRECTORY};
use crate::limits::{NET_SOCKET_BYTES, QEMU_START_TIMEOUT};
use crate::qmp::{Events, Qmp};
use crate::spec::Spec;
use crate::sys::descriptor;
use crate::sys::memory::MemoryFile;
use crate::sys::process::{Confinement, Files, spawn_bound};

/// A started QEMU and the engine's ends of its sockets.
pub(super) struct Launched {
    pub(super) child: Child,
    pub(super) log: QemuLog,
    pub(super) monitor: Monitor,
    pub(super) nets: Vec<OwnedFd>,
    pub(super) incoming: Option<Incoming>,
    /// `None` with the compare tracker.
    pub(super) userfaults: Option<[OwnedFd; 2]>,
}

/// Resources that must exist before QEMU starts.
#[derive(Clone, Copy)]
pub(super) struct Parts<'a> {
    pub(super) ram: &'a MemoryFile,
    pub(super) disks: &'a Disks,
    pub(super) agent: Option<&'a AgentPort>,
    pub(super) state: &'a StateGate,
    pub(super) clock: &'a GuestClock,
    /// QEMU's log file.
    pub(super) output: &'a Path,
}

/// Starts QEMU and waits until it answers.
pub(super) fn launch(
    spec: &Spec,
    platform: &Platform,
    how: Start,
    parts: Parts<'_>,
) -> Result<Launched, GuestError> {
    let Parts {
        ram,
        disks,
        agent,
        state,
        clock,
        output,
    } = parts;
    require_preload(spec)?;
    let (nets, qemu_nets) = network(spec).map_err(call("socketpair"))?;
    let qemu_numbers: Vec<i32> = qemu_nets.iter().map(AsRawFd::as_raw_fd).collect();
    let (disk_sockets, qemu_disks) = disk_sockets(spec).map_err(call("socketpair"))?;
    let disk_ends = ends(&qemu_disks, &disks.sizes());
    let (general, qemu_general) = UnixStream::pair().map_err(call("socketpair"))?;
    let (run_control, qemu_run_control) = descriptor::packet_pair().map_err(call("socketpair"))?;
    let (incoming, qemu_incoming) = UnixStream::pair().map_err(call("socketpair"))?;
    let (preload, qemu_preload) = UnixStream::pair().map_err(call("socketpair"))?;
    let fds = Descriptors {
        ram: ram.as_fd().as_raw_fd(),
        nets: &qemu_numbers,
        disks: &disk_ends,
        agent: agent.map(AgentPort::qemu_descriptor),
        general: qemu_general.as_raw_fd(),
        run_control: qemu_run_control.as_raw_fd(),
        incoming: qemu_incoming.as_raw_fd(),
    };
    let purpose = match how {
        Start::Cold => Purpose::Boot,
        Start::Incoming => Purpose::Incoming,
    };
    let (mut qemu, log) = qemu_command(spec, platform.accel.accel, purpose, fds, output)?;
    qemu.env(
        "KEMARI_PRELOAD_SOCKET",
        qemu_preload.as_raw_fd().to_string(),
    );
    qemu.env(
        "KEMARI_PRELOAD_ORDERS",
        qemu_run_control.as_raw_fd().to_string(),
    );
    qemu.env(
        "KEMARI_PRELOAD_CLOCK",
        clock.as_fd().as_raw_fd().to_string(),
    );
    if spec.machine.video.is_some() {
        let (offset, bytes) = (spec.machine.ram_bytes(), spec.machine.video_bytes());
        qemu.env(
            "KEMARI_PRELOAD_VIDEO",
            format!("{}:{offset}:{bytes}", fds.ram),
        );
    }
    let (confinement, qemu_confinement) =
        Confinement::prepare(&mut qemu).map_err(call("socketpair"))?;
    let mut inherit = vec![
        qemu_confinement.as_fd(),
        ram.as_fd(),
        state.as_fd(),
        qemu_general.as_fd(),
        qemu_run_control.as_fd(),
        qemu_incoming.as_fd(),
        qemu_preload.as_fd(),
        clock.as_fd(),
    ];
    inherit.extend(qemu_nets.iter().map(AsFd::as_fd));
    inherit.extend(agent.iter().map(|port| port.qemu_end.as_fd()));
    inherit.extend(qemu_disks.iter().map(AsFd::as_fd));
    // QEMU connects to its disks before it responds on QMP.
    for (number, socket) in disk_sockets.into_iter().enumerate() {
        disks
            .serve(number, socket)
            .map_err(call("starting a thread"))?;
    }
    let child = spawn_with_console(qemu, &inherit, spec)?;
    // Close the engine's copies of QEMU's ends, so that the sockets report QEMU's exit.
    drop((
        qemu_nets,
        qemu_disks,
        qemu_general,
        qemu_run_control,
        qemu_preload,
        qemu_confinement,
    ));
    let incoming = (how == Start::Incoming).then(|| Incoming::new(incoming, fds.incoming));
    let kind = platform.tracker.kind;
    let connected = connect(&preload, (general, run_control), state, spec, kind);
    match connected.and_then(|connected| confine(confinement).map(|()| connected)) {
        Ok((userfaults, monitor)) => Ok(Launched {
            child: child.keep(),
            log,
            monitor,
            nets,
            incoming,
            userfaults,
        }),
        Err(error) => {
            drop(child);
            Err(explain(error, log.last_line()))
        }
    }
}

/// Without the library, the dynamic linker would only warn, and QEMU would start anyway.
fn require_preload(spec: &Spec) -> Result<(), GuestError> {
    if spec.preload.is_file() {
        return Ok(());
    }
    Err(GuestError::Preload {
        library: spec.preload.clone(),
        detail: "no such file".to_owned(),
    })
}

/// Drops QEMU's privileges. Call this after QEMU has answered on QMP, because it has opened all its files by then.
pub(super) fn confine(confinement: Confinement) -> Result<(), GuestError> {
    (confinement.apply(Files::OwnDescriptors)).map_err(call(
        "dropping QEMU's privileges (needs CAP_SETUID, CAP_SETGID and CAP_SYS_CHROOT)",
    ))
}

/// Starts QEMU with the serial console on its standard input and output.
fn spawn_with_console(
    mut qemu: Command,
    inherit: &[std::os::fd::BorrowedFd<'_>],
    spec: &Spec,
) -> Result<ChildGuard, GuestError> {
    let console =
        Console::open(&spec.machine.console_log).map_err(call("opening the console log"))?;
    let (qemu_input, input) = io::pipe().map_err(call("pipe2"))?;
    let (output, qemu_output) = io::pipe().map_err(call("pipe2"))?;
    qemu.stdin(qemu_input).stdout(qemu_output);
    let child = ChildGuard::spawn(qemu, inherit, spec)?;
    let socket = spec
        .runtime_dir
        .join(format!("console-{}.sock", child.pid()));
    (console.serve(&socket, input.into(), output.into()))
        .map_err(call("creating the console socket"))?;
    Ok(child)
}

/// Creates a socket pair per interface. Returns the engine's ends, then QEMU's.
pub(super) fn network(spec: &Spec) -> io::Result<(Vec<OwnedFd>, Vec<OwnedFd>)> {
    let pairs = (spec.machine.interfaces.iter())
        .map(|_| descriptor::datagram_pair(NET_SOCKET_BYTES))
        .collect::<io::Result<Vec<_>>>()?;
    Ok(pairs.into_iter().unzip())
}

/// Creates a socket pair per disk. Returns the engine's ends, then QEMU's.
pub(super) fn disk_sockets(spec: &Spec) -> io::Result<(Vec<UnixStream>, Vec<UnixStream>)> {
    let pairs = (spec.machine.disks.iter())
        .map(|_| UnixStream::pair())
        .collect::<io::Result<Vec<_>>>()?;
    Ok(pairs.into_iter().unzip())
}

/// Pairs QEMU's disk sockets with the disk sizes.
pub(super) fn ends(sockets: &[UnixStream], sizes: &[u64]) -> Vec<DiskEnd> {
    let pairs = sockets.iter().zip(sizes);
    pairs
        .map(|(socket, &bytes)| DiskEnd {
            socket: socket.as_raw_fd(),
            bytes,
        })
        .collect()
}

/// Builds the QEMU command, with standard error logged to the file `output`.
pub(super) fn qemu_command(
    spec: &Spec,
    accel: Accel,
    purpose: Purpose,
    fds: Descriptors<'_>,
    output: &Path,
) -> Result<(Command, QemuLog), GuestError> {
    let (log, stderr) =
        QemuLog::create(output).map_err(call("creating QEMU's log in the runtime directory"))?;
    let arguments = command::arguments(&spec.machine, &spec.resource, accel, fds, purpose);
    let taps: Vec<String> = fds.nets.iter().map(ToString::to_string).collect();
    let mut qemu = Command::new(&spec.machine.qemu);
    qemu.args(arguments)
        .current_dir(WORKING_DIRECTORY)
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("LD_PRELOAD", &spec.preload)
        .env("KEMARI_PRELOAD_TAPS", taps.join(","))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(stderr);
    Ok((qemu, log))
}

fn connect(
    preload: &UnixStream,
    (general, run_control): (UnixStream, OwnedFd),
    state: &StateGate,
    spec: &Spec,
    kind: Kind,
) -> Result<(Option<[OwnedFd; 2]>, Monitor), GuestError> {
    let deadline = Instant::now() + QEMU_START_TIMEOUT;
    preload
        .set_read_timeout(Some(QEMU_START_TIMEOUT))
        .map_err(call("setting a time-out"))?;
    let userfaults = match (kind, descriptor::receive(preload)) {
        (Kind::PageTables | Kind::Userfaultfd, Ok(pair)) => Some(pair),
        (Kind::Compare, Ok(_)) => None,
        // The library is loaded but userfaultfd(2) failed. The compare tracker does not need it.
        (Kind::Compare, Err(detail)) if detail.raw_os_error().is_some() => None,
        (_, Err(detail)) => {
            return Err(GuestError::Preload {
                library: spec.preload.clone(),
                detail: detail.to_string(),
            });
        }
    };
    let left = || {
        let left = deadline.saturating_duration_since(Instant::now());
        left.max(Duration::from_millis(1))
    };
    let general = Qmp::negotiate(general, Events::Keep, left())?;
    let run_control = Qmp::negotiate(run_control, Events::Drop, left())?;
    let monitor = Monitor::new(general, run_control, &state.path_in_qemu())?;
    Ok((userfaults, monitor))
}

/// Adds QEMU's own message, which explains a startup failure better than the engine's socket error.
fn explain(error: GuestError, message: String) -> GuestError {
    match error {
        GuestError::Preload { .. } if !message.starts_with("qemu") => error,
        GuestError::Preload { .. } | GuestError::Qmp(_) => GuestError::Start {
            output: message,
            source: Box::new(error),
        },
        other => other,
    }
}

/// Kills the child on drop, unless `keep` was called.
struct ChildGuard(Option<Child>);

impl ChildGuard {
    fn spawn(
        qemu: Command,
        inherit: &[std::os::fd::BorrowedFd<'_>],
        spec: &Spec,
    ) -> Result<Self, GuestError> {
        let child = spawn_bound(qemu, inherit).map_err(|source| GuestError::Start {
            output: format!("cannot run {}", spec.machine.qemu.display()),
            source: source.into(),
        })?;
        Ok(Self(Some(child)))
    }

    fn pid(&self) -> u32 {
        self.0.as_ref().expect("the guard owns the child").id()
    }

    fn keep(mut self) -> Child {
        self.0.take().expect("the guard owns the child")
    }
}

impl Drop for ChildGuard {
    fn drop(&mut self) {
        if let Some(child) = &mut self.0 {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
