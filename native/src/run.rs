//! Engine startup. All prerequisites are checked before the control socket reports readiness.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use uuid::Uuid;

use crate::checkpoint::Statistics;
use crate::control::messages::{Accel as ShownAccel, EngineInfo, Tracker, Transport};
use crate::control::server::{Callbacks, SetLogLevel};
use crate::control::{self, Event, SharedStatus, Status};
use crate::definition::{Registry, descriptor_path};
use crate::guest::accel::{self, Accel};
use crate::guest::dirty::choice::{self, Kind};
use crate::guest::{GuestError, Launch, Platform, Start, marks, qemu, record_closed_disks, xen};
use crate::host::{Host, HostedVm};
use crate::limits::Sizes;
use crate::link::{Dialer, Key, KeyError, ListenError, Listener};
use crate::network;
use crate::release::{AgentServer, Egress, HostDevice};
use crate::respawn::Respawner;
use crate::role::{Engine, Fatal, LinkRevisions, Next, PeerCaller, Secondary};
use crate::spec::{Spec, SpecError, TransportChoice};
use crate::support::alive::Alive;
use crate::support::clock::HostClock;
use crate::support::report;
use crate::support::wake::Wake;
use crate::sys::process::block_sigterm;

/// The reason for an unrequested engine exit.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The specification is invalid.
    #[error(transparent)]
    Spec(#[from] SpecError),
    /// The kernel cannot track dirty pages.
    #[error("{0}")]
    Kernel(String),
    /// KVM is required but unavailable.
    #[error("{0}")]
    Accel(String),
    /// Xen is required but unavailable.
    #[error(transparent)]
    Xen(GuestError),
    /// The sync key is not usable.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The sync port cannot be bound.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The TAP devices cannot be set up.
    #[error("failed to set up the guest network")]
    Network(#[source] io::Error),
    /// The control socket cannot be bound.
    #[error("cannot bind the control socket {path}")]
    Control {
        /// The socket path.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The first QEMU process failed to start.
    #[error(transparent)]
    Start(GuestError),
    /// The guest was lost.
    #[error(transparent)]
    Lost(#[from] Fatal),
    /// A thread or file descriptor cannot be created.
    #[error("failed to initialize the engine")]
    Setup(#[source] io::Error),
}

impl EngineError {
    /// The machine-readable error code.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Spec(_) => "bad-spec",
            Self::Kernel(_) => "kernel-too-old",
            Self::Accel(_) => "no-kvm",
            Self::Xen(_) => "no-xen",
            Self::Key(_) => "bad-key",
            Self::Listen(_) => "port-taken",
            Self::Network(_) => "no-network",
            Self::Control { .. } => "no-control-socket",
            Self::Start(_) => "qemu-start",
            Self::Lost(_) => "guest-lost",
            Self::Setup(_) => "internal",
        }
    }

    /// The process exit code.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Spec(_) => 2,
            Self::Kernel(_)
            | Self::Accel(_)
            | Self::Xen(_)
            | Self::Key(_)
            | Self::Listen(_)
            | Self::Network(_)
            | Self::Control { .. }
            | Self::Start(_) => 3,
            Self::Lost(_) => 4,
            Self::Setup(_) => 70,
        }
    }
}

/// Runs the engine until it exits. Control clients can invoke `set_log_level`. Replicas up to generation `outdated_through`
/// are rejected, and so are those outside `accepted_generations`.
///
/// # Errors
/// An [`EngineError`].
pub fn engine(
    spec_path: &Path,
    outdated_through: u64,
    accepted_generations: std::ops::RangeInclusive<u64>,
    set_log_level: SetLogLevel,
) -> Result<(), EngineError> {
    let spec = Spec::read(spec_path)?;
    if spec.supervisor.is_some() {
        // A host shutdown signals all processes at once. The supervisor sees the pending signal, and needs the engine and
        // its children for a clean stop. No other thread exists yet.
        block_sigterm();
    }
    let run = if spec.xen.is_some() {
        run_with::<xen::Guest>
    } else {
        run_with::<qemu::Guest>
    };
    run(
        spec.clone(),
        spec_path,
        outdated_through,
        accepted_generations,
        set_log_level,
    )?;
    record_closed_disks(&spec);
    Ok(())
}

/// Checks that the host can track dirty pages, and selects the method.
fn choose_tracker(spec: &Spec, accel: Accel) -> Result<choice::Choice, EngineError> {
    if let Some(host) = &spec.xen {
        xen::check_host(host).map_err(EngineError::Xen)?;
        let (kind, reason) = (Kind::LogDirty, None);
        return Ok(choice::Choice { kind, reason });
    }
    let tracker = choice::choose(spec.machine.tracker, accel, spec.machine.ram_bytes())
        .map_err(EngineError::Kernel)?;
    if let Some(reason) = &tracker.reason {
        tracing::warn!(
            "dirty tracking compares all guest RAM at every checkpoint, which is slow and doubles memory use: {reason}"
        );
    }
    Ok(tracker)
}

/// Runs the engine with guests of the type `G`.
fn run_with<G: HostedVm>(
    mut spec: Spec,
    spec_path: &Path,
    outdated_through: u64,
    accepted_generations: std::ops::RangeInclusive<u64>,
    set_log_level: SetLogLevel,
) -> Result<(), EngineError> {
    let accel = accel::choose(spec.machine.accel).map_err(EngineError::Accel)?;
    if let Some(reason) = &accel.reason {
        tracing::warn!("using software emulation (TCG): {reason}");
    }
    let tracker = choose_tracker(&spec, accel.accel)?;
    check_transport(&spec.transport, &spec.resource)?;
    let id = Uuid::new_v4();
    let wake = Wake::new().map_err(EngineError::Setup)?;
    let listener = Listener::start(&spec, wake.clone())?;
    let (ports, _cleanup) =
        network::open(&spec.machine.interfaces, &spec.runtime_dir).map_err(EngineError::Network)?;
    let watch = network::Watch::start(&ports).map_err(EngineError::Setup)?;
    let _preload = pin_preload(&mut spec);
    let definitions = read_definition(spec_path, &mut spec)?;
    let marks = marks(&spec).map_err(EngineError::Start)?;
    let platform = Platform {
        accel,
        tracker,
        marks,
        alive: Alive::default(),
    };
    let launch = Launch {
        spec: &spec,
        platform: platform.clone(),
        wake: wake.clone(),
    };
    let guest = G::launch(launch, Start::Incoming).map_err(EngineError::Start)?;

    let status = first_status(&spec, id, &platform, guest.pid());
    let shared_status = SharedStatus::new(status, platform.alive.clone());
    shared_status.include_network(watch.report());
    let path = spec.control_socket.clone();
    let respawner = Respawner::new(spec.supervisor.clone());
    let observer = respawner.clone();
    let callbacks = Callbacks {
        set_log_level,
        on_connected: Box::new(move |connected| observer.set_connected(connected)),
    };
    let (server, commands, events) =
        control::server::start(&path, shared_status.clone(), wake.clone(), callbacks).map_err(
            |source| EngineError::Control {
                path: path.clone(),
                source,
            },
        )?;
    let dialer = Dialer::start(definitions.clone(), wake.clone()).map_err(EngineError::Setup)?;
    let tuning = spec.tuning;
    let agent_socket = (spec.machine.guest_agent.as_ref()).map(|agent| agent.socket.clone());
    let agent = Rc::new(RefCell::new(AgentServer::new(agent_socket)));
    let bitmap_files = (spec.machine.disks.iter())
        .map(|disk| disk.marks.clone())
        .collect();
    let shared_dir = std::fs::File::open(spec.shared_dir()).ok();
    let mut engine = Engine {
        spec,
        id,
        ports: Host {
            guest_type: PhantomData,
            platform,
            wake,
            agent: agent.clone(),
            definitions,
            fetcher: listener.fetcher(),
            bitmap_files,
            shared_dir,
        },
        clock: HostClock,
        kernel: kernel_release().map_err(EngineError::Setup)?,
        sizes: Sizes::FULL,
        shared_status,
        events,
        commands,
        egress: Egress::new(HostDevice { ports, agent }),
        dialer,
        listener,
        tuning,
        statistics: Statistics::new(),
        promotion: None,
        failed_guest: None,
        outdated_through,
        accepted_generations,
        link_revisions: LinkRevisions::default(),
    };
    tracing::info!(engine_id = %id, resource = engine.spec.resource, node = engine.spec.node, "ready");
    let result = run_roles(&mut engine, guest);
    if let Err(error) = &result {
        engine.events.send(Event::Fatal {
            message: report::chain(error),
            disks_refuse: matches!(error, Fatal::Disk(_)),
        });
    }
    // Delivers the last events and replies.
    drop(server);
    let _ = std::fs::remove_file(&path);
    if result.is_err() {
        respawner.on_fatal_exit();
    }
    Ok(result?)
}

/// Makes every QEMU of this engine load the preload library that is installed now. A package update may replace it with one
/// that does not match this engine. The path is valid while the returned file is open.
fn pin_preload(spec: &mut Spec) -> Option<File> {
    // The start of QEMU reports a missing library.
    let library = File::open(&spec.preload).ok()?;
    spec.preload = descriptor_path(&library);
    Some(library)
}

/// Copies the boot files of `spec`, which was read from `path`, and makes `spec` refer to the copies.
fn read_definition(path: &Path, spec: &mut Spec) -> Result<Arc<Registry>, EngineError> {
    let text = std::fs::read(path).map_err(EngineError::Setup)?;
    let json = serde_json::from_slice(&text).map_err(|error| EngineError::Setup(error.into()))?;
    let registry = Registry::new(json, spec.runtime_dir.clone())
        .map_err(|error| EngineError::Start(error.into()))?;
    spec.machine = registry.active().machine();
    Ok(Arc::new(registry))
}

/// Verifies at startup that the key is readable. Each connection rereads the key, so key rotation needs no restart.
fn check_transport(choice: &TransportChoice, resource: &str) -> Result<(), KeyError> {
    match choice {
        TransportChoice::Tls { key } => {
            let fingerprint = Key::read(key)?.fingerprint().to_owned();
            tracing::info!(fingerprint, "the link to the other host is encrypted");
        }
        TransportChoice::Plain => tracing::warn!(
            "the link to the other host is plain TCP: anyone on its network can read and modify guest memory; to encrypt it, run: pcs resource update {resource} transport=tls"
        ),
    }
    Ok(())
}

fn kernel_release() -> io::Result<String> {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    Ok(release.trim_end().to_owned())
}

/// Runs the role state machine until the engine stops.
fn run_roles<G: HostedVm>(engine: &mut Engine<Host<G>>, guest: G) -> Result<(), Fatal> {
    let mut next = Secondary::new(engine, guest)?.run(engine)?;
    loop {
        next = match next {
            Next::Secondary(caller) => start_secondary(engine, caller)?.run(engine)?,
            Next::Replica(left) => Secondary::from_retained(engine, *left).run(engine)?,
            Next::Primary(primary) => primary.run(engine)?,
            Next::Stopped => return Ok(()),
        }
    }
}

/// Starts an empty secondary, with the primary's definition if one was adopted. If QEMU rejects that definition, the secondary
/// keeps its previous one and tells the primary why.
fn start_secondary<G: HostedVm>(
    engine: &mut Engine<Host<G>>,
    caller: Option<PeerCaller<Host<G>>>,
) -> Result<Secondary<Host<G>>, Fatal> {
    // QEMU takes a while to start, and the guest already runs elsewhere.
    engine.egress.set_active(false);
    // The previous role may have left commands in the queue.
    engine.ports.wake.signal();
    let definitions = engine.ports.definitions.clone();
    if let Some(definition) = definitions.take_proposed() {
        engine.spec.machine = definition.machine();
        match engine.start_guest(Start::Incoming) {
            Ok(guest) => {
                definitions.activate(definition);
                if let Err(error) = definitions.record_media() {
                    tracing::warn!(%error, "a cold boot on this node may use an earlier CD-ROM medium");
                }
                return Secondary::with_guest(engine, guest, caller);
            }
            Err(error) => definitions.reject(definition, report::chain(&error), engine.now()),
        }
    }
    // A drive may have changed since the previous QEMU started.
    engine.spec.machine = definitions.activate_without_missing_media();
    Secondary::start(engine, caller)
}

/// The status reported until the first role publishes its own.
pub fn first_status(spec: &Spec, id: Uuid, platform: &Platform, qemu_pid: u32) -> Status {
    let (accel, tracker) = (&platform.accel, &platform.tracker);
    Status::at_start(EngineInfo {
        engine_id: id,
        resource: spec.resource.clone(),
        // With several candidates, the peer is unknown until the first handshake.
        peer: match &spec.peers[..] {
            [only] => Some(only.node.clone()),
            _ => None,
        },
        transport: match &spec.transport {
            TransportChoice::Tls { .. } => Transport::Tls,
            TransportChoice::Plain => Transport::Plain,
        },
        accel: match accel.accel {
            Accel::Kvm => (ShownAccel::Kvm, accel.reason.clone()),
            Accel::Tcg => (ShownAccel::Tcg, accel.reason.clone()),
            Accel::Xen => (ShownAccel::Xen, None),
        },
        tracker: match tracker.kind {
            Kind::PageTables => (Tracker::PagemapScan, tracker.reason.clone()),
            Kind::Userfaultfd => (Tracker::Userfaultfd, tracker.reason.clone()),
            Kind::KvmLog => (Tracker::KvmLog, tracker.reason.clone()),
            Kind::Compare => (Tracker::Compare, tracker.reason.clone()),
            Kind::LogDirty => (Tracker::LogDirty, None),
        },
        tuning: spec.tuning,
        qemu_pid: Some(qemu_pid),
    })
}
