//! The ports that only the event loops need. `host/` implements them. The simulator calls each role's `step` directly.

use std::os::fd::BorrowedFd;
use std::time::Duration;

use super::Fatal;
use super::ports::{PeerLink, Ports, Ready};
use crate::disk::ServedRole;
use crate::release::Egress;
use crate::spec::Spec;

/// The optional event sources of a running guest that the primary can serve now.
#[derive(Debug, Clone, Copy)]
pub struct Interests {
    /// Packets from the guest.
    pub output: bool,
    /// Packets from the network.
    pub inbound: bool,
    /// Input for the guest agent.
    pub agent_input: bool,
}

/// Waits for events, and provides the host's services to a role.
pub trait Runtime: Ports + Sized + 'static {
    /// The services of one role.
    type Services: RoleServices<Self::Vm>;

    /// Starts the services. They end when the result is dropped.
    fn start_services(&self, spec: &Spec, guest: &Self::Vm, role: ServedRole) -> Self::Services;

    /// Waits for an event of a primary, and relays the guest agent's traffic.
    ///
    /// # Errors
    /// [`Fatal::Poll`].
    fn wait_as_primary(
        &self,
        guest: &Self::Vm,
        link: Option<&PeerLink<Self>>,
        egress: &Egress<Self::Device>,
        interests: Interests,
        timeout: Duration,
    ) -> Result<Ready, Fatal>;

    /// Waits for an event of a former primary that only forwards inbound packets. Commands stay signalled for the next role.
    ///
    /// # Errors
    /// [`Fatal::Poll`].
    fn wait_as_forwarder(
        &self,
        link: Option<&PeerLink<Self>>,
        egress: &Egress<Self::Device>,
        timeout: Duration,
    ) -> Result<Ready, Fatal>;

    /// Waits for an event of a secondary, or of its `follower`.
    ///
    /// # Errors
    /// [`Fatal::Poll`].
    fn wait_as_secondary(
        &self,
        guest: &Self::Vm,
        follower: Option<BorrowedFd<'_>>,
        link: Option<&PeerLink<Self>>,
        egress: &Egress<Self::Device>,
        timeout: Duration,
    ) -> Result<Ready, Fatal>;

    /// Opens the guest agent socket unless it is open. Returns the reason, once, if a shutdown through the agent has failed.
    fn open_agent(&self) -> Option<&'static str>;

    /// Closes the guest agent socket.
    fn close_agent(&self);

    /// Whether `error` is a consequence of the VM's exit. This may wait briefly for the exit.
    fn has_exited(&self, guest: &Self::Vm, error: &Fatal) -> bool;

    /// Destroys the VM without waiting for its exit.
    fn kill(&self, guest: &mut Self::Vm);

    /// Drops `value` without delaying the caller.
    fn drop_in_background(&self, value: impl Send + 'static);
}

/// The host's services for the VM `V`: the disk server, CPU tuning and the return of unused memory.
pub trait RoleServices<V> {
    /// Adapts the host's CPUs to the rate of `commits`, the total number of checkpoints and matched packets. Call this in every
    /// iteration.
    fn tune_cpus(&mut self, spec: &Spec, guest: &V, commits: u64);

    /// Returns unused memory to the kernel after a period with little work. `release_buffers` does that for the role's own buffers.
    /// Call this in every iteration.
    fn release_memory_if_quiet(&mut self, release_buffers: impl FnOnce());

    /// Opens the disk replicas if a client of the disk server waits for them. Drops the request unless the replica
    /// `is_complete`.
    fn serve_open_request(&self, guest: &V, is_complete: bool);
}
