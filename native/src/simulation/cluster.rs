//! Simulates Pacemaker and the supervisors. Promotion requires proof that no other node runs the guest. Running unprotected
//! requires an outdated peer. Within these rules, actions and timing are random.

mod admin;

use std::rc::Rc;
use std::time::Duration;

use super::invariant::Invariant;
use super::node::Node;
use super::world::{NODES, World};
use crate::control::messages::Outcome;
use crate::control::{Command, ControlOutput, DemoteOutcome, Event, OkBody, PromoteMode, State};
use crate::support::fault::{Fault, rarely};

/// A command that awaits its reply.
#[derive(Debug, Clone)]
struct Pending {
    number: u64,
    node: usize,
    command: Command,
    since: Duration,
}

/// Progress of outdating the replicas of a frozen primary.
#[derive(Debug, Clone, Copy)]
struct Proof {
    owner: usize,
    /// The primary's connection count. The proof covers only replicas built over these connections.
    connections: u64,
    /// Hosts that have not answered yet.
    left: usize,
}

/// Builds the command that resumes the guest from the local copy.
fn hot_promote(generation: u64, connections: Option<u64>) -> Command {
    Command::Promote {
        mode: PromoteMode::Hot,
        generation,
        connections,
    }
}

pub(super) struct Cluster {
    world: Rc<World>,
    pub(super) nodes: [Option<Node>; NODES],
    instances: u128,
    /// The highest generation started or requested so far.
    generation: u64,
    /// The most recently started generation. Older replicas are outdated.
    begun: u64,
    /// The host that runs the guest, or is about to.
    owner: Option<usize>,
    /// A host that holds the only copy, stopped.
    parked: Option<usize>,
    pending: Vec<Pending>,
    commands: u64,
    /// The primary that has received an outdate notice from its secondary.
    outdated: Option<usize>,
    /// The guest on this host has powered itself off.
    ended: Option<usize>,
    proof: Option<Proof>,
}

impl Cluster {
    pub(super) fn new(world: &Rc<World>) -> Self {
        let mut cluster = Self {
            world: Rc::clone(world),
            nodes: Default::default(),
            instances: 0,
            generation: 0,
            begun: 0,
            owner: None,
            parked: None,
            pending: Vec::new(),
            commands: 0,
            outdated: None,
            ended: None,
            proof: None,
        };
        for node in 0..world.nodes {
            cluster.start(node);
        }
        cluster
    }

    pub(super) fn start(&mut self, node: usize) {
        self.instances += 1;
        let instance = self.instances;
        self.world
            .trace(|| format!("n{node} starts engine instance {instance}"));
        self.nodes[node] = Some(Node::start(&self.world, node, instance));
    }

    /// Kills the engine and its guest.
    pub(super) fn crash(&mut self, node: usize) {
        if self.nodes[node].take().is_some() {
            self.world.trace(|| format!("n{node} is down"));
            // A secondary's copy may be about to become the target of a resync.
            let is_another_whole = self.owner.is_some_and(|owner| owner != node);
            (self.world.copies[node].borrow_mut()).crash(self.world.one_in(2), is_another_whole);
        }
        self.forget(node);
    }

    fn forget(&mut self, node: usize) {
        let is_asked = |pending: &&Pending| {
            pending.node == node && matches!(pending.command, Command::Outdate { .. })
        };
        let asked = self.pending.iter().filter(is_asked).count();
        self.pending.retain(|pending| pending.node != node);
        // A crashed node loses its replica, so it no longer has to answer the outdate request.
        self.proof = self
            .proof
            .filter(|proof| proof.owner != node)
            .map(|proof| Proof {
                left: proof.left.saturating_sub(asked),
                ..proof
            });
        for place in [&mut self.owner, &mut self.parked, &mut self.outdated] {
            if *place == Some(node) {
                *place = None;
            }
        }
        self.world.oracle.borrow_mut().clear_replica(node);
        let network = &mut *self.world.network.borrow_mut();
        network.backlog[node].clear();
    }

    /// Runs one engine step and checks the result against the oracle.
    pub(super) fn step(&mut self, node: usize) {
        let Some(engine) = &mut self.nodes[node] else {
            return;
        };
        if engine.step() {
            engine.publish_status();
        } else {
            // Process the engine's final events and replies.
            self.process_events(node);
            self.crash(node);
        }
        self.process_events(node);
    }

    fn process_events(&mut self, node: usize) {
        while let Some(guest_events) = self.nodes[node].as_ref().and_then(Node::next_output) {
            match guest_events {
                ControlOutput::Event(Event::PeerOutdated { .. }) => self.outdated = Some(node),
                ControlOutput::Event(Event::GuestEnded { generation }) => {
                    self.ended = Some(node);
                    self.world
                        .trace(|| format!("n{node}: generation {generation} has ended"));
                    if let Some(timeline) = self.timeline(node) {
                        self.world.oracle.borrow_mut().ended(timeline);
                    }
                    self.check_all_released(node);
                }
                ControlOutput::Event(event) => self.world.trace(|| format!("n{node}: {event:?}")),
                ControlOutput::Reply(number, outcome) => self.handle_reply(number, &outcome),
            }
        }
    }

    fn handle_reply(&mut self, number: u64, outcome: &Outcome) {
        let Some(at) = self.pending.iter().position(|p| p.number == number) else {
            return;
        };
        let Pending {
            node,
            command,
            since,
            ..
        } = self.pending.remove(at);
        self.world
            .trace(|| format!("n{node}: {command:?} → {outcome:?}"));
        match (command, outcome) {
            (Command::Promote { generation, .. }, Outcome::Ok(_)) => {
                self.begun = generation;
                (self.parked, self.ended) = (None, None);
            }
            (
                Command::EnterSolo {
                    generation,
                    connections,
                },
                Outcome::Ok(_),
            ) => {
                if connections.is_some() {
                    self.check_proof();
                }
                self.begun = generation;
            }
            (Command::Outdate { .. }, Outcome::Ok(_)) => {
                if let Some(proof) = &mut self.proof {
                    proof.left -= 1;
                }
            }
            (Command::Outdate { .. }, Outcome::Error(_)) => self.proof = None,
            (
                Command::TakeOverDisks {
                    generation,
                    connections,
                    ..
                },
                Outcome::Ok(_),
            ) => self.order(node, hot_promote(generation, connections)),
            (Command::TakeOverDisks { .. } | Command::Promote { .. }, Outcome::Error(_)) => {
                self.owner = None;
            }
            (Command::Demote { timeout_ms, .. }, Outcome::Ok(OkBody::Demoted(outcome))) => {
                let is_late = self.world.elapsed() >= since + Duration::from_millis(timeout_ms);
                let is_only_copy = self.outdated == Some(node) && self.ended != Some(node);
                if *outcome == DemoteOutcome::Discarded && is_only_copy && !is_late {
                    let message = "demote discarded the only copy of the guest";
                    let mut oracle = self.world.oracle.borrow_mut();
                    oracle.violated(Invariant::Soundness, message.to_owned());
                }
                self.owner = self.owner.filter(|owner| *owner != node);
                if *outcome != DemoteOutcome::Discarded {
                    self.check_all_released(node);
                }
                self.parked = (*outcome == DemoteOutcome::Parked).then_some(node);
            }
            (Command::EnterSolo { .. }, Outcome::Error(_)) => {
                if let Some(timeline) = self.timeline(node) {
                    self.world.oracle.borrow_mut().refused_solo(timeline);
                }
            }
            _ => {}
        }
    }

    fn order(&mut self, node: usize, command: Command) {
        if let Some(engine) = &self.nodes[node] {
            self.commands += 1;
            self.world.trace(|| format!("n{node} ← {command:?}"));
            self.pending.push(Pending {
                number: self.commands,
                node,
                command: command.clone(),
                since: self.world.elapsed(),
            });
            engine.order(self.commands, command);
        }
    }

    fn promote(&mut self, node: usize, mode: PromoteMode) {
        // A switchover target must use the agreed generation, because the source may keep a replica for it.
        let given = (self.nodes[node].as_ref())
            .and_then(Node::swap_generation)
            .filter(|_| mode == PromoteMode::Hot);
        let generation = given.unwrap_or(self.generation + 1);
        self.generation = self.generation.max(generation);
        self.owner = Some(node);
        let command = Command::Promote {
            mode,
            generation,
            connections: None,
        };
        let disks_first = Command::TakeOverDisks {
            generation,
            connections: None,
            journal: None,
        };
        let skips_disk_takeover = mode == PromoteMode::Cold || self.world.one_in(2);
        self.order(
            node,
            if skips_disk_takeover {
                command
            } else {
                disks_first
            },
        );
    }

    /// Resumes the guest on a switchover target, whether or not the source has received the switchover ack.
    pub(super) fn take_over(&mut self) -> bool {
        let is_given = |node: &usize| {
            let is_promoted = |pending: &Pending| {
                pending.node == *node
                    && matches!(
                        pending.command,
                        Command::TakeOverDisks { .. } | Command::Promote { .. }
                    )
            };
            self.state(*node) == Some(State::HandedOver) && !self.pending.iter().any(is_promoted)
        };
        let Some(node) = (0..self.world.nodes).find(is_given) else {
            return false;
        };
        // With role reversal, the generation was allocated when the switchover began.
        let given = (self.nodes[node].as_ref()).and_then(Node::swap_generation);
        let generation = given.unwrap_or(self.generation + 1);
        self.generation = self.generation.max(generation);
        self.owner = Some(node);
        let connections = self.nodes[node].as_ref().map(Node::connections);
        self.order(node, hot_promote(generation, connections));
        true
    }

    /// Demotes `node`, usually with role reversal.
    fn demote(&mut self, node: usize, timeout_ms: u64) {
        let reverses_roles = !self.world.one_in(4);
        self.hand_over(node, timeout_ms, reverses_roles);
    }

    /// Starts a switchover from `node`. `reverses_roles` requests role reversal.
    pub(super) fn hand_over(&mut self, node: usize, timeout_ms: u64, reverses_roles: bool) {
        let swap_generation = reverses_roles.then_some(self.generation + 1);
        self.generation = self.generation.max(swap_generation.unwrap_or(0));
        let command = Command::Demote {
            timeout_ms,
            swap_generation,
        };
        self.order(node, command);
    }

    pub(super) fn state(&self, node: usize) -> Option<State> {
        self.nodes[node].as_ref().map(|engine| engine.state().1)
    }

    fn timeline(&self, node: usize) -> Option<u64> {
        self.world.machine(node).map(|m| m.borrow().at.timeline)
    }

    /// Checks that a permanently stopped guest has no unreleased output.
    fn check_all_released(&self, node: usize) {
        if let Some(machine) = self.world.machine(node) {
            let at = machine.borrow().at;
            self.world.oracle.borrow_mut().stopped(at);
        }
    }

    fn is_demoting(&self) -> bool {
        let is_demote = |pending: &Pending| matches!(pending.command, Command::Demote { .. });
        self.pending.len() == 1 && self.pending.iter().all(is_demote)
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Takes one recovery action, such as restarting an engine or promoting a node.
    pub(super) fn recover(&mut self) {
        if self.take_over() || self.is_waiting() {
            return;
        }
        for node in 0..self.world.nodes {
            if self.nodes[node].is_none() {
                return self.start(node);
            }
        }
        match self.owner {
            Some(owner) if self.state(owner) == Some(State::Ended) => {
                self.order(owner, Command::Stop {});
            }
            Some(owner) if self.state(owner) == Some(State::Frozen) && self.world.one_in(3) => {
                self.run_unprotected(owner);
            }
            // Simulate a slow supervisor that acts on a possibly stale outdate notice.
            Some(owner)
                if self.has_outdate_notice()
                    && self.world.one_in(rarely(6, Fault::StaleOutdateNotice, 60)) =>
            {
                self.outdated = None;
                self.enter_solo(owner, self.generation + 1, None);
            }
            Some(_) => {}
            None => self.promote_best(),
        }
    }

    /// Whether the primary has an outdate notice that its supervisor has not handled yet.
    pub(super) fn has_outdate_notice(&self) -> bool {
        self.outdated.is_some() && self.outdated == self.owner
    }

    /// Outdates the peers of a frozen primary. A later call uses the result to enter solo.
    fn run_unprotected(&mut self, owner: usize) {
        let alone = (self.nodes[owner].as_ref()).and_then(Node::connections_if_alone);
        let Some(connections) = alone else { return };
        let is_proven = |proof: &Proof| proof.owner == owner && proof.left == 0;
        let Some(proof) = self.proof.filter(is_proven) else {
            return self.outdate_peers(owner, connections);
        };
        if self.world.fault_free.get() || self.world.one_in(2) {
            self.proof = None;
            self.enter_solo(owner, self.generation + 1, Some(proof.connections));
        }
    }

    /// Lets a frozen primary enter solo after all other nodes are fenced.
    pub(super) fn peers_fenced(&mut self, node: usize) {
        let alone = (self.nodes[node].as_ref()).and_then(Node::connections_if_alone);
        if self.state(node) == Some(State::Frozen) && alone.is_some() {
            self.enter_solo(node, self.generation + 1, alone);
        }
    }

    /// Sends an outdate request to every running peer. A node that is down has no replica.
    fn outdate_peers(&mut self, owner: usize, connections: u64) {
        let others: Vec<usize> = (0..self.world.nodes)
            .filter(|&node| node != owner && self.nodes[node].is_some())
            .collect();
        self.proof = Some(Proof {
            owner,
            connections,
            left: others.len(),
        });
        let through = self.begun;
        for node in others {
            self.order(node, Command::Outdate { through });
        }
    }

    /// Checks that no current replica exists after the peers were reported outdated.
    fn check_proof(&self) {
        let has_replica =
            |node: &&Node| node.replica_generation() == Some(self.begun) && self.begun > 0;
        if let Some(node) = self.nodes.iter().flatten().find(has_replica) {
            let message = format!(
                "the guest runs unprotected while n{} has a replica of generation {}",
                node.number, self.begun
            );
            let mut oracle = self.world.oracle.borrow_mut();
            oracle.violated(Invariant::OutputCommit, message);
        }
    }

    /// Promotes the best candidate. The caller guarantees that no node runs the guest.
    fn promote_best(&mut self) {
        if let Some(node) = self.parked {
            return self.promote(node, PromoteMode::Hot);
        }
        let current = self.nodes.iter().flatten().filter_map(|node| {
            let generation = node.replica_generation()?;
            (generation >= self.begun).then_some((generation, node.number))
        });
        // The source of a role reversal has the later generation. It waits while its target has a copy, as in `mayRunOn`.
        if let Some((_, node)) = current.min() {
            return self.promote(node, PromoteMode::Hot);
        }
        let up: Vec<usize> = (0..self.world.nodes)
            .filter(|&node| self.state(node) == Some(State::Empty))
            .filter(|&node| self.world.copies[node].borrow().is_consistent)
            .collect();
        if !up.is_empty() {
            let node = up[self.world.below(up.len())];
            self.promote(node, PromoteMode::Cold);
        }
    }

    /// Picks another node. Consumes no random number if there is only one candidate.
    fn another(&self, node: usize) -> usize {
        let others = self.world.nodes - 1;
        let step = if others == 1 {
            0
        } else {
            self.world.below(others)
        };
        (node + 1 + step) % self.world.nodes
    }

    fn enter_solo(&mut self, node: usize, generation: u64, connections: Option<u64>) {
        self.generation = self.generation.max(generation);
        if let Some(timeline) = self.timeline(node) {
            self.world.oracle.borrow_mut().offer_solo(timeline);
        }
        let command = Command::EnterSolo {
            generation,
            connections,
        };
        self.order(node, command);
    }

    /// The host that runs the guest and its state, if it is known.
    pub(super) fn primary(&self) -> Option<(usize, State)> {
        let owner = self.owner?;
        Some((owner, self.state(owner)?))
    }
}
