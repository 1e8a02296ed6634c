//! Starts the QEMU that runs a guest: connects the console and the preload library, and drops QEMU's privileges.

use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Child;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::console::{Console, Input};
use crate::guest::Start;
use crate::guest::accel::Accel;
use crate::guest::dirty::choice::Kind;
use crate::guest::dirty::{Handles, Library, Strategy};
use crate::guest::error::{GuestError, call};
use crate::guest::platform::Platform;
use crate::guest::qemu::clock::GuestClock;
use crate::guest::qemu::command::{self, Descriptors, Purpose};
use crate::guest::qemu::monitor::Monitor;
use crate::guest::qemu::monitor::incoming::Incoming;
use crate::guest::qemu::monitor::state_gate::StateGate;
use crate::guest::qemu::output::QemuLog;
use crate::guest::qemu::spawn::{Backends, MonitorSockets, confine, spawn};
use crate::guest::qemu::thread_names;
use crate::guest::qemu::tpm::Tpm;
use crate::limits::{QEMU_START_TIMEOUT, QMP_TIMEOUT};
use crate::spec::{Machine, Spec};
use crate::sys::descriptor;

/// A started QEMU and the engine's ends of its sockets.
pub(super) struct Launched {
    pub(super) child: Child,
    pub(super) log: QemuLog,
    pub(super) monitor: Monitor,
    pub(super) nets: Vec<OwnedFd>,
    pub(super) console_input: Arc<Input>,
    pub(super) incoming: Option<Incoming>,
    pub(super) tpm: Option<Tpm>,
    /// `None` with the compare tracker.
    pub(super) tracker_handles: Option<Handles>,
}

/// Starts QEMU and waits until it answers.
pub(super) fn launch(
    spec: &Spec,
    platform: &Platform,
    how: Start,
    backends: Backends<'_>,
    state: &StateGate,
    clock: &GuestClock,
) -> Result<Launched, GuestError> {
    require_preload(spec)?;
    let machine = &spec.machine;
    let purpose = match how {
        Start::Cold => Purpose::Boot,
        Start::Incoming => Purpose::Incoming,
    };
    let (preload, qemu_preload) = UnixStream::pair().map_err(call("socketpair"))?;
    let (console, qemu_input, qemu_output) = PendingConsole::open(machine)?;
    let dirty_log = (platform.tracker.kind == Kind::KvmLog).then(descriptor::packet_pair);
    let (dirty_log, qemu_dirty_log) = dirty_log.transpose().map_err(call("socketpair"))?.unzip();
    let mut extra = vec![state.as_fd(), qemu_preload.as_fd(), clock.as_fd()];
    extra.extend(qemu_dirty_log.as_ref().map(AsFd::as_fd));
    let accel = platform.accel.accel;
    let arguments =
        |fds: Descriptors<'_>| command::arguments(machine, &spec.resource, accel, fds, purpose);
    let spawned = spawn(spec, arguments, purpose, backends, &extra, |qemu, fds| {
        qemu.args(thread_names::arguments(&machine.qemu));
        for (variable, number) in [
            ("KEMARI_PRELOAD_SOCKET", qemu_preload.as_raw_fd()),
            ("KEMARI_PRELOAD_ORDERS", fds.run_control),
            ("KEMARI_PRELOAD_CLOCK", clock.as_fd().as_raw_fd()),
            ("KEMARI_PRELOAD_STATE", state.as_fd().as_raw_fd()),
        ] {
            qemu.env(variable, number.to_string());
        }
        if machine.video.is_some() {
            let (offset, bytes) = (machine.ram_bytes(), machine.video_bytes());
            qemu.env(
                "KEMARI_PRELOAD_VIDEO",
                format!("{}:{offset}:{bytes}", fds.ram),
            );
        }
        if let Some(socket) = &qemu_dirty_log {
            let descriptors = format!("{}:{}", socket.as_raw_fd(), fds.ram);
            qemu.env("KEMARI_PRELOAD_DIRTY_LOG", descriptors);
        }
        if let Some(zone) = &machine.rtc_timezone {
            qemu.env("TZ", zone);
        }
        // The console uses QEMU's standard input and output.
        qemu.stdin(qemu_input).stdout(qemu_output);
    })?;
    // Close the engine's copies, so that the sockets report QEMU's exit.
    drop((qemu_preload, qemu_dirty_log));
    let console_input = console.serve(spec, spawned.child.pid())?;
    let connected = connect(&preload, dirty_log, spawned.monitors, state, spec, platform);
    match connected.and_then(|connected| confine(spawned.confinement).map(|()| connected)) {
        Ok((tracker_handles, monitor)) => Ok(Launched {
            child: spawned.child.keep(),
            log: spawned.log,
            monitor,
            nets: spawned.nets,
            console_input,
            incoming: (how == Start::Incoming).then_some(spawned.incoming),
            tpm: spawned.tpm,
            tracker_handles,
        }),
        Err(error) => {
            drop(spawned.child);
            Err(explain(error, spawned.log.last_line()))
        }
    }
}

/// The console of a QEMU that has not started yet.
pub(in crate::guest) struct PendingConsole {
    console: Console,
    input: Arc<Input>,
    output: PipeReader,
}

impl PendingConsole {
    /// Opens the log. Also returns QEMU's standard input and output.
    pub(in crate::guest) fn open(
        machine: &Machine,
    ) -> Result<(Self, PipeReader, PipeWriter), GuestError> {
        let console =
            Console::open(&machine.console_log).map_err(call("opening the console log"))?;
        let (input, qemu_input) = Input::create().map_err(call("pipe2"))?;
        let (output, qemu_output) = io::pipe().map_err(call("pipe2"))?;
        let input = Arc::new(input);
        Ok((
            Self {
                console,
                input,
                output,
            },
            qemu_input,
            qemu_output,
        ))
    }

    /// Starts the relay for the QEMU process `pid`.
    pub(in crate::guest) fn serve(self, spec: &Spec, pid: u32) -> Result<Arc<Input>, GuestError> {
        let socket = spec.runtime_dir.join(format!("console-{pid}.sock"));
        (self
            .console
            .serve(&socket, Arc::clone(&self.input), self.output.into()))
        .map_err(call("creating the console socket"))?;
        Ok(self.input)
    }
}

/// Without the library, the dynamic linker would only warn, and QEMU would start anyway.
pub(in crate::guest) fn require_preload(spec: &Spec) -> Result<(), GuestError> {
    if spec.preload.is_file() {
        return Ok(());
    }
    Err(GuestError::Preload {
        library: spec.preload.clone(),
        detail: "no such file".to_owned(),
    })
}

fn connect(
    preload: &UnixStream,
    dirty_log: Option<OwnedFd>,
    monitors: MonitorSockets,
    state: &StateGate,
    spec: &Spec,
    platform: &Platform,
) -> Result<(Option<Handles>, Monitor), GuestError> {
    let deadline = Instant::now() + QEMU_START_TIMEOUT;
    preload
        .set_read_timeout(Some(QEMU_START_TIMEOUT))
        .map_err(call("setting a time-out"))?;
    let kind = platform.tracker.kind;
    let handles = match (descriptor::receive(preload), dirty_log) {
        (Ok(pair), Some(socket)) => {
            let library = Library::connect(socket, QMP_TIMEOUT)
                .map_err(call("mapping guest RAM for KVM's dirty log"))?;
            Some(Handles::KvmLog(pair, library))
        }
        (Ok(pair), None) => Strategy::of(kind, strategy_accel(platform.accel.accel))
            .map(|strategy| Handles::PageTables(pair, strategy)),
        // The library is loaded but userfaultfd(2) failed. The compare tracker does not need it.
        (Err(detail), _) if kind == Kind::Compare && detail.raw_os_error().is_some() => None,
        (Err(detail), _) => {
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
    let monitor = monitors.negotiate(&state.path_in_qemu(), left)?;
    Ok((handles, monitor))
}

/// Adds QEMU's own message, which explains a startup failure better than the engine's socket error.
pub(in crate::guest) fn explain(error: GuestError, message: String) -> GuestError {
    match error {
        GuestError::Preload { .. } if !message.starts_with("qemu") => error,
        GuestError::Preload { .. } | GuestError::Qmp(_) => GuestError::Start {
            output: message,
            source: Box::new(error),
        },
        other => other,
    }
}

/// Benchmarks and tests set `KEMARI_TRACKER_STRATEGY=kvm` to run KVM's strategy under TCG.
fn strategy_accel(accel: Accel) -> Accel {
    let is_forced = std::env::var_os("KEMARI_TRACKER_STRATEGY").is_some_and(|it| it == "kvm");
    if is_forced { Accel::Kvm } else { accel }
}
