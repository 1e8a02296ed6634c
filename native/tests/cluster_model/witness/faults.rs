//! Faults, administrator commands and repairs. A search limits the first two.

use super::super::state::{NODES, Node, other};
use super::action::{Action, Repair};
use super::guard::Guard;
use super::state::{Links, Power, Role, Stage, State, Ticket};
use super::{Pair, require};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    CutSyncLink,
    CutClusterLink,
    /// The nodes lose each other, but both still reach the third machine.
    CutBothLinks,
    /// One node loses the witness, but not the vote of its machine.
    CutWitnessLink,
    /// One node loses everything but the sync link.
    CutClusterNetwork,
    Isolate,
    /// As `Isolate`, but the node may reach the third machine again before it reaches its peer.
    IsolateUnevenly,
    /// The connection closes, and the link still works.
    Disconnect,
    /// The primary reconnects and rebuilds the replica in the same generation.
    Resync,
    /// The third vote passes to the other partition.
    PassVote,
    BreakFencing,
    CrashNode,
    HangNode,
    CrashEngine,
    /// This also stands for a lost reply to a claim.
    CrashSupervisor,
    HangWitness,
    CrashWitness,
    /// The witness and the third vote fail together.
    CrashThirdMachine,
    /// The witness returns to a snapshot in which it has granted nothing.
    RevertWitness,
    RemoveParameter,
    StopSecondary,
    SwitchOver,
    /// The sync link fails during a switchover.
    InterruptSwitchover,
}

pub const WITNESS_FAULTS: &[Fault] = &[
    Fault::CutWitnessLink,
    Fault::HangWitness,
    Fault::CrashWitness,
    Fault::CrashThirdMachine,
    Fault::RevertWitness,
    Fault::RemoveParameter,
];

pub const ALL_FAULTS: &[Fault] = &[
    Fault::CutSyncLink,
    Fault::CutClusterLink,
    Fault::CutBothLinks,
    Fault::CutWitnessLink,
    Fault::CutClusterNetwork,
    Fault::Isolate,
    Fault::Disconnect,
    Fault::Resync,
    Fault::PassVote,
    Fault::BreakFencing,
    Fault::CrashNode,
    Fault::HangNode,
    Fault::CrashEngine,
    Fault::CrashSupervisor,
    Fault::HangWitness,
    Fault::CrashWitness,
    Fault::CrashThirdMachine,
    Fault::RevertWitness,
    Fault::RemoveParameter,
    Fault::StopSecondary,
    Fault::SwitchOver,
    Fault::InterruptSwitchover,
];

impl Pair {
    pub(super) fn faults(&self, state: &State, actions: &mut Vec<Action>) {
        if state.faults == self.faults_max {
            return;
        }
        let next = usize::from(state.faults);
        let faults = if self.is_ordered {
            &self.faults[next..=next]
        } else {
            self.faults
        };
        for &fault in faults {
            actions.extend(NODES.map(|node| Action::Fault(node, fault)));
        }
    }

    /// Some faults do not depend on `node`.
    pub(super) fn inject(&self, state: &mut State, node: Node, fault: Fault) -> Option<()> {
        let before = *state;
        let links = &mut state.links;
        match fault {
            Fault::CutSyncLink => links.sync = false,
            Fault::CutClusterLink => links.cluster = false,
            Fault::CutBothLinks => (links.sync, links.cluster) = (false, false),
            Fault::CutWitnessLink => links.witness[node] = false,
            Fault::CutClusterNetwork | Fault::Isolate | Fault::IsolateUnevenly => {
                (links.cluster, links.witness[node], links.vote[node]) = (false, false, false);
                links.sync &= fault == Fault::CutClusterNetwork;
            }
            Fault::Disconnect => state.disconnect(),
            Fault::Resync => {
                require(state.is_protected(node))?;
                state.disconnect();
                self.connect(state, node)?;
                Self::begin_initial_sync(state, other(node));
            }
            Fault::PassVote => {
                require(state.has_vote(other(node)) && self.may_have_vote(state, node))?;
                state.give_vote(node);
            }
            Fault::BreakFencing => {
                state.fencing_works = false;
                for host in &mut state.hosts {
                    host.is_to_be_fenced = false;
                }
            }
            Fault::CrashNode => state.power_off(node),
            Fault::HangNode => {
                require(state.is_running(node))?;
                state.hosts[node].power = Power::Hung;
            }
            Fault::CrashEngine => {
                require(state.is_running(node) && state.hosts[node].role != Role::Stopped)?;
                state.end_engine(node);
            }
            Fault::CrashSupervisor => self.crash_supervisor(state, node)?,
            Fault::HangWitness => state.witness_answers = false,
            Fault::CrashWitness | Fault::CrashThirdMachine => {
                if fault == Fault::CrashThirdMachine {
                    links.vote = [false; 2];
                }
                self.crash_witness(state);
            }
            Fault::RevertWitness => self.revert_witness(state),
            Fault::RemoveParameter => state.has_witness = false,
            Fault::StopSecondary => {
                require(state.is_protected(other(node)) && state.is_idle(node))?;
                state.outdate(node, state.hosts[node].generation);
                state.end_engine(node);
                (state.has_outdate_notice, state.hosts[node].record) = (true, None);
            }
            Fault::SwitchOver => state.switch_over(node, Role::HandedOver)?,
            Fault::InterruptSwitchover => {
                state.switch_over(node, Role::Offered)?;
                state.disconnect();
            }
        }
        require(*state != before)?;
        state.faults += 1;
        Some(())
    }

    fn crash_supervisor(&self, state: &mut State, node: Node) -> Option<()> {
        require(state.is_running(node) && state.hosts[node].role != Role::Stopped)?;
        state.end_step(node);
        let host = &mut state.hosts[node];
        host.has_supervisor = false;
        if let Some(record) = &mut host.record {
            record.is_trusted |= !self.has_guard(Guard::RevertIsRecorded);
        }
        Some(())
    }

    fn crash_witness(&self, state: &mut State) {
        state.witness_answers = false;
        state
            .tickets
            .fill(if self.has_guard(Guard::UnknownTicketIsRefused) {
                Ticket::Unknown
            } else {
                Ticket::Open
            });
    }

    fn revert_witness(&self, state: &mut State) {
        state.tickets.fill(Ticket::Open);
        state.forget_unused_tickets();
        for record in state.hosts.iter_mut().flat_map(|host| &mut host.record) {
            record.is_trusted &=
                record.stage == Stage::Released || !self.has_guard(Guard::RevertIsDetected);
        }
    }

    pub(super) fn repair(state: &mut State, repair: Repair) -> Option<()> {
        match repair {
            Repair::Links => state.links = Links::WORKING,
            Repair::ThirdMachineLinks => {
                (state.links.witness, state.links.vote) = ([true; 2], [true; 2]);
            }
            Repair::Witness => state.witness_answers = true,
            Repair::Fencing => state.fencing_works = true,
            Repair::Node(node) => {
                let host = &mut state.hosts[node];
                // Corosync reports the loss before the node has booted.
                require(host.power == Power::Hung || !state.are_members)?;
                host.power = Power::On;
            }
        }
        Some(())
    }
}
