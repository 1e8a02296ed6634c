//! The transition function of the cluster model.

mod action;
mod busy;
mod cases;
mod constraint;
mod deferred_stop;
mod durable;
mod early_resume;
mod evidence;
mod failures;
mod guard;
pub mod hung_primary;
pub mod journal;
mod observation;
mod orphan;
mod primary;
mod promotion;
mod properties;
mod recovery;
mod replication;
mod rollback;
mod scheduler;
mod secondary;
mod service;
mod spare_nodes;
mod state;
pub mod topology;
pub mod waiting_move;
pub mod witness;

use stateright::{Model, Property};

pub use self::action::Action;
pub use self::cases::CaseLog;
pub use self::failures::{
    ALL_EVENTS, Event, FAILED_SWITCHOVERS, WITH_FALSE_CONFIRMATIONS, WITH_LOST_CIB, WITH_TIMEOUTS,
};
pub use self::guard::Guard;
pub use self::properties::{
    BOUNDED, DATA_IS_KEPT, LAST_COPY, MOVE_IS_REFUSED, NO_NEEDLESS_CHOICE, NO_SPLIT_BRAIN,
    NOT_BARRED, OUTPUT_COMMIT, PROMOTE_NEEDS_PROOF, PROTECTED, RESTORE_IS_COMPLETE, SAFETY,
    SOLO_NEEDS_PROOF,
};
pub use self::service::Graph;
pub use self::spare_nodes::SpareNodes;
use self::state::{ERA_GENERATIONS, GENERATIONS_MAX, NODES, Operation, Orphan, State, Step, other};

/// Model parameters. `missing` lists the disabled guards.
#[derive(Debug, Clone, Copy)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the parameters are independent"
)]
pub struct Cluster {
    pub missing: &'static [Guard],
    pub events: &'static [Event],
    pub events_max: u8,
    /// Each event occurs once, in the listed order. This keeps a search of long sequences small.
    pub is_ordered: bool,
    /// The guest may cold-start on a node other than its last one.
    pub boots_elsewhere: bool,
    /// The guest has never run, so either node may boot it.
    pub is_new: bool,
    /// The parameter of this name.
    pub failover_while_busy: bool,
    /// Receives the decisions in every state that the search reaches.
    pub cases: Option<&'static CaseLog>,
}

impl Cluster {
    fn has_guard(&self, guard: Guard) -> bool {
        !self.missing.contains(&guard)
    }

    /// Adds all enabled actions except new failures. A fair run eventually takes these.
    pub fn steps(&self, state: &State, actions: &mut Vec<Action>) {
        if self.can_connect(state) {
            actions.push(Action::Connect);
        }
        if self.can_complete(state) {
            actions.push(Action::Complete);
        }
        if Self::can_take_ack(state) {
            actions.push(Action::TakeAck);
        }
        if !Self::is_propagated(state) {
            actions.push(Action::PropagateCib);
        }
        for node in NODES {
            if !state.hosts[node].powered {
                continue;
            }
            self.primary_actions(state, node, actions);
            self.secondary_actions(state, node, actions);
            if state.is_supervised(node)
                && Self::is_idle(state, node)
                && self.durable_after(state, node) != state.hosts[node].persisted
            {
                actions.push(Action::SaveAfter { node });
            }
            self.promotion_actions(state, node, actions);
            self.early_resume_actions(state, node, actions);
            self.busy_actions(state, node, actions);
            self.scheduler_actions(state, node, actions);
            Self::orphan_actions(state, node, actions);
        }
        self.recoveries(state, actions);
        self.remedies(state, actions);
    }

    fn take_step(&self, state: &mut State, action: Action) -> Option<()> {
        match action {
            Action::Connect => self.connect(state)?,
            Action::Complete => Self::complete(state)?,
            Action::TakeAck => Self::take_ack(state)?,
            Action::PlaceConstraint { node }
                if matches!(state.hosts[node].step, Step::PromotionAllowed { .. }) =>
            {
                self.claim_promotion(state, node)?;
            }
            Action::PlaceConstraint { node } | Action::ReplaceConstraint { node } => {
                let generation = state.hosts[node].engine.frozen()? + 1;
                self.place_constraint(state, node, generation)?;
            }
            Action::RequestOutdate { node } => Self::request_outdate(state, node)?,
            Action::WithdrawRequest { node } => state.hosts[node].outdate_request = None,
            Action::WriteSolo { node } => self.write_solo(state, node)?,
            Action::EnterSolo { node } => Self::enter_solo(state, node)?,
            Action::AbandonSolo { node } | Action::AbandonEarlyResume { node } => {
                state.hosts[node].step = Step::Idle;
            }
            Action::GiveUp { node } => state.end_engine(node),
            Action::RemoveConstraint { node } => self.remove_constraint(state, node)?,
            Action::WriteOutdated { node } => Self::write_outdated(state, node)?,
            Action::Outdate { node } => Self::outdate(state, node)?,
            Action::AcknowledgeOutdate { node } => Self::acknowledge_outdate(state, node),
            Action::TakeOverConstraint { node } => self.take_over_constraint(state, node)?,
            Action::SaveAfter { node } => self.save_after(state, node),
            Action::DestroyDomain { node } => state.hosts[node].orphan = Orphan::None,
            Action::PowerOff { node } => Self::crash_node(state, node),
            Action::AllowPromotion { node } => self.allow_promotion(state, node),
            Action::WritePromotion { node } => Self::write_promotion(state, node)?,
            Action::Promote { node } => self.promote(state, node)?,
            Action::RefusePromotion { node } => Self::refuse_promotion(state, node),
            Action::Demote { node } => self.demote(state, node, false)?,
            Action::WriteDemotion { node } => self.write_demotion(state, node),
            Action::WriteEarlyResume { node } => Self::write_early_resume(state, node)?,
            Action::ResumeEarly { node } => self.resume_early(state, node)?,
            Action::ResumeWhileBusy { node } => self.note_promotion(state, node),
            Action::FindPromoted { node } => self.find_promoted(state, node)?,
            Action::Start { node } => self.start(state, node),
            Action::Stop { node } => Self::stop(state, node),
            Action::RecordOperation { node } => Self::record_operation(state, node),
            Action::Fence { target } | Action::ConfirmFencing { target } => {
                Self::fence(state, target);
            }
            Action::PropagateCib => Self::propagate(state),
            Action::HealSyncLink => state.sync_link = true,
            Action::HealClusterLink { winner } => Self::heal_cluster_link(state, winner),
            Action::Reboot { node } => {
                (state.hosts[node].powered, state.hosts[node].outdate_request) = (true, None);
            }
            Action::Join { winner } => Self::join(state, winner),
            Action::JoinAlone { node } => Self::join_alone(state, node),
            Action::RepairFencing => state.fencing_works = true,
            Action::Invalidate { node } => Self::invalidate(state, node),
            Action::CompleteRestore { node } => Self::complete_restore(state, node),
            event => {
                state.events += 1;
                self.take_event(state, event)?;
            }
        }
        Some(())
    }

    fn take_event(&self, state: &mut State, event: Action) -> Option<()> {
        match event {
            Action::CutSyncLink => {
                state.sync_link = false;
                state.lose_connection();
            }
            Action::CutClusterLink => state.cluster_link = false,
            Action::CutBothLinks => {
                (state.sync_link, state.cluster_link) = (false, false);
                state.lose_connection();
            }
            Action::CrashNode { node } => Self::crash_node(state, node),
            Action::CrashEngine { node } => self.crash_engine(state, node),
            Action::OrphanGuest { node, orphan } => self.orphan_guest(state, node, orphan),
            Action::CrashSupervisor { node } => Self::crash_supervisor(state, node),
            Action::CrashCluster { node } => Self::leave(state, node),
            Action::BreakFencing => state.fencing_works = false,
            Action::StopSecondary { node } => Self::stop(state, node),
            Action::DeferStop { node } => state.hosts[node].operation = Operation::Stopped,
            Action::RequestEarly { node } => self.request_early(state, node)?,
            Action::ConfirmWrongly { target } => Self::record_fenced(state, target),
            Action::PromoteByHand { node } => self.note_promotion(state, node),
            Action::SwitchOver { node } => self.demote(state, node, true)?,
            Action::LoseOffer { node } => self.lose_offer(state, node)?,
            Action::CrashTarget { node } => {
                self.lose_offer(state, node)?;
                Self::crash_node(state, other(node));
            }
            Action::LoseAttributes { node } => {
                (
                    state.hosts[node].outdate_request,
                    state.hosts[node].outdate_ack,
                ) = (None, None);
            }
            Action::HandOver { node } => self.demote(state, node, false)?,
            Action::ForgetCib { node } => Self::forget_cib(state, node),
            Action::CutPower => {
                for node in NODES {
                    Self::crash_node(state, node);
                }
            }
            Action::UnblockQuorum { node } => Self::unblock_quorum(state, node),
            Action::ForceBoot { node } => self.force_boot(state, node),
            Action::TakeSnapshot { node } => Self::take_snapshot(state, node),
            Action::RollBack { node } => Self::roll_back(state, node)?,
            Action::RollBackDisk { node } => Self::roll_back_disk(state, node)?,
            Action::StepClock => state.has_clock_stepped = true,
            Action::LoseFileTimes { node } => state.hosts[node].has_lost_file_times = true,
            Action::WriteDifferentDisks => Self::differ(state),
            Action::InterruptRestore { node } => Self::interrupt_restore(state, node),
            _ => return None,
        }
        Some(())
    }
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let first = if self.is_new {
            State::new
        } else {
            State::first
        };
        NODES.into_iter().map(first).collect()
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if let Some(cases) = self.cases {
            cases.record(self, state);
        }
        self.steps(state, actions);
        self.events(state, actions);
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = *last;
        let was_together = state.are_members();
        self.take_step(&mut state, action)?;
        self.report_dead_guests(&mut state);
        Self::age_snapshot(&mut state);
        state.last_copy_discarded |=
            last.has_copy() && !state.has_copy() && action.is_by_supervisor();
        if was_together && !state.are_members() {
            // After a partition, each node is its own DC.
            state.dc = 0;
        }
        if state.are_members() && Self::is_propagated(&state) {
            state.cib.iter_mut().for_each(|cib| cib.epoch = 0);
        }
        Some(state)
    }

    fn within_boundary(&self, state: &State) -> bool {
        state
            .hosts
            .iter()
            .all(|host| host.persisted.generation % ERA_GENERATIONS <= GENERATIONS_MAX)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        properties::properties()
    }
}
