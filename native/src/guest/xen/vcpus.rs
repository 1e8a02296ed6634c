//! Stops and resumes the vCPUs of a domain, and knows whether a replica could resume them.
//!
//! ```text
//!  Loader ── hvmloader ends ──► Plain ── maps the shared info page, or binds events ──► Paravirtual
//!  no checkpoints               suspended by the host                                   suspends itself on request
//! ```
//! Xen saves no event channels, PV timers or grant tables, and only the guest can set them up again. hvmloader uses them too,
//! but cannot suspend itself. The kind never goes back, because a reboot creates a new domain.
//!
//! The host suspends a plain guest instead of pausing it. A paused vCPU can have an I/O request in flight, which no saved state
//! contains. A suspend waits for that request, and needs nothing from the guest.
//!
//! A guest with PV drivers that was saved without its cooperation resumes with dead timers. It still answers packets, so the
//! tests check `sleep`. Only `nopv` hides Xen from Linux. The engine presses the ACPI power button for a shutdown, because Linux
//! ignores suspend requests after a PV shutdown request.

use std::time::{Duration, Instant};

use super::error::XenError;
use super::layout::Layout;
use super::saved_state::Resumption;
use crate::guest::Suspend;
use crate::guest::error::{GuestError, call};
use crate::limits::{QMP_TIMEOUT, SUSPEND_FEATURE_TIMEOUT, SUSPEND_TIMEOUT, SUSPEND_WAIT};
use crate::sys::xen::{Domain, DomainState, Shutdown};

/// The longest wait between two heartbeats or checks of the domain. Xen signals only a suspend.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
/// No frame has a higher number, because physical addresses have at most 52 bits.
const FRAME_MAX: usize = 1 << 40;

/// What runs in the domain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Loader,
    Plain,
    Paravirtual,
}

/// Why the vCPUs are stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stop {
    /// The domain has never run.
    Created,
    /// The host has suspended the domain. Unlike a pause, that leaves no I/O request in flight.
    Forced,
    /// The guest has suspended itself.
    Cooperative,
}

/// Why the domain never runs again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    PowerOff,
    Reboot,
    Crash,
}

/// The run state of one domain.
#[derive(Debug)]
pub(super) struct Vcpus {
    kind: Kind,
    stop: Option<Stop>,
    ending: Option<Ending>,
    /// The guest has announced that it handles suspend requests, or has followed one.
    takes_requests: bool,
    /// When the guest was first seen to use PV interfaces.
    paravirtual_since: Option<Instant>,
    /// When the engine asked the guest through xenstore to suspend itself, until the guest has done so.
    requested_at: Option<Instant>,
    /// The size of the domain in pages.
    pages: usize,
}

impl Vcpus {
    pub(super) fn new() -> Self {
        Self {
            kind: Kind::Loader,
            stop: Some(Stop::Created),
            ending: None,
            takes_requests: false,
            paravirtual_since: None,
            requested_at: None,
            pages: 0,
        }
    }

    /// Continues from a replica. A resuming guest does not look paravirtual yet, and does not announce its features again.
    pub(super) fn load(&mut self, resumption: Resumption) {
        match resumption {
            Resumption::Transparent => self.kind = Kind::Plain,
            Resumption::Cooperative => (self.kind, self.takes_requests) = (Kind::Paravirtual, true),
            Resumption::Boot => self.ending = Some(Ending::Reboot),
        }
    }

    pub(super) fn kind(&self) -> Kind {
        self.kind
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stop.is_some()
    }

    pub(super) fn ending(&self) -> Option<Ending> {
        self.ending
    }

    /// Records the first reason for which the domain ends.
    pub(super) fn end(&mut self, ending: Ending) {
        self.ending.get_or_insert(ending);
    }

    /// Ends the domain for a reboot, whatever has happened before.
    pub(super) fn reset(&mut self) {
        self.ending = Some(Ending::Reboot);
    }

    /// The size of the domain in pages, or `None` if the guest may return or replace frames of its RAM, as PV drivers do.
    pub(super) fn stable_size(&self) -> Option<usize> {
        (self.kind == Kind::Plain).then_some(self.pages)
    }

    pub(super) fn method(&self) -> Suspend {
        match self.kind {
            Kind::Plain => Suspend::Transparent,
            Kind::Paravirtual if self.takes_requests && self.requested_at.is_none() => {
                Suspend::Cooperative
            }
            Kind::Loader | Kind::Paravirtual => Suspend::Unavailable,
        }
    }

    /// How a replica would continue from the stopped domain.
    pub(super) fn resumption(&self) -> Resumption {
        match (self.ending, self.kind, self.stop) {
            (None, Kind::Plain, Some(_)) => Resumption::Transparent,
            (None, _, Some(Stop::Cooperative)) => Resumption::Cooperative,
            _ => Resumption::Boot,
        }
    }

    /// Asks Xen what the guest has done since the last call.
    pub(super) fn observe(&mut self, domain: &Domain) -> Result<(), GuestError> {
        self.query(domain, Stop::Cooperative)?;
        if self.kind == Kind::Loader
            && domain
                .has_left_loader()
                .map_err(call("reading a vCPU from Xen"))?
        {
            self.kind = Kind::Plain;
        }
        if self.kind == Kind::Paravirtual && !self.takes_requests {
            let feature = domain
                .connection()
                .has_value(&control(domain, "feature-suspend"), "1");
            self.takes_requests = feature.map_err(call("reading xenstore"))?;
        }
        Ok(())
    }

    /// Returns whether the domain has shut down. A new suspend counts as `cause`.
    fn query(&mut self, domain: &Domain, cause: Stop) -> Result<bool, GuestError> {
        let state = domain.state().map_err(call("querying the Xen domain"))?;
        self.note(state, cause);
        Ok(state.shutdown.is_some())
    }

    fn note(&mut self, state: DomainState, cause: Stop) {
        self.pages = state.pages;
        // The guest maps the shared info page before it uses any other PV interface. hvmloader maps it among its own frames.
        let frame = state.shared_info_frame;
        if state.has_event_callback || (frame < FRAME_MAX && !Layout::is_reserved(frame)) {
            self.kind = Kind::Paravirtual;
            self.paravirtual_since.get_or_insert_with(Instant::now);
        }
        let Some(shutdown) = state.shutdown else {
            return;
        };
        let stop = *self.stop.get_or_insert(cause);
        match shutdown {
            Shutdown::Suspend if stop == Stop::Cooperative => {
                (self.requested_at, self.takes_requests) = (None, true);
            }
            Shutdown::Suspend => {}
            Shutdown::PowerOff => self.end(Ending::PowerOff),
            Shutdown::Reboot => self.end(Ending::Reboot),
            Shutdown::Crash => self.end(Ending::Crash),
        }
    }

    /// Stops the vCPUs without the guest's knowledge. Any guest can resume from that in the same domain. `should_wait` can extend
    /// the timeout of a wait that began at the given time.
    pub(super) fn force_stop(
        &mut self,
        domain: &Domain,
        should_wait: &mut dyn FnMut(Instant) -> bool,
    ) -> Result<(), GuestError> {
        if self.requested_at.is_some() {
            // The guest may have followed the pending request.
            self.query(domain, Stop::Cooperative)?;
        }
        if self.stop.is_some() {
            return Ok(());
        }
        let began = Instant::now();
        domain
            .suspend()
            .map_err(call("suspending the Xen domain"))?;
        // Xen signals only a suspend, so a domain that had already shut down costs one interval.
        while !self.wait(domain, Stop::Forced)? {
            if began.elapsed() >= QMP_TIMEOUT && !should_wait(began) {
                return Err(XenError::StopTimeout.into());
            }
        }
        Ok(())
    }

    /// Whether [`Self::request_suspend`] has a chance. Old Linux kernels follow requests without announcing that.
    pub(super) fn may_take_requests(&self) -> bool {
        let has_booted = |since: Instant| since.elapsed() >= SUSPEND_FEATURE_TIMEOUT;
        let is_pending = |since: Instant| since.elapsed() < SUSPEND_TIMEOUT;
        (self.takes_requests || self.paravirtual_since.is_some_and(has_booted))
            && !self.requested_at.is_some_and(is_pending)
    }

    /// Asks the running guest to suspend itself, and waits briefly for that. [`Self::observe`] detects a later suspend.
    pub(super) fn request_suspend(
        &mut self,
        domain: &Domain,
        on_wait: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        let (xen, path) = (domain.connection(), control(domain, "shutdown"));
        (xen.write(&path, Some("suspend"))).map_err(call("writing to xenstore"))?;
        let began = Instant::now();
        self.requested_at = Some(began);
        while !self.wait(domain, Stop::Cooperative)? && began.elapsed() < SUSPEND_WAIT {
            on_wait();
        }
        Ok(())
    }

    fn wait(&mut self, domain: &Domain, cause: Stop) -> Result<bool, GuestError> {
        (domain.wait_for_suspend(WAIT_INTERVAL)).map_err(call("waiting for the Xen domain"))?;
        self.query(domain, cause)
    }

    /// Lets the vCPUs run. QEMU must be running, because Xen fails I/O requests while it is stopped.
    pub(super) fn resume(&mut self, domain: &Domain) -> Result<(), GuestError> {
        match self.stop.take() {
            None => Ok(()),
            Some(Stop::Created) => domain.unpause(),
            Some(stop) => domain.resume(stop == Stop::Cooperative),
        }
        .map_err(call("resuming the Xen domain"))
    }
}

/// The path of a node through which the toolstack talks to PV drivers (`xenstore-paths` in Xen's documentation).
fn control(domain: &Domain, node: &str) -> String {
    format!("/local/domain/{}/control/{node}", domain.id())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A domain in which only hvmloader has used PV interfaces.
    const SUSPENDED: DomainState = DomainState {
        shutdown: Some(Shutdown::Suspend),
        pages: 32_768,
        shared_info_frame: 0xf_dfff,
        has_event_callback: false,
    };

    fn after(kind: Kind, state: DomainState, cause: Stop) -> Resumption {
        let mut vcpus = Vcpus {
            kind,
            stop: None,
            ..Vcpus::new()
        };
        vcpus.note(state, cause);
        vcpus.resumption()
    }

    #[test]
    fn only_a_guest_without_pv_interfaces_resumes_from_a_forced_stop() {
        let has_mapped = DomainState {
            shared_info_frame: 1,
            ..SUSPENDED
        };
        let has_bound = DomainState {
            has_event_callback: true,
            ..SUSPENDED
        };
        let has_crashed = DomainState {
            shutdown: Some(Shutdown::Crash),
            ..SUSPENDED
        };
        for (kind, state, cause, wanted) in [
            (
                Kind::Plain,
                SUSPENDED,
                Stop::Forced,
                Resumption::Transparent,
            ),
            (Kind::Loader, SUSPENDED, Stop::Forced, Resumption::Boot),
            (Kind::Plain, has_mapped, Stop::Forced, Resumption::Boot),
            (Kind::Plain, has_bound, Stop::Forced, Resumption::Boot),
            // A promoted guest has not set up its PV interfaces again yet.
            (Kind::Paravirtual, SUSPENDED, Stop::Forced, Resumption::Boot),
            (
                Kind::Paravirtual,
                has_bound,
                Stop::Cooperative,
                Resumption::Cooperative,
            ),
            (
                Kind::Paravirtual,
                has_crashed,
                Stop::Cooperative,
                Resumption::Boot,
            ),
        ] {
            assert_eq!(
                after(kind, state, cause),
                wanted,
                "{kind:?}, {state:?}, {cause:?}"
            );
        }
    }
}
