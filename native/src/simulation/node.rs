//! One simulated host: the real engine roles on simulated ports.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::handshake::{SimulatedDialer, SimulatedListener};
use super::invariant::Invariant;
use super::machine::{
    SimulatedStandby, SimulatedStart, SimulatedTestRestore, SimulatedVm, medium_after, medium_in,
};
use super::network::SimulatedTransport;
use super::oracle::{Promotable, ReplicaReport};
use super::outputs::BULK_BYTES;
use super::world::{VirtualClock, World};
use crate::checkpoint::{ScrubPace, Statistics, SyncMode};
use crate::compare::Unmatched;
use crate::control::{
    Command, ControlOutput, MockControl, PendingCommand, Role as ShownRole, SharedStatus, State,
};
use crate::guest::accel::Accel;
use crate::guest::dirty::choice::Kind;
use crate::guest::{GuestError, Platform, Start, StartingFollower};
use crate::limits::Sizes;
use crate::release::{Device, Egress};
use crate::role::{
    Adoption, BufferSizes, Engine, Fatal, LinkRevisions, Next, PeerCaller, Ports, Primary, Ready,
    Secondary, SecondaryBuffers, StepOutcome,
};
use crate::run::first_status;
use crate::spec::{DriveChange, Peer, Spec};
use crate::support::alive::Alive;
use crate::support::fault::{Fault, rarely};
use crate::wire::Fingerprint;
use crate::wire::references::Key;

/// The ports of a simulated engine.
pub(super) struct Simulated {
    world: Rc<World>,
    node: usize,
}

impl Ports for Simulated {
    type Vm = SimulatedVm;
    type Clock = VirtualClock;
    type Device = SimulatedDevice;
    type Transport = SimulatedTransport;
    type Dialer = SimulatedDialer;
    type Accept = SimulatedListener;
    type TestRestore = SimulatedTestRestore;
    type Standby = SimulatedStandby;

    fn start_guest(&self, _: &Spec, how: Start) -> Result<SimulatedVm, GuestError> {
        Ok(SimulatedVm::start(&self.world, self.node, how))
    }

    fn start_test_restore(
        &self,
        _: &Spec,
        guest: &SimulatedVm,
    ) -> Result<SimulatedTestRestore, GuestError> {
        Ok(SimulatedTestRestore::new(guest))
    }

    fn start_standby(
        &self,
        _: &Spec,
        guest: &SimulatedVm,
        _: &Fingerprint,
        measures: BufferSizes,
    ) -> Result<SimulatedStandby, GuestError> {
        let secondary_buffers =
            SecondaryBuffers::new(measures).expect("allocate the secondary's buffers");
        Ok(SimulatedStandby::new(guest, secondary_buffers))
    }

    fn start_follower(
        &self,
        _: &Spec,
        guest: &SimulatedVm,
        _: &Fingerprint,
    ) -> Result<Box<dyn StartingFollower<SimulatedVm>>, Unmatched> {
        Ok(Box::new(SimulatedStart::new(guest)))
    }

    fn adopt_definition(
        &self,
        caller: PeerCaller<Self>,
        _: &Fingerprint,
    ) -> Adoption<PeerCaller<Self>> {
        self.world.media[self.node].replace(medium_in(&caller.hello.fingerprint));
        Adoption::Restart(caller)
    }

    fn record_drive_change(&self, change: &DriveChange) -> io::Result<()> {
        self.world.media[self.node].replace(medium_after(change));
        Ok(())
    }

    /// The staging area rarely grows, so that many checkpoints exceed it.
    fn has_spare_memory(&self, bytes: usize) -> bool {
        (bytes < 32 << 10) != self.world.one_in(16)
    }

    fn has_memory(&self, _: usize) -> bool {
        self.world.fault_free.get() || !self.world.one_in(8)
    }

    fn reference_key(&self) -> Option<Key> {
        (self.world.has_references.get())
            .then(|| self.world.with_rng(|rng| rng.u128(..).to_le_bytes()))
    }

    fn scrub_pace(&self) -> ScrubPace {
        ScrubPace::Fixed(8 << 20)
    }

    fn flush_bridge_fdb(&self, _: &str) -> io::Result<()> {
        Ok(())
    }
}

/// A simulated TAP device that reports every released packet to the oracle.
pub(super) struct SimulatedDevice {
    world: Rc<World>,
    node: usize,
}

impl Device for SimulatedDevice {
    fn name(&self, _: &[u8]) -> &'static str {
        "simulated"
    }

    fn send(&self, packet: &[u8]) -> io::Result<()> {
        let machine = self.world.machine(self.node);
        let at = machine.and_then(|machine| machine.borrow().place());
        self.world.oracle.borrow_mut().left(self.node, at, packet);
        Ok(())
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        let frame = self.world.inbound[self.node].borrow_mut().pop_front();
        Ok(frame.map(|frame| {
            let length = frame.len().min(into.len());
            into[..length].copy_from_slice(&frame[..length]);
            length
        }))
    }
}

enum Role {
    Secondary(Box<Secondary<Simulated>>),
    Primary(Box<Primary<Simulated>>),
}

/// A host on which an engine runs.
pub(super) struct Node {
    pub(super) number: usize,
    world: Rc<World>,
    engine: Engine<Simulated>,
    role: Option<Role>,
    commands: Sender<PendingCommand>,
    /// Number of commands that the engine has not read yet.
    pending_commands: Cell<usize>,
    /// The expired deadline that the primary's last step has left unchanged.
    unhandled: Option<Instant>,
    mock_control: MockControl,
}

fn spec(node: usize, nodes: usize) -> Spec {
    static GOLDEN: OnceLock<Spec> = OnceLock::new();
    let golden = GOLDEN.get_or_init(|| {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../test/contract/spec/engine.json"
        );
        let text = std::fs::read(path).expect("read the golden specification");
        serde_json::from_slice(&text).expect("parse the golden specification")
    });
    let mut spec = golden.clone();
    spec.node = format!("n{node}");
    spec.supervisor = None;
    let others = (0..nodes).filter(|&other| other != node);
    spec.peers = others
        .map(|other| Peer {
            node: format!("n{other}"),
            ..golden.peers[0].clone()
        })
        .collect();
    spec
}

impl Node {
    /// Starts a new engine instance as a secondary.
    pub(super) fn start(world: &Rc<World>, number: usize, instance: u128) -> Self {
        let (id, ports) = (
            Uuid::from_u128(instance),
            Simulated {
                world: Rc::clone(world),
                node: number,
            },
        );
        let platform = Platform::of(Accel::Tcg, Kind::PageTables);
        let mut spec = spec(number, world.nodes);
        let (hold_bytes, staging_pages) = world.with_rng(|rng| {
            spec.tuning.freeze_timeout_ms = [0, 300, 60_000][rng.usize(0..3)];
            let hold = [1_500, 6_000, 40_000, 1 << 20][rng.usize(0..4)];
            let hold = rarely(hold, Fault::LastAlthoughOutputsWait, 1_500);
            (hold, [4, 16, 64][rng.usize(0..3)])
        });
        spec.limits.hold_bytes = hold_bytes;
        if let Some(flush) = world.compare {
            (spec.tuning.sync_mode, spec.tuning.flush) = (SyncMode::Compare, flush);
        }
        let mock_control = MockControl::new();
        let (commands, inbox) = channel();
        let shared_status =
            SharedStatus::new(first_status(&spec, id, &platform, 1), Alive::default());
        let engine = Engine {
            tuning: spec.tuning,
            spec,
            id,
            ports,
            clock: VirtualClock(Rc::clone(world)),
            kernel: "simulated".to_owned(),
            sizes: Sizes {
                staging_pages,
                pre_copy_pages: staging_pages / 8,
                device_state_bytes: 8192,
                delta_cache_pages: 16,
                initial_sync_chunk_pages: 3,
                assembly_bytes: 1 << 12,
                // A third of the engines always allow a second checkpoint in flight.
                distant_acks: if staging_pages == 16 { 0 } else { 32 },
                scrub_pages: 5,
                batch_pages: 3,
                scattered_pages: 2,
                staging_kept: Duration::from_millis(20),
                growth_step_bytes: if world.lacks_memory { 64 } else { 1 << 30 },
                bulk_bytes: BULK_BYTES,
                window_blocks: 5,
            },
            shared_status,
            events: mock_control.events(),
            commands: inbox,
            egress: Egress::new(SimulatedDevice {
                world: Rc::clone(world),
                node: number,
            }),
            dialer: SimulatedDialer::new(world),
            listener: SimulatedListener::new(world, number),
            statistics: Statistics::new(),
            promotion: None,
            failed_guest: None,
            outdated_through: 0,
            accepted_generations: 0..=u64::MAX,
            link_revisions: LinkRevisions::default(),
        };
        let secondary = Secondary::start(&engine, None).expect("a simulated guest starts");
        Self {
            number,
            world: Rc::clone(world),
            engine,
            role: Some(Role::Secondary(Box::new(secondary))),
            commands,
            pending_commands: Cell::new(0),
            unhandled: None,
            mock_control,
        }
    }

    /// The engine's connection count, or `None` while a peer is connected.
    pub(super) fn connections_if_alone(&self) -> Option<u64> {
        let mut connected = false;
        self.engine
            .shared_status
            .update(|status| connected = status.peer.connected);
        (!connected).then(|| self.engine.connections())
    }

    /// How many connections its engine has had.
    pub(super) fn connections(&self) -> u64 {
        self.engine.connections()
    }

    pub(super) fn ram_mismatches(&self) -> usize {
        let mut pages = 0;
        self.engine
            .shared_status
            .update(|status| pages = status.ram_mismatches);
        usize::try_from(pages).expect("a guest has few pages")
    }

    /// Runs one engine step. Returns false if the engine has exited.
    pub(super) fn step(&mut self) -> bool {
        let Some(role) = self.role.take() else {
            return false;
        };
        let ready = self.ready(&role);
        let next = match role {
            Role::Secondary(secondary) => match secondary.step(&mut self.engine, ready) {
                Ok(StepOutcome::Stay(secondary)) => {
                    self.role = Some(Role::Secondary(secondary));
                    self.check_bases();
                    None
                }
                Ok(StepOutcome::Leave(next)) => Some(next),
                Err(error) => {
                    self.world.trace(|| format!("n{}: {error}", self.number));
                    return false;
                }
            },
            Role::Primary(mut primary) => match self.primary_turn(&mut primary, ready) {
                Ok(None) => {
                    self.role = Some(Role::Primary(primary));
                    None
                }
                Ok(Some(next)) => Some(next),
                Err(error) => {
                    self.world.trace(|| format!("n{}: {error}", self.number));
                    return false;
                }
            },
        };
        match next {
            None => {}
            Some(Next::Stopped) => return false,
            Some(Next::Primary(primary)) => {
                if primary.state().1 == State::Ended {
                    self.world
                        .oracle
                        .borrow_mut()
                        .promoted_powered_off(self.number);
                }
                self.role = Some(Role::Primary(primary));
            }
            Some(Next::Replica(left)) => {
                let secondary = Secondary::from_retained(&self.engine, *left);
                self.role = Some(Role::Secondary(Box::new(secondary)));
            }
            Some(Next::Secondary(caller)) => {
                let secondary =
                    Secondary::start(&self.engine, caller).expect("a simulated guest starts");
                self.role = Some(Role::Secondary(Box::new(secondary)));
            }
        }
        true
    }

    /// Whether the engine's peer has acknowledged disk writes that it has not stored.
    fn is_peer_storing_epoch(&self) -> bool {
        let peer = self.engine.shared_status.snapshot().peer.node;
        peer.map(|name| name[1..].parse().expect("a node name has a number"))
            .and_then(|number| self.world.machine(number))
            .is_some_and(|machine| machine.borrow().is_storing_epoch())
    }

    pub(super) fn last_error(&self) -> Option<String> {
        self.engine.shared_status.snapshot().last_error
    }

    /// Reports a wrong delta base or reference. The secondary rejects it, but the primary must never send one.
    fn check_bases(&self) {
        let mut oracle = self.world.oracle.borrow_mut();
        let is_wrong = |error: &String| {
            error.contains("does not match the peer's delta base")
                || (error.contains("reference") && oracle.planted.is_empty())
        };
        if let Some(message) = self.last_error().filter(is_wrong) {
            oracle.violated(Invariant::Soundness, message);
        }
    }

    fn primary_turn(
        &mut self,
        primary: &mut Primary<Simulated>,
        ready: Ready,
    ) -> Result<Option<Next<Simulated>>, Fatal> {
        let (was_building, was_over) = (primary.builds_replica(), primary.is_over());
        let began = self.engine.now();
        let due = primary.next_deadline(began);
        let outcome = primary.step(&mut self.engine, ready);
        let still_due = primary.next_deadline(self.engine.now());
        let (_, state) = primary.state();
        let mut oracle = self.world.oracle.borrow_mut();
        let is_only_copy = was_building || matches!(state, State::Solo | State::Syncing);
        let machine = self.world.machine(self.number);
        let is_healthy = machine.as_ref().is_some_and(|machine| {
            let machine = machine.borrow();
            !machine.dead && !machine.dying
        });
        if let Err(Fatal::Guest(error)) = &outcome
            && is_only_copy
            && is_healthy
        {
            let message = format!("the engine terminated the only copy: {error}");
            oracle.violated(Invariant::Soundness, message);
        }
        if matches!(outcome, Err(Fatal::Disk(_))) && self.connections_if_alone().is_some() {
            let message = "the engine terminated the only copy after a disk error".to_owned();
            oracle.violated(Invariant::Soundness, message);
        }
        if matches!(outcome, Err(Fatal::Disk(_))) && self.is_peer_storing_epoch() {
            let message =
                "the engine terminated the guest while the secondary's disk could still fail";
            oracle.violated(Invariant::Soundness, message.to_owned());
        }
        // One step can meet a deadline and create another with the same time, so only a repetition counts.
        let is_running = matches!(outcome, Ok(None)) && !primary.is_forwarding();
        let unhandled = (is_running && due < began && due == still_due).then_some(due);
        if std::mem::replace(&mut self.unhandled, unhandled) == Some(due) && unhandled.is_some() {
            let message = "an expired deadline was not handled, so the event loop would spin";
            oracle.violated(Invariant::Soundness, message.to_owned());
        }
        if self.ram_mismatches() > oracle.planted.len() {
            let message = "the scrub reported a page that was not planted".to_owned();
            oracle.violated(Invariant::NoFalseAlarm, message);
        }
        if was_over && primary.builds_replica() {
            let message = "initial sync started for a powered-off guest with no buffered output";
            oracle.violated(Invariant::Soundness, message.to_owned());
        }
        if outcome.is_ok() && machine.is_some_and(|machine| machine.borrow().writing) {
            let message = "QEMU is blocked because the engine did not read the device state";
            oracle.violated(Invariant::Soundness, message.to_owned());
        }
        outcome
    }

    /// Simulates `poll`, occasionally reporting readiness one step late.
    fn ready(&self, role: &Role) -> Ready {
        let usually = |world: &World| !world.one_in(8);
        let is_dead = self
            .world
            .machine(self.number)
            .is_none_or(|m| m.borrow().dead);
        // Deliver events that can stop a secondary in a separate step. Otherwise it could send an ack and exit before the
        // oracle has checked its replica.
        if matches!(role, Role::Secondary(_)) && self.world.one_in(2) {
            self.pending_commands.set(0);
            return Ready {
                commands: true,
                guest_exited: is_dead,
                ..Ready::default()
            };
        }
        let is_forwarding = matches!(role, Role::Primary(primary) if primary.is_forwarding());
        let is_primary = matches!(role, Role::Primary(_));
        let commands = if is_forwarding {
            self.pending_commands.get() > 0
        } else {
            is_primary && usually(&self.world)
        };
        if commands {
            self.pending_commands.set(0);
        }
        Ready {
            link: usually(&self.world),
            guest: usually(&self.world),
            inbound: usually(&self.world),
            commands,
            guest_events: true,
            guest_exited: is_primary && is_dead,
        }
    }

    /// Reports this node's replica to the oracle.
    pub(super) fn publish_status(&self) {
        let mut oracle = self.world.oracle.borrow_mut();
        let Some(Role::Secondary(secondary)) = &self.role else {
            return oracle.clear_replica(self.number);
        };
        let Some(machine) = self.world.machine(self.number) else {
            return oracle.clear_replica(self.number);
        };
        let replica = secondary.replica();
        if !replica.is_complete() {
            return oracle.clear_replica(self.number);
        }
        let machine = &mut *machine.borrow_mut();
        oracle.check_replica(
            self.number,
            &ReplicaReport {
                generation: replica.generation,
                epoch: replica.epoch,
                device_state: &replica.device_state,
                ram: &machine.ram,
                written_to: std::mem::take(&mut machine.written_to),
            },
        );
        let promotable = match secondary.follower_state() {
            (_, true) => Promotable::Nothing,
            (true, false) => Promotable::Follower,
            (false, false) => Promotable::Replica,
        };
        oracle.check_promotable(self.number, promotable);
    }

    pub(super) fn order(&self, number: u64, command: Command) {
        let order = self.mock_control.order(number, command);
        self.pending_commands.set(self.pending_commands.get() + 1);
        // The engine's end of the channel lives as long as the node.
        let _ = self.commands.send(order);
    }

    pub(super) fn spec(&self) -> &Spec {
        &self.engine.spec
    }

    pub(super) fn next_output(&self) -> Option<ControlOutput> {
        self.mock_control.next_output()
    }

    /// The role and state that the engine reports.
    pub(super) fn state(&self) -> (ShownRole, State) {
        match &self.role {
            Some(Role::Primary(primary)) if primary.is_forwarding() => {
                (ShownRole::Secondary, State::Empty)
            }
            Some(Role::Primary(primary)) => primary.state(),
            Some(Role::Secondary(secondary)) => {
                (ShownRole::Secondary, secondary.replica().state.shown())
            }
            None => (ShownRole::Secondary, State::Empty),
        }
    }

    /// The generation agreed for role reversal, if any.
    pub(super) fn swap_generation(&self) -> Option<u64> {
        self.engine.shared_status.snapshot().swap_generation
    }

    /// Generation of the replica, if there is a complete one.
    pub(super) fn replica_generation(&self) -> Option<u64> {
        match &self.role {
            Some(Role::Secondary(secondary)) if secondary.replica().is_complete() => {
                Some(secondary.replica().generation)
            }
            _ => None,
        }
    }

    /// Whether a primary is connected.
    pub(super) fn is_connected_secondary(&self) -> bool {
        matches!(&self.role, Some(Role::Secondary(secondary)) if secondary.is_connected())
    }

    /// Number of packets that wait for an ack.
    pub(super) fn held_packets(&self) -> usize {
        match &self.role {
            Some(Role::Primary(primary)) => primary.held_packets(),
            _ => 0,
        }
    }
}
