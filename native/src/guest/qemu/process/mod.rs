//! The lifecycle and resources of one QEMU process.

mod devices;
mod drives;
mod follower;
mod memory;
mod network;
mod replacement;
mod run_control;
mod standby;
mod vcpu_cache;

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::process::Child;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{PidfdFlags, Signal};

use self::drives::DriveState;
pub use self::standby::StandbyQemu;
use crate::console::Input;
use crate::disk::{Disks, OtherHolders, Storage};
use crate::guest::accel::Accel;
use crate::guest::allocation::ram_lock;
use crate::guest::allocation::{self, Use};
use crate::guest::cpu::Cpu;
use crate::guest::dirty::choice::Kind;
use crate::guest::dirty::{Compare, Handles, Tracker};
use crate::guest::error::{GuestError, call};
use crate::guest::platform::Platform;
use crate::guest::qemu::agent_port::AgentPort;
use crate::guest::qemu::clock::GuestClock;
use crate::guest::qemu::exit;
use crate::guest::qemu::launch;
use crate::guest::qemu::machine::checks;
use crate::guest::qemu::machine::fingerprint;
use crate::guest::qemu::machine::identity::Identity;
use crate::guest::qemu::machine::nvram::Nvram;
use crate::guest::qemu::machine::placement;
use crate::guest::qemu::machine::vcpus::Vcpus;
use crate::guest::qemu::monitor::drain_timeout::IoDrainTimeout;
use crate::guest::qemu::monitor::incoming::Incoming;
use crate::guest::qemu::monitor::state_gate::StateGate;
use crate::guest::qemu::monitor::{Monitor, StateTrailer};
use crate::guest::qemu::net_sockets;
use crate::guest::qemu::output::QemuLog;
use crate::guest::qemu::resume::ResumeDelay;
use crate::guest::qemu::spawn::Backends;
use crate::guest::qemu::supplement::Supplement;
use crate::guest::qemu::test_restore::QemuTestRestore;
use crate::guest::qemu::tpm::Tpm;
use crate::guest::stores;
use crate::guest::{Start, Vm};
use crate::spec::{Machine, Password, Spec, Vnc};
use crate::support::interfaces::Interfaces;
use crate::support::wake::Wake;
use crate::sys::core_dump;
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::sys::memory_lock::MemoryLock;
use crate::wire::Fingerprint;

/// Log files in the runtime directory. The active QEMU and a standby QEMU each use one.
const LOGS: [&str; 2] = ["qemu.log", "qemu-next.log"];

/// A running QEMU.
#[derive(Debug)]
pub struct Guest {
    child: Child,
    pidfd: OwnedFd,
    /// QEMU's control connections.
    pub monitor: Monitor,
    net: Interfaces<OwnedFd>,
    agent: Option<AgentPort>,
    console_input: Arc<Input>,
    /// The guest's disks.
    pub disks: Disks,
    drives: DriveState,
    nvram: Option<Nvram>,
    tpm: Option<Tpm>,
    ram_file: MemoryFile,
    _ram_lock: Option<MemoryLock>,
    /// Guest RAM, shared with QEMU.
    pub ram: SharedMapping,
    /// Where the device state is saved.
    gate: StateGate,
    supplement: Supplement,
    /// The trailer of the last device state read.
    state_trailer: Option<StateTrailer>,
    /// The number of KVM internal errors before the last checkpoint.
    internal_errors: u64,
    resume_delay: ResumeDelay,
    /// The guest's clocks.
    pub clock: GuestClock,
    vcpus: Vcpus,
    /// `None` once the tracker has taken them.
    tracker_handles: Option<Handles>,
    tracker: Option<Tracker>,
    incoming: Option<Incoming>,
    accel: Accel,
    vnc: Option<Vnc>,
    vnc_password: Option<Password>,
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
        let ram_file = allocation::allocate("kemari-ram", bytes, purpose, spec)?;
        Self::start_on(ram_file, LOGS[0], spec, platform, purpose, None, wake)
    }

    /// Replaces this waiting QEMU with one for a cold start. Keeps the RAM if its size fits, because releasing and allocating it
    /// takes minutes for a large guest. As after a reset, the guest may find its own old data there.
    ///
    /// # Errors
    /// See [`Guest::start`].
    pub fn into_cold_start(
        self,
        spec: &Spec,
        platform: &Platform,
        wake: Wake,
    ) -> Result<Self, GuestError> {
        let bytes = spec.machine.ram_bytes() + spec.machine.video_bytes();
        let kept = (self.ram_file.share().ok()).filter(|file| file.bytes() == bytes);
        drop(self);
        match kept {
            Some(file) => Self::start_on(file, LOGS[0], spec, platform, Use::ColdStart, None, wake),
            None => Self::start(spec, platform, Start::Cold, wake),
        }
    }

    /// Like [`Guest::start`], but uses existing memory. QEMU logs to the file `log` in the runtime directory. With
    /// `borrowed` disks, it is to replace a waiting QEMU, and later takes over the disks and the tracker of that QEMU.
    fn start_on(
        ram_file: MemoryFile,
        log: &str,
        spec: &Spec,
        platform: &Platform,
        purpose: Use,
        borrowed: Option<Disks>,
        wake: Wake,
    ) -> Result<Self, GuestError> {
        let how = match purpose {
            Use::ColdStart | Use::Follower => Start::Cold,
            Use::Replica | Use::Standby => Start::Incoming,
        };
        let (accel, kind) = (platform.accel.accel, platform.tracker.kind);
        let machine = &spec.machine;
        apply_dump_core(machine);
        let ram = SharedMapping::new(&ram_file).map_err(call("mapping guest RAM"))?;
        let tracker = match kind {
            Kind::PageTables | Kind::Userfaultfd | Kind::KvmLog | Kind::LogDirty => None,
            Kind::Compare if borrowed.is_some() => None,
            // Reserve the reference copy before the guest runs, too.
            Kind::Compare => {
                let copy = allocation::allocate("kemari-copy", ram_file.bytes(), purpose, spec)
                    .map_err(GuestError::Copy)?;
                let compare = Compare::with_copy(&ram_file, &copy);
                Some(Tracker::Compare(
                    compare.map_err(call("mapping guest RAM"))?,
                ))
            }
        };
        drives::check_inserted(machine)?;
        let disks =
            borrowed.map_or_else(|| stores::disks(spec, &platform.marks, wake.clone()), Ok)?;
        if purpose == Use::ColdStart {
            // A secondary must not open the disks yet, because the primary may be writing to them.
            disks.open(OtherHolders::Live)?;
        }
        let agent = AgentPort::create(&spec.machine).map_err(call("socketpair"))?;
        let gate = StateGate::create().map_err(call("pipe2"))?;
        let clock = GuestClock::create(spec.time_catch_up_max()).map_err(call("memfd_create"))?;
        let started = Instant::now();
        let output = spec.runtime_dir.join(log);
        let backends = Backends {
            ram: Some(&ram_file),
            disks: &disks,
            agent: agent.as_ref(),
            log: &output,
        };
        let launched = launch::launch(spec, platform, how, backends, &gate, &clock)?;
        let pid = launched.child.id();
        let pidfd = rustix::process::pidfd_open(
            rustix::process::Pid::from_child(&launched.child),
            PidfdFlags::empty(),
        )
        .map_err(|error| call("pidfd_open")(error.into()))?;
        disks.work().report_to(&platform.alive);
        let drain_timeout = IoDrainTimeout::new(disks.work(), platform.alive.clone());
        let mut guest = Self {
            child: launched.child,
            pidfd,
            monitor: launched.monitor.with_drain_timeout(drain_timeout),
            net: net_sockets::gather(launched.nets, agent.as_ref())
                .map_err(call("epoll_create"))?,
            agent,
            console_input: launched.console_input,
            drives: DriveState::new(machine, &disks, platform, wake),
            disks,
            nvram: None,
            tpm: launched.tpm,
            _ram_lock: ram_lock::lock(&ram_file, purpose, machine.host_tuning.locks_memory),
            ram_file,
            ram,
            gate,
            supplement: Supplement::default(),
            state_trailer: None,
            internal_errors: 0,
            resume_delay: ResumeDelay::default(),
            clock,
            vcpus: Vcpus::default(),
            tracker_handles: launched.tracker_handles,
            tracker,
            incoming: launched.incoming,
            accel,
            vnc: machine.vnc,
            vnc_password: spec.vnc_password.clone(),
            identity: Identity::default(),
            output: launched.log,
        };
        guest.identity = Identity::ask(&mut guest.monitor, pid, machine, platform.accel.accel)?;
        guest.identity.disk_bytes = guest.disks.sizes();
        guest.vcpus = Vcpus::query(&mut guest.monitor, accel)?;
        let required = &machine.required_cpu_features;
        guest.vcpus.require(&mut guest.monitor, required, accel)?;
        placement::apply(&machine.host_tuning, &mut guest.monitor, pid);
        checks::state(&mut guest.monitor)?;
        let kvm_mapping = (guest.tracker_handles.as_ref()).and_then(Handles::kvm_mapping);
        checks::memory(
            &mut guest.monitor,
            machine,
            &guest.ram_file,
            pid,
            kvm_mapping,
            guest.clock.page().synic_pages(),
        )?;
        guest.nvram = Nvram::locate(&mut guest.monitor, pid, machine, &guest.disks)?;
        if let Some(tpm) = &guest.tpm {
            tpm.locate_memory(&mut guest.monitor, pid)?;
        }
        tracing::info!(pid, accel = accel.name(), version = guest.identity.version, build = guest.identity.build, start = ?how, elapsed = ?started.elapsed(), "QEMU is up");
        Ok(guest)
    }

    /// Becomes readable when QEMU ends.
    pub fn pidfd(&self) -> BorrowedFd<'_> {
        self.pidfd.as_fd()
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
        QemuTestRestore::start(&self.current_spec(spec), self.accel, &self.ram_file, wake)
    }

    /// Waits up to `timeout` for QEMU to exit and returns whether it did.
    pub fn exits_within(&self, timeout: Duration) -> bool {
        exit::is_signalled_within(self.pidfd.as_fd(), timeout)
    }

    /// Stops the tracker's thread, which would report QEMU's exit as a failure. The guest must not run afterwards.
    pub fn stop_tracker(&mut self) {
        if let Some(tracker) = &mut self.tracker {
            tracker.stop_thread();
        }
    }

    /// Sends SIGKILL to QEMU without waiting for its exit.
    pub fn end(&self) {
        // Use the pidfd, because the pid may have been reused.
        let _ = rustix::process::pidfd_send_signal(&self.pidfd, Signal::KILL);
    }
}

/// One filter covers the engine's mappings of guest RAM, and those of each QEMU that starts later.
fn apply_dump_core(machine: &Machine) {
    if machine.host_tuning.omits_ram_from_dumps
        && let Err(error) = core_dump::omit_shared_memory()
    {
        tracing::warn!(%error, "failed to apply dumpCore='off'; a core dump would contain guest RAM");
    }
}

impl Vm for Guest {
    fn fingerprint(&self, spec: &Spec) -> Result<Fingerprint, GuestError> {
        fingerprint::of(&spec.machine, &spec.resource, self.accel, &self.identity)
            .map_err(call("reading the guest's boot files"))
    }

    fn cpu(&self) -> Option<&Cpu> {
        Some(self.vcpus.cpu())
    }

    fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.end();
        let _ = self.child.wait();
    }
}
