//! One domain with its QEMU. A guest gets a new instance at each reboot.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Instant;

use rustix::event::epoll;

use super::capture::Capture;
use super::device_model::{DeviceModel, Services, with_heartbeat};
use super::features;
use super::host;
use super::layout::Layout;
use super::replica::Replica;
use super::toolstack::{Keeper, Toolstack};
use super::vcpus::Vcpus;
use crate::guest::Start;
use crate::guest::error::{GuestError, call};
use crate::spec::Spec;
use crate::support::report;
use crate::sys::xen::{Domain, HostInfo};

/// Pages that a domain may own beyond its layout: the frames of the host, and what Xen allocates for it.
const EXTRA_PAGES: usize = 1024;

/// A domain and its QEMU. Without [`Instance::destroy`], the keeper destroys the domain after the drop.
#[derive(Debug)]
pub(super) struct Instance {
    pub(super) qemu: DeviceModel,
    pub(super) replica: Replica,
    pub(super) capture: Capture,
    pub(super) vcpus: Vcpus,
    pub(super) domain: Domain,
    pub(super) host: HostInfo,
    /// Whether Xen and QEMU log writes to guest RAM.
    pub(super) is_tracked: bool,
    toolstack: Toolstack,
    /// Watches QEMU and the keeper.
    exit: OwnedFd,
    _keeper: Keeper,
}

impl Instance {
    /// Creates a paused domain, after destroying any other with its name. Calls `on_wait` periodically meanwhile.
    pub(super) fn create(
        spec: &Spec,
        layout: &Layout,
        how: Start,
        services: &Services,
        on_wait: &mut dyn FnMut(),
    ) -> Result<Self, GuestError> {
        let (settings, machine) = (spec.xen.as_ref().zip(spec.machine.xen))
            .expect("the specification describes a Xen guest");
        let started = Instant::now();
        let (xen, host) = host::connect(settings)?;
        let features = features::to_apply(&spec.machine.xen_features, &host, machine.tsc_mode)?;
        let toolstack = Toolstack::new(settings, spec);
        toolstack.destroy(&xen, on_wait)?;
        let (xl, keeper) = toolstack.begin_creation(spec, machine, on_wait)?;
        let id = keeper.report.domain;
        let mut domain = Domain::attach(xen, id, layout.frames(), layout.pages() + EXTRA_PAGES)
            .map_err(call("setting up the Xen domain"))?;
        let qemu = DeviceModel::start(spec, &keeper.report, how, services, on_wait)?;
        Toolstack::finish_creation(xl, domain.connection(), id, on_wait)?;
        if let Some(words) = features {
            (domain.set_features(&words))
                .map_err(call("setting the CPU features of the Xen domain"))?;
        }
        let replica = match how {
            Start::Cold => Replica::empty(layout),
            Start::Incoming => {
                let domain = &mut domain;
                with_heartbeat(on_wait, move || Replica::map(domain, layout))
                    .map_err(call("allocating and mapping the replica's RAM"))?
            }
        };
        let exit = watch([qemu.pidfd.as_fd(), keeper.as_fd()]).map_err(call("epoll_create"))?;
        let (pid, version) = (qemu.child.id(), &qemu.identity.version);
        tracing::info!(domain = id, xen = host.version, pid, version, start = ?how, elapsed = ?started.elapsed(), "the Xen domain is up");
        Ok(Self {
            qemu,
            replica,
            capture: Capture::new(layout),
            vcpus: Vcpus::new(),
            domain,
            host,
            is_tracked: false,
            toolstack,
            exit,
            _keeper: keeper,
        })
    }

    /// Becomes readable when QEMU or the keeper has exited.
    pub(super) fn exit(&self) -> BorrowedFd<'_> {
        self.exit.as_fd()
    }

    /// Stops the guest permanently, without waiting.
    pub(super) fn end(&self) {
        let _ = self.domain.suspend();
        self.qemu.kill();
    }

    /// Destroys the domain and waits for that. A failure is only logged, because the domain can no longer emit anything.
    pub(super) fn destroy(&mut self, on_wait: &mut dyn FnMut()) {
        self.end();
        let (child, replica, capture) =
            (&mut self.qemu.child, &mut self.replica, &mut self.capture);
        // Xen frees the memory only when nothing maps it.
        with_heartbeat(on_wait, move || {
            let _ = child.wait();
            replica.release();
            capture.set_stable_size(None);
            capture.release_fresh();
        });
        if let Err(error) = self.toolstack.destroy(self.domain.connection(), on_wait) {
            let (domain, error) = (self.domain.id(), report::chain(&error));
            tracing::warn!(
                domain,
                error,
                "failed to destroy the Xen domain; run xl destroy"
            );
        }
    }
}

/// Returns a descriptor that is readable while any of `descriptors` is.
fn watch(descriptors: [BorrowedFd<'_>; 2]) -> io::Result<OwnedFd> {
    let set = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    for descriptor in descriptors {
        epoll::add(
            &set,
            descriptor,
            epoll::EventData::new_u64(0),
            epoll::EventFlags::IN,
        )?;
    }
    Ok(set)
}
