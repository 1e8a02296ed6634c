//! A separate, coarse model of the decision to end a hung primary (`src/fencing/hung-primary.ts`). The secondary may fail in any
//! way at any moment, and a hung process may continue.
//!
//! The kill itself is `Action::CrashEngine` of the main model, which shows that the failover is safe. This model asks whether the
//! kill gives up a guest that no replica can continue. No protocol excludes a fault just after the secondary's last check, so the
//! property allows a fault only during the report that was answered. The supervisor's reports overlap, but each is checked by itself,
//! so the model follows one at a time.

use stateright::{Model, Property};

pub const HAS_SUCCESSOR: &str =
    "a primary is ended only if its replica could take over during the current report";
pub const ONLY_IF_HUNG: &str = "a primary that has recovered is not ended";
pub const IS_ENDED: &str = "a hung primary is ended";
pub const LATE_FAULT: &str = "the secondary fails between its offer and the kill";

/// Stands for random values, which never repeat.
const NONCES: u8 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The offer names the current report. Without this, it is like `silent_link`, which the secondary sets by itself.
    OfferNamesReport,
    /// An offer for an expired report does not count.
    ReportExpires,
    /// The secondary asks its engine and its QEMU after it has read the report.
    ReplicaAnswers,
    /// The secondary checks quorum, the generations and the scheduler's plan.
    ClusterPermits,
    /// A primary that may be outdating its replica is not ended.
    PrimaryReliesOnReplica,
    /// The primary checks its engine again after it has read the offer.
    HangIsRechecked,
}

#[derive(Debug, Clone, Copy)]
pub struct HungPrimary {
    pub missing: Option<Guard>,
    /// A secondary of release 0.8.0 does not know the report.
    pub is_peer_old: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Process {
    Running,
    Hung,
    Dead,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Report {
    nonce: u8,
    is_expired: bool,
}

/// The progress of the secondary's answer to the report with this nonce.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Answer {
    None,
    Read(u8),
    ClusterChecked(u8),
    ReplicaChecked(u8),
}

/// Which conditions of a takeover have held since the report was published or has expired. No decision may read this.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Held {
    cluster: bool,
    replica: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    primary: Process,
    /// The primary has lost its sync link, and its supervisor works towards running unprotected.
    is_outdating: bool,
    report: Option<Report>,
    held: Held,
    used_nonces: u8,
    /// The secondary's engine and QEMU.
    replica: Process,
    /// The secondary's supervisor. It is dead with its node, whose attributes stay visible for a while.
    supervisor: Process,
    /// There is quorum, and no maintenance, standby or ban is in the way.
    cluster_permits: bool,
    answer: Answer,
    offer: Option<u8>,
    /// The primary at the moment of the kill.
    ended: Option<Process>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    // The primary's supervisor.
    Report,
    Withdraw,
    Kill,
    // The secondary's supervisor.
    AdvanceAnswer,
    // Time, faults, commands and repairs.
    Expire,
    LoseLink,
    SetPrimary(Process),
    SetReplica(Process),
    SetSupervisor(Process),
    ToggleCluster,
}

impl State {
    fn conditions(self) -> Held {
        Held {
            cluster: self.cluster_permits,
            replica: self.replica == Process::Running && self.supervisor == Process::Running,
        }
    }
}

/// A dead process stays dead.
fn change(process: &mut Process, to: Process) -> Option<()> {
    (*process != Process::Dead).then(|| *process = to)
}

impl HungPrimary {
    fn passes(self, guard: Guard, condition: bool) -> bool {
        condition || self.missing == Some(guard)
    }

    fn may_kill(self, state: State) -> bool {
        let (Some(report), Some(offer)) = (state.report, state.offer) else {
            return false;
        };
        self.passes(Guard::OfferNamesReport, offer == report.nonce)
            && self.passes(Guard::ReportExpires, !report.is_expired)
            && self.passes(Guard::PrimaryReliesOnReplica, !state.is_outdating)
            && self.passes(Guard::HangIsRechecked, state.primary == Process::Hung)
    }

    fn advance_answer(self, state: &mut State) -> Option<()> {
        if self.is_peer_old || state.supervisor != Process::Running {
            return None;
        }
        let replica_answers = state.replica == Process::Running;
        state.answer = match state.answer {
            Answer::None => Answer::Read(state.report?.nonce),
            Answer::Read(nonce) if self.passes(Guard::ClusterPermits, state.cluster_permits) => {
                Answer::ClusterChecked(nonce)
            }
            Answer::ClusterChecked(nonce)
                if self.passes(Guard::ReplicaAnswers, replica_answers) =>
            {
                Answer::ReplicaChecked(nonce)
            }
            Answer::ReplicaChecked(nonce) => {
                state.offer = Some(nonce);
                Answer::None
            }
            Answer::Read(_) | Answer::ClusterChecked(_) => Answer::None,
        };
        Some(())
    }
}

impl Model for HungPrimary {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            primary: Process::Running,
            is_outdating: false,
            report: None,
            held: Held {
                cluster: true,
                replica: true,
            },
            used_nonces: 0,
            replica: Process::Running,
            supervisor: Process::Running,
            cluster_permits: true,
            answer: Answer::None,
            offer: None,
            ended: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.ended.is_some() {
            return;
        }
        actions.extend([
            Action::Report,
            Action::Withdraw,
            Action::Kill,
            Action::AdvanceAnswer,
            Action::Expire,
            Action::LoseLink,
            Action::ToggleCluster,
            Action::SetPrimary(Process::Hung),
            Action::SetPrimary(Process::Running),
        ]);
        for process in [Process::Running, Process::Hung, Process::Dead] {
            actions.extend([Action::SetReplica(process), Action::SetSupervisor(process)]);
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        match action {
            Action::Report if state.primary == Process::Hung && state.used_nonces < NONCES => {
                state.used_nonces += 1;
                state.report = Some(Report {
                    nonce: state.used_nonces,
                    is_expired: false,
                });
                state.held = state.conditions();
            }
            Action::Kill if self.may_kill(state) => state.ended = Some(state.primary),
            Action::Report | Action::Kill => return None,
            Action::Withdraw => state.report = None,
            Action::AdvanceAnswer => self.advance_answer(&mut state)?,
            Action::Expire => {
                state.report.as_mut()?.is_expired = true;
                state.held = state.conditions();
            }
            Action::LoseLink => state.is_outdating = true,
            Action::SetPrimary(to) => state.primary = to,
            Action::SetReplica(to) => change(&mut state.replica, to)?,
            Action::SetSupervisor(to) => change(&mut state.supervisor, to)?,
            Action::ToggleCluster => state.cluster_permits = !state.cluster_permits,
        }
        let now = state.conditions();
        state.held.cluster |= now.cluster;
        state.held.replica |= now.replica;
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(HAS_SUCCESSOR, |_, state: &State| {
                let had_successor = state.held.cluster && state.held.replica;
                state.ended.is_none() || (had_successor && !state.is_outdating)
            }),
            Property::always(ONLY_IF_HUNG, |_, state: &State| {
                state.ended != Some(Process::Running)
            }),
            Property::sometimes(IS_ENDED, |_, state: &State| state.ended.is_some()),
            Property::sometimes(LATE_FAULT, |_, state: &State| {
                state.ended.is_some() && !state.conditions().replica
            }),
        ]
    }
}
