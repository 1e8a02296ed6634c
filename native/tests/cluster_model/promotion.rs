//! Promote and demote, in the steps between which a supervisor or a node can die.

use super::Cluster;
use super::action::Action;
use super::constraint::ConstraintStatus;
use super::guard::Guard;
use super::state::{Cib, Engine, Mode, Node, Operation, State, Step, Sync, other};

impl Cluster {
    /// Pacemaker's scheduler would promote this node.
    fn is_to_be_promoted(&self, state: &State, cib: &Cib, node: Node) -> bool {
        let engine = state.hosts[node].engine;
        let has_score = self.could_be_promoted(state, node) || engine == Engine::Empty;
        has_score && self.is_next(state, cib, node)
    }

    /// Whether a move to `target` makes Pacemaker demote the peer. A move outweighs every score except -INFINITY.
    pub fn accepts_move(&self, state: &State, target: Node) -> bool {
        let is_banned = self.has_guard(Guard::BanWithoutReplica)
            && matches!(
                state.hosts[target].engine,
                Engine::Empty | Engine::Receiving { .. }
            );
        !is_banned && !self.is_barred(state, &state.cib[state.dc], target)
    }

    /// Whether the peer is not promoted and no constraint bans this node.
    pub fn is_next(&self, state: &State, cib: &Cib, node: Node) -> bool {
        let peer = other(node);
        let is_peer_down = if state.are_members() {
            matches!(
                cib.operations[peer],
                Operation::Stopped | Operation::Unpromoted
            )
        } else {
            cib.fenced[peer] || cib.forgotten[peer]
        };
        cib.operations[node] == Operation::Unpromoted
            && is_peer_down
            && !self.is_barred(state, cib, node)
    }

    pub fn promotion_actions(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        let host = &state.hosts[node];
        match host.step {
            Step::Idle => {
                let is_allowed = state.is_in_cluster(node)
                    && host.operation == Operation::Unpromoted
                    && self.is_to_be_promoted(state, &state.cib[state.dc_of(node)], node)
                    && self.may_be_promoted(state, node);
                if is_allowed {
                    actions.push(Action::AllowPromotion { node });
                }
            }
            Step::PromotionAllowed { constraint } => {
                // Compare and swap against the constraint seen earlier.
                let is_changed = self.named_constraint(state, node) != constraint
                    && self.has_guard(Guard::ConstraintCompareAndSwap);
                if is_changed || self.is_claimed_by_other(state, node) {
                    actions.push(Action::RefusePromotion { node });
                } else if self.cib_of(state, node).is_some() {
                    actions.push(Action::PlaceConstraint { node });
                }
            }
            Step::PromotionClaimed { .. } => {
                let is_proven = !self.has_guard(Guard::RecheckAfterConstraint)
                    || (self.is_free(state, node) && self.may_be_promoted(state, node));
                actions.push(if is_proven {
                    Action::WritePromotion { node }
                } else {
                    Action::RefusePromotion { node }
                });
            }
            Step::PromotionWritten { boots, .. } => {
                let can_run = if boots {
                    host.engine == Engine::Empty
                } else {
                    host.engine.complete().is_some()
                };
                actions.push(if can_run {
                    Action::Promote { node }
                } else {
                    Action::RefusePromotion { node }
                });
            }
            Step::TokenGiven => actions.push(Action::WriteDemotion { node }),
            Step::SoloWritten { .. } | Step::EarlyResumeWritten { .. } => {}
        }
    }

    /// As in Pacemaker's scheduler, a newer peer constraint bans a replica, and any peer constraint bans a cold start.
    fn is_claimed_by_other(&self, state: &State, node: Node) -> bool {
        if let Some(generation) = state.hosts[node].engine.complete() {
            self.constraint_status(state, node, generation) == ConstraintStatus::Newer
                && self.has_guard(Guard::PeerConstraintBarsPromotion)
        } else {
            let constraint = self.read(state, node).and_then(|cib| cib.constraint);
            constraint.is_some_and(|constraint| constraint.owner != node)
                && self.has_guard(Guard::PeerConstraintBarsColdStart)
        }
    }

    /// Whether the constraint permits this promotion. A cold start needs its own constraint, because nothing else informs
    /// the peer in time.
    fn is_free(&self, state: &State, node: Node) -> bool {
        let constraint = self.read(state, node).and_then(|cib| cib.constraint);
        let boots = state.hosts[node].engine == Engine::Empty;
        match constraint {
            Some(constraint) => constraint.owner == node && constraint.nonce_is_current,
            None => !boots || !self.has_guard(Guard::ConstraintBeforeColdStart),
        }
    }

    fn named_constraint(&self, state: &State, node: Node) -> Option<(Node, u8)> {
        let constraint = self.read(state, node)?.constraint?;
        Some((constraint.owner, constraint.generation))
    }

    pub fn note_promotion(&self, state: &mut State, node: Node) {
        let constraint = self.named_constraint(state, node);
        state.hosts[node].step = Step::PromotionAllowed { constraint };
    }

    pub fn allow_promotion(&self, state: &mut State, node: Node) {
        self.note_promotion(state, node);
        self.begin_operation(state, node);
    }

    /// Chooses a generation above all known ones. Replaces an existing constraint, but creates one only for a cold start.
    pub fn claim_promotion(&self, state: &mut State, node: Node) -> Option<()> {
        let host = &state.hosts[node];
        let known = (host.persisted.generation).max(host.engine.complete().unwrap_or(0));
        let generation = Self::next_generation(host.engine, known);
        let has_claim = self
            .read(state, node)
            .is_some_and(|cib| cib.constraint.is_some());
        let boots =
            host.engine == Engine::Empty && self.has_guard(Guard::ConstraintBeforeColdStart);
        if has_claim || boots {
            self.place_constraint(state, node, generation)?;
        }
        state.hosts[node].step = Step::PromotionClaimed { generation };
        Some(())
    }

    pub fn write_promotion(state: &mut State, node: Node) -> Option<()> {
        let host = &mut state.hosts[node];
        let Step::PromotionClaimed { generation } = host.step else {
            return None;
        };
        Self::begin(host, generation, node);
        let boots = host.engine == Engine::Empty;
        host.step = Step::PromotionWritten { generation, boots };
        Some(())
    }

    pub fn promote(&self, state: &mut State, node: Node) -> Option<()> {
        let Step::PromotionWritten { generation, .. } = state.hosts[node].step else {
            return None;
        };
        self.run_guest(state, node, generation);
        let host = &mut state.hosts[node];
        host.step = Step::Idle;
        // Without a promote operation, the monitors keep reporting the Unpromoted role.
        if host.operation == Operation::Pending {
            host.operation = Operation::Promoted;
        }
        Some(())
    }

    /// Completed steps are not rolled back.
    pub fn refuse_promotion(state: &mut State, node: Node) {
        let host = &mut state.hosts[node];
        (host.step, host.operation) = (Step::Idle, Operation::Unpromoted);
    }

    /// Demote can succeed only for a protected or solo primary.
    pub fn can_demote(state: &State, node: Node) -> bool {
        let host = &state.hosts[node];
        let is_able = matches!(
            host.engine,
            Engine::Primary {
                mode: Mode::Protected | Mode::Solo,
                ..
            }
        );
        let is_promoted = state.is_in_cluster(node)
            && state.cib[state.dc_of(node)].operations[node] == Operation::Promoted;
        is_able && is_promoted && host.step == Step::Idle
    }

    /// `swaps` selects role reversal.
    pub fn demote(&self, state: &mut State, node: Node, swaps: bool) -> Option<()> {
        let Engine::Primary { mode, generation } = state.hosts[node].engine else {
            return None;
        };
        self.begin_operation(state, node);
        let target = other(node);
        let next = state.hosts[target].persisted.generation.max(generation) + 1;
        let host = &mut state.hosts[node];
        if mode == Mode::Solo {
            host.engine = Engine::Parked { generation };
            host.persisted.sync = Sync::Solo;
            host.operation = Operation::Unpromoted;
        } else {
            host.engine = if swaps {
                Engine::InSync { generation: next }
            } else {
                Engine::Empty
            };
            host.step = Step::TokenGiven;
            if !self.has_guard(Guard::PersistBeforeDemoteReturns) {
                host.operation = Operation::Unpromoted;
            }
            let swap = if swaps { next } else { 0 };
            state.hosts[target].engine = Engine::HandedOver { generation, swap };
            state.connected = swaps;
        }
        Some(())
    }

    pub fn write_demotion(&self, state: &mut State, node: Node) {
        let persisted = self.durable_after(state, node);
        let host = &mut state.hosts[node];
        host.step = Step::Idle;
        if host.engine == Engine::Empty {
            host.persisted.sync = Sync::Outdated;
        } else {
            host.persisted = persisted;
        }
        host.operation = Operation::Unpromoted;
    }
}
