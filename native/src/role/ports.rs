//! The interface between the roles and their environment. `host/` and the simulator implement it.

use std::io;
use std::time::SystemTime;

use super::{BufferSizes, SecondaryBuffers};
use crate::checkpoint::ScrubPace;
use crate::compare::{Reason, Unmatched};
use crate::guest::{GuestError, Standby, Start, StartingFollower, TestRestore, Vm};
use crate::link::{Accept, Dial, IncomingPeer, Link, Transport};
use crate::release::Device;
use crate::spec::{DriveChange, Machine, Spec};
use crate::support::clock::Clock;
use crate::wire::Fingerprint;
use crate::wire::references::{Key, random_key};

/// All external dependencies of a role.
pub trait Ports {
    /// Runs guests.
    type Vm: Vm;
    /// The time source.
    type Clock: Clock;
    /// The guest's network device.
    type Device: Device;
    /// The byte stream under a link.
    type Transport: Transport;
    /// Opens connections to peers.
    type Dialer: Dial<Self::Transport>;
    /// Accepts connections from peers.
    type Accept: Accept<Self::Transport>;
    /// A temporary QEMU for a test restore.
    type TestRestore: TestRestore;
    /// A standby QEMU that shares the guest's RAM, for role reversal.
    type Standby: Standby<Self::Vm, SecondaryBuffers>;

    /// Starts a guest with its vCPUs stopped.
    ///
    /// # Errors
    /// If the guest fails to start. Its resources are cleaned up.
    fn start_guest(&self, spec: &Spec, how: Start) -> Result<Self::Vm, GuestError>;

    /// Replaces the guest of an empty secondary with one for a cold start.
    ///
    /// # Errors
    /// See [`Ports::start_guest`].
    fn start_cold(&self, spec: &Spec, waiting: Self::Vm) -> Result<Self::Vm, GuestError> {
        drop(waiting);
        self.start_guest(spec, Start::Cold)
    }

    /// Announces that the engine exits as soon as the role has ended.
    fn prepare_exit(&self) {}

    /// Prepares a test restore on the RAM of `guest`. [`Ready::commands`] signals the result.
    ///
    /// # Errors
    /// If the test restore cannot be started.
    fn start_test_restore(
        &self,
        spec: &Spec,
        guest: &Self::Vm,
    ) -> Result<Self::TestRestore, GuestError>;

    /// Starts a standby QEMU on the RAM of the running `guest` and allocates the secondary's buffers. Its fingerprint
    /// must match `wanted`. [`Ready::commands`] signals completion.
    ///
    /// # Errors
    /// If the preparation cannot be started.
    fn start_standby(
        &self,
        spec: &Spec,
        guest: &Self::Vm,
        wanted: &Fingerprint,
        measures: BufferSizes,
    ) -> Result<Self::Standby, GuestError>;

    /// Starts a follower of the waiting `guest`, for compare mode. Its fingerprint must match `wanted`. [`Ready::commands`] signals
    /// completion.
    ///
    /// # Errors
    /// The reason why this guest cannot have a follower.
    fn start_follower(
        &self,
        _: &Spec,
        _guest: &Self::Vm,
        _wanted: &Fingerprint,
    ) -> Result<Box<dyn StartingFollower<Self::Vm>>, Unmatched> {
        let detail = "compare mode does not support this hypervisor: set sync_mode=adaptive";
        Err(Unmatched::because(Reason::Unsupported, detail))
    }

    /// Obtains the definition of the guest that `caller` runs, for the next QEMU. `own` describes the current one.
    fn adopt_definition(
        &self,
        caller: PeerCaller<Self>,
        _own: &Fingerprint,
    ) -> Adoption<PeerCaller<Self>> {
        Adoption::Unchanged(caller, None)
    }

    /// Adds a completed drive change to the running definition, and records it for a cold boot.
    ///
    /// # Errors
    /// If the record cannot be written. The running definition has the change anyway.
    fn record_drive_change(&self, _change: &DriveChange) -> io::Result<()> {
        Ok(())
    }

    /// Discards an adopted definition before a cold boot. Returns the configured machine, or `None` to keep the current one.
    ///
    /// # Errors
    /// If a boot file cannot be read.
    fn configured_machine(&self) -> Result<Option<Machine>, GuestError> {
        Ok(None)
    }

    /// Whether an update has replaced the executable that `guest` runs.
    fn is_executable_replaced(&self, _guest: &Self::Vm) -> bool {
        false
    }

    /// Asks the guest agent to power the guest off. Called only if the machine has the channel.
    fn request_agent_shutdown(&self) {}

    /// Whether the host can spare `bytes` for a buffer that only makes checkpoints faster.
    fn has_spare_memory(&self, bytes: usize) -> bool;

    /// Whether the host has `bytes` for a buffer that replication needs. This leaves a much smaller reserve.
    fn has_memory(&self, bytes: usize) -> bool;

    /// The number of threads that help to encode a large checkpoint.
    fn encoding_workers(&self) -> usize {
        0
    }

    /// A secret key for the references of one connection.
    fn reference_key(&self) -> Option<Key> {
        random_key()
    }

    /// Asks the initial syncs of this host to yield the link for a moment.
    fn request_link(&self) {}

    /// The time of the last such request by any engine of this host.
    fn last_link_request(&self) -> Option<SystemTime> {
        None
    }

    /// How fast a primary compares the replica's RAM with the guest's.
    fn scrub_pace(&self) -> ScrubPace;

    /// Flushes the learned entries from the forwarding database of `bridge`.
    ///
    /// # Errors
    /// If the kernel rejects the request.
    fn flush_bridge_fdb(&self, bridge: &str) -> io::Result<()>;

    /// Starts to do the same for an Open vSwitch bridge.
    ///
    /// # Errors
    /// If the flush cannot be started.
    fn flush_openvswitch_fdb(&self, _bridge: &str) -> io::Result<()> {
        Ok(())
    }
}

/// The outcome of [`Ports::adopt_definition`] for the connection `C`.
pub enum Adoption<C> {
    /// The transfer has started. When the transfer ends, the listener returns the connection again.
    Fetching,
    /// The next QEMU will have the definition.
    Restart(C),
    /// The current QEMU stays. The text says why the definition is unusable, if it is.
    Unchanged(C, Option<String>),
}

/// A link over the transport of `P`.
pub type PeerLink<P> = Link<<P as Ports>::Transport>;

/// An incoming connection over the transport of `P`.
pub type PeerCaller<P> = IncomingPeer<<P as Ports>::Transport>;

/// The event sources that are ready. A spurious flag is harmless, and a missed one is handled in the next iteration.
#[expect(
    clippy::struct_excessive_bools,
    reason = "a set of six independent flags, as poll(2) returns it"
)]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Ready {
    /// The link is readable, or writable with data queued.
    pub link: bool,
    /// The guest has output.
    pub guest: bool,
    /// Inbound packets are queued.
    pub inbound: bool,
    /// A command, an incoming connection or a dial result is queued.
    pub commands: bool,
    /// Guest events are available.
    pub guest_events: bool,
    /// The VM has exited.
    pub guest_exited: bool,
}
