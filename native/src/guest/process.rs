//! The lifecycle and resources of one QEMU process.

mod network;
mod saving;
mod tracking;
mod vcpu_cache;

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::Child;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{PidfdFlags, Signal};
use serde_json::json;

use crate::disk::{Disks, OtherHolders, Storage};
use crate::guest::accel::Accel;
use crate::guest::agent_port::AgentPort;
use crate::guest::allocation::{self, Use};
use crate::guest::checks;
use crate::guest::clock::{CapturedAt, GuestClock};
use crate::guest::cpu::Cpu;
use crate::guest::dirty::choice::Kind;
use crate::guest::dirty::{Compare, Strategy, Tracker};
use crate::guest::drain_timeout::IoDrainTimeout;
use crate::guest::error::{GuestError, call};
use crate::guest::fingerprint;
use crate::guest::identity::Identity;
use crate::guest::incoming::Incoming;
use crate::guest::launch;
use crate::guest::monitor::{Monitor, StateTrailer};
use crate::guest::nvram::NvramMemory;
use crate::guest::output::QemuLog;
use crate::guest::platform::Platform;
use crate::guest::replica_lock;
use crate::guest::run_state::RunState;
use crate::guest::standby::StandbyQemu;
use crate::guest::state_gate::StateGate;
use crate::guest::stores;
use crate::guest::test_restore::QemuTestRestore;
use crate::guest::vnc;
use crate::interfaces::Interfaces;
use crate::limits::PAGE_BYTES;
use crate::report;
use crate::spec::{Spec, Vnc};
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::sys::memory_lock::MemoryLock;
use crate::wake::Wake;
use crate::wire::Fingerprint;

/// Log files in the runtime directory. The active QEMU and a standby QEMU each use one.
const LOGS: [&str; 2] = ["qemu.log", "qemu-next.log"];

/// The start mode of a QEMU process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// Boots the machine (once [`Guest::resume`] is called).
    Cold,
    /// Waits for a replica's device state.
    Incoming,
}

/// A running QEMU.
#[derive(Debug)]
pub struct Guest {
    child: Child,
    pidfd: OwnedFd,
    /// QEMU's control connections.
    pub monitor: Monitor,
    net: Interfaces<OwnedFd>,
    agent: Option<AgentPort>,
    /// The guest's disks.
    pub disks: Disks,
    nvram: Option<NvramMemory>,
    ram_file: MemoryFile,
    _ram_lock: Option<MemoryLock>,
    /// Guest RAM, shared with QEMU.
    pub ram: SharedMapping,
    /// Where the device state is saved.
    gate: StateGate,
    /// The trailer of the last device state read.
    state_trailer: Option<StateTrailer>,
    /// The guest's clocks.
    pub clock: GuestClock,
    /// The guest's CPU.
    pub cpu: Cpu,
    /// QEMU's userfaultfds, until the tracker takes them.
    userfaults: Option<([OwnedFd; 2], Strategy)>,
    tracker: Option<Tracker>,
    incoming: Option<Incoming>,
    accel: Accel,
    vnc: Option<Vnc>,
    identity: Identity,
    output: QemuLog,
}

impl Guest {
    /// Starts QEMU with the vCPUs stopped and receives its userfaultfds. Disk events signal `wake`.
    ///
    /// # Errors
    /// Returns a [`GuestError`] and leaves no QEMU running.
    pub fn start(
        spec: &Spec,
        platform: &Platform,
        how: Start,
        wake: Wake,
    ) -> Result<Self, GuestError> {
        let machine = &spec.machine;
        // Video memory follows RAM in the same file and is replicated with it.
        let bytes = machine.ram_bytes() + machine.video_bytes();
        let purpose = match how {
            Start::Cold => Use::ColdStart,
            Start::Incoming => Use::Replica,
        };
        // Allocate now, so that a promotion cannot fail for lack of memory.
        let ram_file = allocation::allocate("kemari-ram", bytes, purpose, &spec.runtime_dir)?;
        Self::start_on(ram_file, LOGS[0], spec, platform, purpose, wake)
    }

    /// Like [`Guest::start`], but uses existing memory. QEMU logs to the file `log` in the runtime directory.
    fn start_on(
        ram_file: MemoryFile,
        log: &str,
        spec: &Spec,
        platform: &Platform,
        purpose: Use,
        wake: Wake,
    ) -> Result<Self, GuestError> {
        let how = match purpose {
            Use::ColdStart => Start::Cold,
            Use::Replica | Use::Standby => Start::Incoming,
        };
        let (accel, kind) = (platform.accel.accel, platform.tracker.kind);
        let machine = &spec.machine;
        let ram = SharedMapping::new(&ram_file).map_err(call("mapping guest RAM"))?;
        let tracker = match kind {
            Kind::PageTables | Kind::Userfaultfd => None,
            // Reserve the reference copy before the guest runs, too.
            Kind::Compare => {
                let copy = allocation::allocate(
                    "kemari-copy",
                    ram_file.bytes(),
                    purpose,
                    &spec.runtime_dir,
                )
                .map_err(GuestError::Copy)?;
                let compare = Compare::with_copy(&ram_file, &copy);
                Some(Tracker::Compare(
                    compare.map_err(call("mapping guest RAM"))?,
                ))
            }
        };
        let disks = stores::disks(spec, &platform.marks, wake)?;
        if how == Start::Cold {
            // A secondary must not open the disks yet, because the primary may be writing to them.
            disks.open(OtherHolders::Live)?;
        }
        let agent = AgentPort::create(&spec.machine).map_err(call("socketpair"))?;
        let gate = StateGate::create().map_err(call("pipe2"))?;
        let clock = GuestClock::create(spec.time_catch_up_max()).map_err(call("memfd_create"))?;
        let started = Instant::now();
        let output = spec.runtime_dir.join(log);
        let parts = launch::Parts {
            ram: &ram_file,
            disks: &disks,
            agent: agent.as_ref(),
            state: &gate,
            clock: &clock,
            output: &output,
        };
        let launched = launch::launch(spec, platform, how, parts)?;
        let pid = launched.child.id();
        let pidfd = rustix::process::pidfd_open(
            rustix::process::Pid::from_child(&launched.child),
            PidfdFlags::empty(),
        )
        .map_err(|e| GuestError::Call {
            step: "pidfd_open",
            source: e.into(),
        })?;
        let drain_timeout = IoDrainTimeout::new(disks.work(), platform.alive.clone());
        let mut guest = Self {
            child: launched.child,
            pidfd,
            monitor: launched.monitor.with_drain_timeout(drain_timeout),
            net: network::gather(launched.nets, agent.as_ref()).map_err(call("epoll_create"))?,
            agent,
            disks,
            nvram: None,
            _ram_lock: match how {
                Start::Cold => None,
                Start::Incoming => replica_lock::lock(&ram_file),
            },
            ram_file,
            ram,
            gate,
            state_trailer: None,
            clock,
            cpu: Cpu::default(),
            userfaults: launched.userfaults.zip(Strategy::of(kind, accel)),
            tracker,
            incoming: launched.incoming,
            accel,
            vnc: machine.vnc,
            identity: Identity::default(),
            output: launched.log,
        };
        guest.identity = Identity::ask(&mut guest.monitor, pid, machine, platform.accel.accel)?;
        guest.identity.disk_bytes = guest.disks.sizes();
        guest.cpu = Cpu::query(&mut guest.monitor, accel)?;
        let required = &machine.required_cpu_features;
        guest.cpu.require(&mut guest.monitor, required, accel)?;
        checks::state(&mut guest.monitor)?;
        checks::memory(&mut guest.monitor, machine, &guest.ram_file, pid)?;
        if let Some(served) = guest.disks.flash_contents() {
            let memory = NvramMemory::locate(&mut guest.monitor, pid, &machine.firmware, &served)?;
            guest.nvram = Some(memory);
        }
        tracing::info!(pid, accel = accel.name(), version = guest.identity.version, build = guest.identity.build, start = ?how, elapsed = ?started.elapsed(), "QEMU is up");
        Ok(guest)
    }

    /// Returns the machine fingerprint, which must match the peer's.
    ///
    /// # Errors
    /// If a boot file cannot be read.
    pub fn fingerprint(&self, spec: &Spec) -> Result<Fingerprint, GuestError> {
        fingerprint::of(&spec.machine, &spec.resource, self.accel, &self.identity)
            .map_err(call("reading the guest's boot files"))
    }

    /// QEMU's pid.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Becomes readable when QEMU ends.
    pub fn pidfd(&self) -> BorrowedFd<'_> {
        self.pidfd.as_fd()
    }

    /// Pages of guest RAM.
    pub fn pages(&self) -> usize {
        self.ram_file.bytes() / PAGE_BYTES
    }

    /// Stops the vCPUs.
    ///
    /// # Errors
    /// A [`GuestError`].
    pub fn pause(&mut self) -> Result<(), GuestError> {
        self.disks.drain(true);
        Ok(self.monitor.stop()?)
    }

    /// Resumes the vCPUs.
    ///
    /// # Errors
    /// A [`GuestError`].
    pub fn resume(&mut self) -> Result<(), GuestError> {
        self.clock.start();
        self.clock.page().hold_vcpus(false);
        self.disks.drain(false);
        Ok(self.monitor.cont()?)
    }

    /// Loads a device state into a QEMU started with [`Start::Incoming`], whose RAM holds the replica. On resume, the
    /// guest's clocks advance by the time since the capture. Take over the disks first, because they hold the UEFI
    /// variables.
    ///
    /// # Errors
    /// A [`GuestError`]; the guest is unusable then.
    pub fn load(&mut self, device_state: &[u8], captured: CapturedAt) -> Result<(), GuestError> {
        self.clock.load(captured);
        let incoming = self.incoming.take().ok_or(GuestError::Load {
            output: "QEMU is not waiting for incoming state".to_owned(),
        })?;
        if let Some((memory, contents)) = self.nvram.as_ref().zip(self.disks.flash_contents()) {
            memory.write(&contents)?;
        }
        incoming.load(&mut self.monitor, device_state, &self.output)?;
        Ok(self.cpu.refresh(&mut self.monitor)?)
    }

    /// Starts a temporary QEMU for a test restore of this replica. Signals `wake` when the result is ready.
    ///
    /// # Errors
    /// Fails if the temporary QEMU cannot be spawned.
    pub fn start_test_restore(
        &self,
        spec: &Spec,
        wake: Wake,
    ) -> Result<QemuTestRestore, GuestError> {
        QemuTestRestore::start(spec, self.accel, &self.ram_file, wake)
    }

    /// Starts a standby QEMU on the same RAM for a role reversal, in a background thread. Its fingerprint must equal
    /// `wanted`. The thread also calls `allocate` for the secondary's buffers, and then signals `wake`.
    ///
    /// # Errors
    /// Fails if the RAM descriptor cannot be duplicated or the thread cannot start.
    pub fn start_standby<T: Send + 'static>(
        &self,
        spec: &Spec,
        platform: &Platform,
        wanted: &Fingerprint,
        allocate: impl FnOnce() -> io::Result<T> + Send + 'static,
        wake: Wake,
    ) -> Result<StandbyQemu<T>, GuestError> {
        let ram_file = self.ram_file.share().map_err(call("dup"))?;
        let is_first = self.output.path().ends_with(LOGS[0]);
        let (spec, platform, wanted) = (spec.clone(), platform.clone(), wanted.clone());
        StandbyQemu::start(wake.clone(), move || {
            let log = LOGS[usize::from(is_first)];
            let guest = Self::start_on(ram_file, log, &spec, &platform, Use::Standby, wake)?;
            if guest.fingerprint(&spec)? != wanted {
                return Err(GuestError::Replaced);
            }
            let buffers = allocate().map_err(call("allocating the replica's buffers"))?;
            Ok((guest, buffers))
        })
    }

    /// Makes QEMU announce the guest's address to the network's switches.
    ///
    /// # Errors
    /// A [`GuestError`].
    pub fn announce(&mut self) -> Result<(), GuestError> {
        self.monitor.execute(
            "announce-self",
            &json!({"initial": 20, "max": 550, "rounds": 5, "step": 100}),
        )?;
        Ok(())
    }

    /// Starts the VNC listener, if configured. A failure is only logged, because the guest can run without it.
    pub fn start_vnc(&mut self) {
        let Some(vnc) = self.vnc else { return };
        match vnc::listen(&mut self.monitor, vnc) {
            Ok(place) => tracing::info!(%place, "VNC server is listening"),
            Err(error) => {
                let error = report::chain(&error);
                tracing::warn!(address = %vnc.address, port = vnc.port, error, "failed to start the VNC server; check whether the port is in use");
            }
        }
    }

    /// Presses the ACPI power button. The guest may ignore it.
    ///
    /// # Errors
    /// A [`GuestError`].
    pub fn press_power_button(&mut self) -> Result<(), GuestError> {
        self.monitor.execute("system_powerdown", &json!({}))?;
        Ok(())
    }

    /// Queries the guest's run state.
    ///
    /// # Errors
    /// A [`GuestError`].
    pub fn run_state(&mut self) -> Result<RunState, GuestError> {
        let answer = self.monitor.execute("query-status", &json!({}))?;
        Ok(RunState::from_answer(&answer))
    }

    /// Sends QEMU a liveness probe without waiting for the reply.
    ///
    /// # Errors
    /// A [`GuestError`].
    pub fn send_probe(&mut self) -> Result<(), GuestError> {
        Ok(self.monitor.send_probe()?)
    }

    /// Whether QEMU has replied to the liveness probe.
    ///
    /// # Errors
    /// Fails if the probe has timed out or QMP has failed.
    pub fn probe_answered(&mut self) -> Result<bool, GuestError> {
        Ok(self.monitor.probe_answered()?)
    }

    /// Waits up to `timeout` for QEMU to exit and returns whether it did.
    pub fn exits_within(&self, timeout: Duration) -> bool {
        let Ok(timeout) = Timespec::try_from(timeout) else {
            return false;
        };
        let mut polled = [PollFd::new(&self.pidfd, PollFlags::IN)];
        poll(&mut polled, Some(&timeout)).is_ok_and(|ready| ready > 0)
    }

    /// Sends SIGKILL to QEMU without waiting for its exit.
    pub fn end(&self) {
        // Use the pidfd, because the pid may have been reused.
        let _ = rustix::process::pidfd_send_signal(&self.pidfd, Signal::KILL);
    }

    /// Reaps QEMU and returns its exit status as an error. Call this once the pidfd is readable.
    pub fn exit_error(&mut self) -> GuestError {
        let pid = self.child.id();
        let how = match self.child.wait() {
            Ok(status) => match (status.signal(), status.code()) {
                (Some(signal), _) => format!("was killed by signal {signal}"),
                (None, code) => format!(
                    "exited with code {}: {}",
                    code.unwrap_or(-1),
                    self.output.last_line()
                ),
            },
            Err(error) => format!("could not be reaped: {error}"),
        };
        GuestError::Gone { pid, how }
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.end();
        let _ = self.child.wait();
    }
}
