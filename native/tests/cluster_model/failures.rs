//! Failures, administrator commands and repairs.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::state::{Engine, Mode, NODES, Node, Operation, Orphan, State, Step, other};

/// Kinds of events that a search may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    SyncLink,
    ClusterLink,
    BothLinks,
    Node,
    Engine,
    /// The engine of a running guest dies, and its Xen domain remains.
    Orphan,
    /// As `Orphan`, but the domain cannot be destroyed.
    StuckOrphan,
    Supervisor,
    ClusterStack,
    Fencing,
    StopSecondary,
    /// An action times out, and Pacemaker restarts the healthy instance.
    Timeout,
    /// For protect=false, a protected primary creates its constraint and its outdate request.
    EarlyRequest,
    PromoteByHand,
    /// A switchover with role reversal.
    SwitchOver,
    /// A switchover with role reversal in which the link fails before the offer arrives.
    LostOffer,
    /// As `LostOffer`, but caused by a crash of the target.
    TargetDies,
    /// A switchover without role reversal.
    HandOver,
    /// `pacemaker-attrd` restarts, so the node must republish its outdate request or acknowledgement.
    Attributes,
    /// An administrator or a fencing device falsely confirms that a host is off.
    FalseConfirmation,
    /// The CIB manager of an isolated node restarts. It keeps the configuration but loses the status section.
    Cib,
    /// Both hosts lose power.
    PowerCut,
    /// The operator gives quorum to a node whose peer is off.
    UnblockQuorum,
    /// `kemari force-boot`, after `pcs quorum unblock` if the peer is off.
    ForceBoot,
    /// The operator takes a snapshot of a host's disks and records.
    Snapshot,
    /// That host returns to it while it is off.
    RollBack,
    /// Only its disk returns, and its records stay.
    RollBackDisk,
    /// The clock of a protected primary is ahead for a moment.
    ClockStep,
    /// The files of a host that is off get the present time, as after `cp -r`.
    LoseFileTimes,
    /// Each node has its own data before the first start.
    DifferentDisks,
    /// `kemari restore` fails after it has written a part of the disks.
    InterruptedRestore,
}

/// The default events. The sets below add failed switchovers, CIB loss and false confirmations.
pub const ALL_EVENTS: &[Event] = &[
    Event::SyncLink,
    Event::ClusterLink,
    Event::BothLinks,
    Event::Node,
    Event::Engine,
    Event::Supervisor,
    Event::ClusterStack,
    Event::Fencing,
    Event::StopSecondary,
    Event::PromoteByHand,
    Event::SwitchOver,
    Event::HandOver,
];

/// Interrupted switchovers, combined with lost attributes.
pub const FAILED_SWITCHOVERS: &[Event] = &[
    Event::TargetDies,
    Event::LostOffer,
    Event::Attributes,
    Event::SyncLink,
    Event::Node,
    Event::Supervisor,
];

/// Link and node failures, combined with loss of the CIB status.
pub const WITH_LOST_CIB: &[Event] = &[
    Event::SyncLink,
    Event::ClusterLink,
    Event::BothLinks,
    Event::Node,
    Event::Cib,
];

/// Link and node failures, combined with false fencing confirmations.
pub const WITH_FALSE_CONFIRMATIONS: &[Event] = &[
    Event::SyncLink,
    Event::ClusterLink,
    Event::BothLinks,
    Event::Node,
    Event::FalseConfirmation,
];

/// Restarts after a timeout, combined with failures and switchovers.
pub const WITH_TIMEOUTS: &[Event] = &[
    Event::Timeout,
    Event::SyncLink,
    Event::BothLinks,
    Event::Node,
    Event::Engine,
    Event::SwitchOver,
];

impl Cluster {
    pub fn events(&self, state: &State, actions: &mut Vec<Action>) {
        if state.events >= self.events_max {
            return;
        }
        let next = usize::from(state.events);
        let events = if self.is_ordered {
            &self.events[next..=next]
        } else {
            self.events
        };
        for event in events {
            match event {
                Event::SyncLink if state.sync_link => actions.push(Action::CutSyncLink),
                Event::ClusterLink if state.cluster_link => actions.push(Action::CutClusterLink),
                Event::BothLinks if state.sync_link && state.cluster_link => {
                    actions.push(Action::CutBothLinks);
                }
                Event::PowerCut if state.hosts.iter().all(|host| host.powered) => {
                    actions.push(Action::CutPower);
                }
                Event::DifferentDisks
                    if state.events == 0
                        && Self::are_at_rest(state)
                        && Self::is_first_start(state) =>
                {
                    actions.push(Action::WriteDifferentDisks);
                }
                Event::ClockStep if Self::is_replicating(state) => actions.push(Action::StepClock),
                Event::Fencing if state.fencing_works => actions.push(Action::BreakFencing),
                _ => actions.extend(
                    NODES
                        .into_iter()
                        .filter_map(|node| self.event_of(state, *event, node)),
                ),
            }
        }
    }

    fn event_of(&self, state: &State, event: Event, node: Node) -> Option<Action> {
        let host = &state.hosts[node];
        let is_idle = Self::is_idle(state, node);
        match event {
            Event::Node => host.powered.then_some(Action::CrashNode { node }),
            Event::Engine => (host.engine != Engine::None).then_some(Action::CrashEngine { node }),
            Event::Orphan | Event::StuckOrphan => {
                let orphan = match event {
                    Event::Orphan => Orphan::Running,
                    _ => Orphan::Stuck,
                };
                (host.engine.is_primary()).then_some(Action::OrphanGuest { node, orphan })
            }
            // An idle supervisor loses no state in a crash.
            Event::Supervisor => {
                (host.step != Step::Idle).then_some(Action::CrashSupervisor { node })
            }
            Event::ClusterStack => {
                (state.is_in_cluster(node)).then_some(Action::CrashCluster { node })
            }
            Event::StopSecondary => {
                let is_secondary = host.operation == Operation::Unpromoted
                    && !matches!(host.engine, Engine::None | Engine::Parked { .. });
                (is_secondary && is_idle && state.are_members())
                    .then_some(Action::StopSecondary { node })
            }
            Event::Timeout => Self::defer_stop(state, node),
            Event::EarlyRequest => {
                let is_free = (self.read(state, node)).is_some_and(|cib| cib.constraint.is_none());
                (is_free && Self::can_switch_over(state, node))
                    .then_some(Action::RequestEarly { node })
            }
            Event::PromoteByHand => {
                let is_secondary = !host.engine.is_primary() && host.engine != Engine::None;
                (is_secondary && is_idle && self.may_be_promoted(state, node))
                    .then_some(Action::PromoteByHand { node })
            }
            Event::Attributes => {
                let has_attributes = host.outdate_request.is_some() || host.outdate_ack.is_some();
                (has_attributes && state.is_in_cluster(node))
                    .then_some(Action::LoseAttributes { node })
            }
            Event::Cib => {
                let is_alone = state.is_in_cluster(node) && !state.are_members();
                (is_alone && !state.cib[node].forgotten[other(node)])
                    .then_some(Action::ForgetCib { node })
            }
            Event::SwitchOver | Event::HandOver | Event::LostOffer | Event::TargetDies => {
                let action = match event {
                    Event::SwitchOver => Action::SwitchOver { node },
                    Event::LostOffer => Action::LoseOffer { node },
                    Event::TargetDies => Action::CrashTarget { node },
                    _ => Action::HandOver { node },
                };
                Self::can_switch_over(state, node).then_some(action)
            }
            Event::UnblockQuorum => {
                let is_alone = host.powered && !host.joined && !state.hosts[other(node)].powered;
                is_alone.then_some(Action::UnblockQuorum { node })
            }
            Event::ForceBoot => Self::can_force(state, node).then_some(Action::ForceBoot { node }),
            Event::Snapshot => Some(Action::TakeSnapshot { node }),
            Event::RollBack => Self::rollback_of(state, node),
            Event::RollBackDisk => Self::disk_rollback_of(state, node),
            Event::LoseFileTimes => (!host.powered).then_some(Action::LoseFileTimes { node }),
            Event::InterruptedRestore => (Self::are_at_rest(state) && state.restoring.is_none())
                .then_some(Action::InterruptRestore { node }),
            Event::FalseConfirmation => {
                let peer = other(node);
                let is_missed = !state.are_members() && !state.cib[peer].fenced[node];
                (is_missed && host.powered && state.is_in_cluster(peer))
                    .then_some(Action::ConfirmWrongly { target: node })
            }
            _ => None,
        }
    }

    fn can_switch_over(state: &State, node: Node) -> bool {
        let is_protected = matches!(
            state.hosts[node].engine,
            Engine::Primary {
                mode: Mode::Protected,
                ..
            }
        );
        is_protected && state.are_members() && Self::can_demote(state, node)
    }

    /// The source does not know whether the target accepted the offer, so it keeps its replica.
    pub fn lose_offer(&self, state: &mut State, node: Node) -> Option<()> {
        self.demote(state, node, true)?;
        let target = &mut state.hosts[other(node)];
        if let Engine::HandedOver { generation, swap } = target.engine {
            target.engine = if self.has_guard(Guard::OfferImpliesReplica) {
                Engine::Offered { generation, swap }
            } else {
                Engine::InSync { generation }
            };
        }
        state.connected = false;
        Some(())
    }

    pub fn recoveries(&self, state: &State, actions: &mut Vec<Action>) {
        if !state.sync_link {
            actions.push(Action::HealSyncLink);
        }
        if !state.fencing_works {
            actions.push(Action::RepairFencing);
        }
        let are_joined = NODES.into_iter().all(|node| state.is_in_cluster(node));
        let are_powered = state.hosts.iter().all(|host| host.powered);
        let winners = NODES.into_iter().filter(|&node| Self::may_win(state, node));
        if !state.cluster_link {
            if are_joined {
                actions.extend(winners.map(|winner| Action::HealClusterLink { winner }));
            } else {
                actions.push(Action::HealClusterLink { winner: 0 });
            }
        } else if are_powered && !are_joined {
            actions.extend(winners.map(|winner| Action::Join { winner }));
        }
        for node in NODES {
            let host = &state.hosts[node];
            if !host.powered {
                actions.push(Action::Reboot { node });
            } else if !host.joined && !self.has_guard(Guard::WaitForAll) {
                actions.push(Action::JoinAlone { node });
            }
        }
    }

    pub fn heal_cluster_link(state: &mut State, winner: Node) {
        state.cluster_link = true;
        if state.are_members() {
            Self::merge(state, winner);
        }
    }

    pub fn join(state: &mut State, winner: Node) {
        for host in &mut state.hosts {
            host.joined = true;
        }
        Self::merge(state, winner);
    }

    pub fn join_alone(state: &mut State, node: Node) {
        state.hosts[node].joined = true;
        state.cib[node].operations[node] = state.hosts[node].operation;
        state.cib[node].operations[other(node)] = Operation::Pending;
    }

    /// The fencer also restarts and loses its history. A probe rediscovers the local resource.
    pub fn forget_cib(state: &mut State, node: Node) {
        let peer = other(node);
        let cib = &mut state.cib[node];
        (cib.fenced[peer], cib.forgotten[peer]) = (false, true);
        cib.operations[peer] = Operation::Stopped;
    }

    /// The supervisor detects an engine crash immediately.
    pub fn crash_engine(&self, state: &mut State, node: Node) {
        state.end_engine(node);
        if self.has_guard(Guard::WithdrawOnGuestLoss) {
            state.hosts[node].outdate_request = None;
        }
    }

    /// The next Pacemaker action either has the supervisor restarted or fails.
    pub fn crash_supervisor(state: &mut State, node: Node) {
        let host = &mut state.hosts[node];
        if !matches!(host.step, Step::SoloWritten { .. }) {
            host.operation = Operation::Unpromoted;
        }
        host.step = Step::Idle;
    }
}
