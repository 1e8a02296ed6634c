//! A guest under Xen, across its reboots.

mod devices;
mod memory;
mod network;
mod pauses;
mod postponement;
mod run_control;

use std::collections::VecDeque;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use self::devices::Save;
use self::pauses::Pauses;
use self::postponement::Postponement;
use super::device_model::Services;
use super::features;
use super::instance::Instance;
use super::layout::Layout;
use super::saved_state::StateCheck;
use crate::disk::OtherHolders;
use crate::guest::accel::Accel;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::agent_port::AgentPort;
use crate::guest::qemu::exit;
use crate::guest::qemu::machine::fingerprint;
use crate::guest::qemu::machine::identity::Identity;
use crate::guest::{Drives, GuestEvent, Launch, Start, Vm, stores};
use crate::spec::{Drive, DriveChange, Spec};
use crate::support::wake::Wake;
use crate::wire::Fingerprint;

/// A Xen HVM guest. Dropping it destroys the domain.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
pub struct Guest {
    instance: Instance,
    services: Services,
    spec: Spec,
    layout: Layout,
    events: VecDeque<GuestEvent>,
    /// Whether the role wants the guest to run.
    should_run: bool,
    /// The role knows that the domain has ended.
    is_ending_reported: bool,
    /// The next scan reports all pages, because the guest has a new domain.
    is_all_dirty: bool,
    /// The role waits for the result of a drive change.
    has_drive_request: bool,
    save: Save,
    postponement: Postponement,
    pauses: Pauses,
    poll_due: Instant,
    count_due: Instant,
}

impl Guest {
    /// Creates a paused domain and its QEMU.
    ///
    /// # Errors
    /// Returns a [`GuestError`] and leaves no QEMU running. The keeper destroys any domain.
    pub fn start(with: Launch<'_>, how: Start) -> Result<Self, GuestError> {
        let (spec, platform) = (with.spec, &with.platform);
        let disks = stores::disks(spec, &platform.marks, with.wake)?;
        if how == Start::Cold {
            // A secondary must not open the disks yet, because the primary may be writing to them.
            disks.open(OtherHolders::Live)?;
        }
        disks.work().report_to(&platform.alive);
        let services = Services {
            disks,
            agent: AgentPort::create(&spec.machine).map_err(call("socketpair"))?,
            alive: platform.alive.clone(),
        };
        let layout = Layout::of(&spec.machine);
        let instance =
            Instance::create(spec, &layout, how, &services, &mut || platform.alive.beat())?;
        let mut spec = spec.clone();
        spec.machine
            .disk_bytes
            .clone_from(&instance.qemu.identity.disk_bytes);
        let now = Instant::now();
        Ok(Self {
            save: Save::new(&instance.domain)?,
            postponement: Postponement::new(
                spec.xen.as_ref().map_or(0, |xen| xen.suspend_timeout_ms),
            ),
            instance,
            services,
            spec,
            layout,
            events: VecDeque::new(),
            should_run: false,
            is_ending_reported: false,
            is_all_dirty: false,
            has_drive_request: false,
            pauses: Pauses::default(),
            poll_due: now,
            count_due: now,
        })
    }

    /// Prepares the check of a device state for this replica. Signals `wake` when the result is ready.
    pub fn start_state_check(&self, wake: Wake) -> StateCheck {
        StateCheck::new(self.layout.pages(), wake)
    }

    /// Becomes readable when QEMU has events.
    pub fn monitor(&self) -> BorrowedFd<'_> {
        self.instance.qemu.monitor.as_fd()
    }

    /// When to call [`crate::guest::RunControl::pump_events`] again, because no descriptor signals Xen's events.
    pub fn poll_due(&self) -> Instant {
        self.poll_due
    }

    /// Becomes readable when QEMU has exited or the domain was destroyed.
    pub fn exit(&self) -> BorrowedFd<'_> {
        self.instance.exit()
    }

    /// Waits up to `timeout` for [`Self::exit`], and returns whether it is readable.
    pub fn exits_within(&self, timeout: Duration) -> bool {
        exit::is_signalled_within(self.exit(), timeout)
    }

    /// Stops the guest permanently, without waiting.
    pub fn end(&self) {
        self.instance.end();
    }
}

impl Vm for Guest {
    fn fingerprint(&self, spec: &Spec) -> Result<Fingerprint, GuestError> {
        let (host, machine) = (&self.instance.host, &spec.machine);
        let words = match &self.spec.machine.xen_features[..] {
            [] => &host.features,
            adopted => adopted,
        };
        let identity = Identity {
            cpu_bits: features::names(words),
            ..self.instance.qemu.identity.clone()
        };
        let mut print = fingerprint::of(machine, &spec.resource, Accel::Xen, &identity)
            .map_err(call("reading the guest's boot files"))?;
        // No test restore proves that another release can load the state.
        let release: Vec<&str> = identity.version.split('.').take(2).collect();
        let tsc_mode = machine.xen.map(|xen| xen.tsc_mode.name());
        for (name, value) in [
            ("Xen release", host.version.clone()),
            ("QEMU release", release.join(".")),
            ("TSC mode", tsc_mode.unwrap_or_default().to_owned()),
        ] {
            print.values.insert(name.to_owned(), value);
        }
        Ok(print)
    }

    fn pid(&self) -> u32 {
        self.instance.qemu.child.id()
    }
}

/// A secondary would need a second domain with the changed drive on the same RAM.
impl Drives for Guest {
    fn drives(&self) -> Vec<Drive> {
        self.spec.machine.drives()
    }

    fn start_check(&mut self, _: &DriveChange) {
        self.has_drive_request = true;
    }

    fn poll_change(&mut self) -> Option<Result<DriveChange, String>> {
        let refusal = "the drives of a running Xen guest cannot change: stop the VM, change the image or the domain XML, and start it";
        std::mem::take(&mut self.has_drive_request).then(|| Err(refusal.to_owned()))
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.instance.destroy(&mut || self.services.alive.beat());
    }
}
