//! The primary's supervisor: entering solo, and cleaning up once the guest is protected.

use super::Cluster;
use super::action::Action;
use super::constraint::ConstraintStatus;
use super::guard::Guard;
use super::state::{Engine, Mode, Node, OutdateAttribute, Proof, State, Step, other};

impl Cluster {
    pub fn primary_actions(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        let host = &state.hosts[node];
        match host.step {
            Step::Idle => {}
            Step::SoloWritten { .. } => {
                actions.push(if self.may_enter_solo(state, node) {
                    Action::EnterSolo { node }
                } else {
                    Action::AbandonSolo { node }
                });
                return;
            }
            _ => return,
        }
        let Some(cib) = self.read(state, node) else {
            return;
        };
        let Engine::Primary { mode, generation } = host.engine else {
            return;
        };
        let is_removable = Self::is_behind(cib.constraint, node, generation);
        let may_remove = mode == Mode::Protected
            || (mode != Mode::Frozen && !self.has_guard(Guard::ConstraintStaysUntilAck));
        if may_remove && is_removable {
            actions.push(Action::RemoveConstraint { node });
        }
        if may_remove && host.outdate_request.is_some() {
            actions.push(Action::WithdrawRequest { node });
        }
        if mode == Mode::Frozen && !state.connected {
            self.frozen_actions(state, node, generation, actions);
        }
    }

    fn frozen_actions(&self, state: &State, node: Node, generation: u8, actions: &mut Vec<Action>) {
        if state.outdate_notice {
            // The peer has outdated its replica, so no constraint is needed.
            actions.push(Action::WriteSolo { node });
            return;
        }
        let status = self.constraint_status(state, node, generation);
        let has_successor = state.are_members()
            && matches!(state.hosts[other(node)].engine, Engine::Primary { generation: later, .. } if later > generation);
        if (status == ConstraintStatus::Newer || has_successor)
            && self.has_guard(Guard::YieldToNewerConstraint)
        {
            actions.push(Action::GiveUp { node });
            return;
        }
        match status {
            ConstraintStatus::None => actions.push(Action::PlaceConstraint { node }),
            ConstraintStatus::Own => {}
            ConstraintStatus::Newer | ConstraintStatus::Stale => {
                actions.push(Action::ReplaceConstraint { node });
            }
        }
        if status == ConstraintStatus::Own || !self.has_guard(Guard::ConstraintBeforeRequest) {
            if state.hosts[node].outdate_request
                != Some(OutdateAttribute {
                    generation,
                    nonce_is_current: true,
                })
            {
                actions.push(Action::RequestOutdate { node });
            }
            if self.proof(state, node, generation).is_some() {
                actions.push(Action::WriteSolo { node });
            }
        }
    }

    pub fn request_outdate(state: &mut State, node: Node) -> Option<()> {
        let generation = state.hosts[node].engine.frozen()?;
        state.hosts[node].outdate_request = Some(OutdateAttribute {
            generation,
            nonce_is_current: true,
        });
        Some(())
    }

    /// The state with only the constraint follows from `WithdrawRequest`.
    pub fn request_early(&self, state: &mut State, node: Node) -> Option<()> {
        let (_, _, generation) = state.primary()?;
        state.hosts[node].outdate_request = Some(OutdateAttribute {
            generation,
            nonce_is_current: true,
        });
        self.place_constraint(state, node, generation + 1)
    }

    pub fn write_solo(&self, state: &mut State, node: Node) -> Option<()> {
        let frozen = state.hosts[node].engine.frozen()?;
        let proof = self.proof(state, node, frozen)?;
        let host = &mut state.hosts[node];
        let generation = host.persisted.generation.max(frozen) + 1;
        host.persisted.begin_generation(generation, node);
        host.step = Step::SoloWritten {
            generation,
            proof,
            is_proven: true,
        };
        Some(())
    }

    fn may_enter_solo(&self, state: &State, node: Node) -> bool {
        let is_quorate =
            self.cib_of(state, node).is_some() || !self.has_guard(Guard::QuorumRecheck);
        let is_proven = !matches!(
            state.hosts[node].step,
            Step::SoloWritten {
                is_proven: false,
                ..
            }
        );
        let is_frozen = state.hosts[node].engine.frozen().is_some();
        is_frozen && is_proven && is_quorate && !state.connected
    }

    pub fn enter_solo(state: &mut State, node: Node) -> Option<()> {
        let Step::SoloWritten { generation, .. } = state.hosts[node].step else {
            return None;
        };
        state.hosts[node].step = Step::Idle;
        state.release_alone(node, generation);
        Some(())
    }

    /// Removes a constraint that is obsolete or blocks all promotions.
    pub fn remove_constraint(&self, state: &mut State, node: Node) -> Option<()> {
        let dc = self.cib_of(state, node)?;
        let constraint = state.cib[dc].constraint;
        let is_removable = match state.hosts[node].engine {
            Engine::Primary { generation, .. } => Self::is_behind(constraint, node, generation),
            _ => true,
        };
        if is_removable {
            // Never reuse a generation that either node has used.
            if let Some(constraint) =
                constraint.filter(|constraint| self.boots_elsewhere && constraint.owner != node)
            {
                let persisted = &mut state.hosts[node].persisted;
                persisted.generation = persisted.generation.max(constraint.generation);
            }
            state.cib[dc].constraint = None;
            state.cib[dc].change();
        }
        Some(())
    }

    /// Whether a node is entering solo with the `wanted` proof.
    pub fn is_entering_by(state: &State, wanted: Proof) -> bool {
        state
            .hosts
            .iter()
            .any(|host| matches!(host.step, Step::SoloWritten { proof, .. } if proof == wanted))
    }
}
