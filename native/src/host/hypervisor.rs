//! What the host needs from a hypervisor, in addition to the roles' [`Vm`].

use std::convert::Infallible;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use crate::compare::{Reason, Unmatched};
use crate::disk::Disks;
use crate::guest::xen::error::XenError;
use crate::guest::{
    GuestError, Launch, Standby, Start, StartingFollower, TestRestore, Vm, qemu, xen,
};
use crate::role::{BufferSizes, SecondaryBuffers};
use crate::spec::Spec;
use crate::support::wake::Wake;
use crate::wire::Fingerprint;

/// The descriptors that the event loop waits for.
#[derive(Debug, Clone, Copy)]
pub struct Descriptors<'a> {
    /// Readable when the guest has output.
    pub net: BorrowedFd<'a>,
    /// Carries input to the guest agent, if the machine has the channel.
    pub agent_port: Option<&'a UnixStream>,
    /// Readable when there are guest events.
    pub events: BorrowedFd<'a>,
    /// Readable when the VM has exited.
    pub exit: BorrowedFd<'a>,
}

/// A VM that runs on this host. [`crate::role::Ports`] documents the errors.
#[expect(clippy::missing_errors_doc, reason = "documented on `Ports`")]
pub trait HostedVm: Vm<Disks = Disks> + Sized + Send + 'static {
    /// Checks a device state before the replica is accepted.
    type TestRestore: TestRestore;
    /// A waiting VM on the same RAM, for role reversal.
    type Standby: Standby<Self, SecondaryBuffers> + Send;

    /// Starts a VM with its vCPUs stopped.
    fn launch(with: Launch<'_>, how: Start) -> Result<Self, GuestError>;

    /// Replaces this waiting VM with one for a cold start.
    fn boot_instead(self, with: Launch<'_>) -> Result<Self, GuestError> {
        drop(self);
        Self::launch(with, Start::Cold)
    }

    /// Prepares a test restore of this replica.
    fn test_restore(&self, spec: &Spec, wake: Wake) -> Result<Self::TestRestore, GuestError>;

    /// Starts a standby VM on this guest's RAM.
    fn standby(
        &self,
        with: Launch<'_>,
        wanted: &Fingerprint,
        measures: BufferSizes,
    ) -> Result<Self::Standby, GuestError>;

    /// Starts a follower of this waiting VM, for compare mode.
    fn follower(
        &self,
        spec: &Spec,
        wanted: &Fingerprint,
    ) -> Result<Box<dyn StartingFollower<Self>>, Unmatched>;

    /// The descriptors of the VM.
    fn descriptors(&self) -> Descriptors<'_>;

    /// When to look for guest events that no descriptor signals.
    fn next_poll(&self) -> Option<Instant> {
        None
    }

    /// Waits up to `timeout` for the VM to exit, and returns whether it did.
    fn has_exited_within(&self, timeout: Duration) -> bool;

    /// Stops the VM permanently, without waiting for its exit.
    fn kill(&mut self);
}

impl HostedVm for qemu::Guest {
    type TestRestore = qemu::QemuTestRestore;
    type Standby = qemu::StandbyQemu<SecondaryBuffers>;

    fn launch(with: Launch<'_>, how: Start) -> Result<Self, GuestError> {
        Self::start(with.spec, &with.platform, how, with.wake)
    }

    fn boot_instead(self, with: Launch<'_>) -> Result<Self, GuestError> {
        self.into_cold_start(with.spec, &with.platform, with.wake)
    }

    fn test_restore(&self, spec: &Spec, wake: Wake) -> Result<Self::TestRestore, GuestError> {
        Ok(self
            .start_test_restore(spec, wake)?
            .on_behalf_of(self.pid()))
    }

    fn standby(
        &self,
        with: Launch<'_>,
        wanted: &Fingerprint,
        measures: BufferSizes,
    ) -> Result<Self::Standby, GuestError> {
        let secondary_buffers = || SecondaryBuffers::new(measures);
        self.start_standby(
            with.spec,
            &with.platform,
            wanted,
            secondary_buffers,
            with.wake,
        )
    }

    fn follower(
        &self,
        spec: &Spec,
        wanted: &Fingerprint,
    ) -> Result<Box<dyn StartingFollower<Self>>, Unmatched> {
        self.start_follower(spec, wanted)
    }

    fn descriptors(&self) -> Descriptors<'_> {
        Descriptors {
            net: self.net(),
            agent_port: self.agent_port(),
            events: self.monitor.as_fd(),
            exit: self.pidfd(),
        }
    }

    fn has_exited_within(&self, timeout: Duration) -> bool {
        self.exits_within(timeout)
    }

    fn kill(&mut self) {
        self.stop_tracker();
        self.end();
    }
}

impl HostedVm for xen::Guest {
    type TestRestore = xen::StateCheck;
    type Standby = Infallible;

    fn launch(with: Launch<'_>, how: Start) -> Result<Self, GuestError> {
        Self::start(with, how)
    }

    fn test_restore(&self, _: &Spec, wake: Wake) -> Result<xen::StateCheck, GuestError> {
        Ok(self.start_state_check(wake))
    }

    fn standby(
        &self,
        _: Launch<'_>,
        _: &Fingerprint,
        _: BufferSizes,
    ) -> Result<Infallible, GuestError> {
        Err(XenError::SharedRam.into())
    }

    fn follower(
        &self,
        _: &Spec,
        _: &Fingerprint,
    ) -> Result<Box<dyn StartingFollower<Self>>, Unmatched> {
        let detail = "compare mode does not support Xen: set sync_mode=adaptive";
        Err(Unmatched::because(Reason::Unsupported, detail))
    }

    fn descriptors(&self) -> Descriptors<'_> {
        Descriptors {
            net: self.net(),
            agent_port: self.agent_port(),
            events: self.monitor(),
            exit: self.exit(),
        }
    }

    fn next_poll(&self) -> Option<Instant> {
        Some(self.poll_due())
    }

    fn has_exited_within(&self, timeout: Duration) -> bool {
        self.exits_within(timeout)
    }

    fn kill(&mut self) {
        self.end();
    }
}

/// A hypervisor without standby VMs.
impl<V, T> Standby<V, T> for Infallible {
    fn outcome(&mut self) -> Option<Result<(), String>> {
        match *self {}
    }

    fn into_parts(self) -> (V, T) {
        match self {}
    }
}
