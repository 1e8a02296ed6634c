//! The production implementation of the roles' ports: the hypervisor, TCP, the TAP device and the host clock.

mod cpu_latency;
mod hypervisor;
mod quiet;
mod runtime;
mod services;

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::marker::PhantomData;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

pub use self::hypervisor::HostedVm;
use crate::checkpoint::ScrubPace;
use crate::compare::Unmatched;
use crate::definition::Registry;
use crate::guest::qemu::machine::executable;
use crate::guest::{GuestError, Launch, Platform, Start, StartingFollower, xen};
use crate::link::{Channel, Dialer, Fetcher, Listener};
use crate::network;
use crate::release::{AgentServer, HostDevice};
use crate::role::{Adoption, BufferSizes, PeerCaller, Ports};
use crate::spec::{DriveChange, Machine, Spec};
use crate::support::clock::HostClock;
use crate::support::wake::Wake;
use crate::sys::{bridge, memory};
use crate::wire::Fingerprint;

/// Most CPUs belong to the guests.
const CPUS_PER_WORKER: usize = 4;
/// The data thread cannot send the output of more encoding workers.
const WORKERS_MAX: usize = 4;

/// The host resources that the roles use to run a guest of the type `G`.
#[derive(Debug)]
pub struct Host<G> {
    /// Selects the hypervisor.
    pub guest_type: PhantomData<G>,
    /// The accelerator, dirty-page tracker and disk bitmaps.
    pub platform: Platform,
    /// Signalled on control commands, incoming connections and completed connection attempts.
    pub wake: Wake,
    /// The guest agent socket.
    pub agent: Rc<RefCell<AgentServer>>,
    /// The configured machine and that of the running guest.
    pub definitions: Arc<Registry>,
    /// Fetches a primary's definition.
    pub fetcher: Fetcher,
    /// The file of each bitmap in `platform`.
    pub bitmap_files: Vec<Option<PathBuf>>,
    /// See [`Spec::shared_dir`]. Its modification time is that of the last request for the link.
    pub shared_dir: Option<File>,
}

impl<G> Host<G> {
    /// Returns the platform with its bitmaps in the order of the disks in `spec`. An adopted definition can have fewer disks
    /// than the configuration, or another order.
    fn platform_for(&self, spec: &Spec) -> Platform {
        let marks = spec.machine.disks.iter().map(|disk| {
            let configured = self
                .bitmap_files
                .iter()
                .position(|file| *file == disk.marks)?;
            self.platform.marks[configured].clone()
        });
        Platform {
            marks: marks.collect(),
            ..self.platform.clone()
        }
    }

    fn launch_of<'a>(&self, spec: &'a Spec) -> Launch<'a> {
        Launch {
            spec,
            platform: self.platform_for(spec),
            wake: self.wake.clone(),
        }
    }
}

impl<G: HostedVm> Ports for Host<G> {
    type Vm = G;
    type Clock = HostClock;
    type Device = HostDevice;
    type Transport = Channel;
    type Dialer = Dialer;
    type Accept = Listener;
    type TestRestore = G::TestRestore;
    type Standby = G::Standby;

    fn start_guest(&self, spec: &Spec, how: Start) -> Result<G, GuestError> {
        G::launch(self.launch_of(spec), how)
    }

    fn start_cold(&self, spec: &Spec, waiting: G) -> Result<G, GuestError> {
        waiting.boot_instead(self.launch_of(spec))
    }

    fn prepare_exit(&self) {
        memory::release_at_exit();
    }

    fn start_test_restore(&self, spec: &Spec, guest: &G) -> Result<G::TestRestore, GuestError> {
        guest.test_restore(spec, self.wake.clone())
    }

    fn start_standby(
        &self,
        spec: &Spec,
        guest: &G,
        wanted: &Fingerprint,
        measures: BufferSizes,
    ) -> Result<G::Standby, GuestError> {
        guest.standby(self.launch_of(spec), wanted, measures)
    }

    fn start_follower(
        &self,
        spec: &Spec,
        guest: &G,
        wanted: &Fingerprint,
    ) -> Result<Box<dyn StartingFollower<G>>, Unmatched> {
        guest.follower(spec, wanted)
    }

    fn adopt_definition(
        &self,
        mut caller: PeerCaller<Self>,
        own: &Fingerprint,
    ) -> Adoption<PeerCaller<Self>> {
        let Some(fetched) = caller.definition.take() else {
            self.fetcher.start(caller, self.definitions.clone());
            return Adoption::Fetching;
        };
        let sizes = caller.hello.fingerprint.disk_sizes();
        let fetched = match sizes.filter(|sizes| own.disk_sizes().as_ref() != Some(sizes)) {
            Some(sizes) => fetched.map(|definition| definition.with_disk_bytes(&sizes)),
            None => fetched,
        };
        // A definition without features takes the host's default. So does the present one, unless it has adopted others.
        let has_adopted = !self.definitions.active().machine().xen_features.is_empty();
        let features = xen::features_in(own).zip(xen::features_in(&caller.hello.fingerprint));
        let fetched = match features.filter(|(ours, theirs)| has_adopted || ours != theirs) {
            Some((_, theirs)) => fetched.map(|definition| definition.with_xen_features(&theirs)),
            None => fetched,
        };
        match fetched.and_then(|definition| self.definitions.propose(definition, Instant::now())) {
            Ok(true) => Adoption::Restart(caller),
            Ok(false) => Adoption::Unchanged(caller, None),
            Err(failure) => Adoption::Unchanged(caller, Some(failure)),
        }
    }

    fn record_drive_change(&self, change: &DriveChange) -> io::Result<()> {
        self.definitions.change_drive(change)
    }

    fn configured_machine(&self) -> Result<Option<Machine>, GuestError> {
        Ok(Some(self.definitions.activate_configured()?))
    }

    fn is_executable_replaced(&self, guest: &G) -> bool {
        executable::is_replaced(guest.pid())
    }

    fn request_agent_shutdown(&self) {
        self.agent.borrow_mut().request_shutdown(Instant::now());
    }

    fn has_spare_memory(&self, bytes: usize) -> bool {
        crate::guest::has_spare_memory(bytes)
    }

    fn has_memory(&self, bytes: usize) -> bool {
        crate::guest::has_memory(bytes)
    }

    fn encoding_workers(&self) -> usize {
        if let Ok(text) = std::env::var("KEMARI_WORKERS") {
            if let Ok(workers @ 0..=WORKERS_MAX) = text.parse() {
                return workers;
            }
            tracing::warn!(
                "ignoring KEMARI_WORKERS={text}: give a whole number from 0 to {WORKERS_MAX}"
            );
        }
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        (cpus / CPUS_PER_WORKER).min(WORKERS_MAX)
    }

    fn request_link(&self) {
        if let Some(directory) = &self.shared_dir {
            // A lost request only delays a checkpoint.
            let _ = directory.set_modified(SystemTime::now());
        }
    }

    fn last_link_request(&self) -> Option<SystemTime> {
        self.shared_dir.as_ref()?.metadata().ok()?.modified().ok()
    }

    /// An invalid variable only causes a warning, because the guest needs this engine.
    fn scrub_pace(&self) -> ScrubPace {
        let name = ScrubPace::VARIABLE;
        if let Ok(text) = std::env::var(name) {
            if let Some(pace) = ScrubPace::parse(&text) {
                return pace;
            }
            tracing::warn!("ignoring {name}={text}: give a whole number of MiB/s from 0 to 65535");
        }
        ScrubPace::Shared {
            host_pages: crate::sys::memory::host_pages(),
        }
    }

    fn flush_bridge_fdb(&self, bridge: &str) -> io::Result<()> {
        bridge::flush_bridge_fdb(bridge)
    }

    fn flush_openvswitch_fdb(&self, bridge: &str) -> io::Result<()> {
        network::flush_openvswitch_fdb(bridge)
    }
}
