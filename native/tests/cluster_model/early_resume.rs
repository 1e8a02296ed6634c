//! Early resume: a switchover target resumes the guest before Pacemaker promotes it.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::state::{Engine, Host, Mode, Node, Operation, State, Step, other};

impl Cluster {
    pub fn early_resume_actions(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        let host = &state.hosts[node];
        match host.step {
            Step::Idle => {
                if state.is_supervised(node) && Self::given(state, node).is_some() {
                    actions.push(Action::WriteEarlyResume { node });
                }
                let is_to_be_promoted = host.engine.is_primary()
                    && host.operation == Operation::Unpromoted
                    && state.is_in_cluster(node)
                    && self.is_next(state, &state.cib[state.dc_of(node)], node);
                if is_to_be_promoted {
                    actions.push(Action::FindPromoted { node });
                }
            }
            Step::EarlyResumeWritten { .. } => {
                let is_still_given = Self::given(state, node).is_some()
                    || (host.engine.complete().is_some()
                        && !self.has_guard(Guard::EarlyResumeOnTargetOnly));
                actions.push(if is_still_given {
                    Action::ResumeEarly { node }
                } else {
                    Action::AbandonEarlyResume { node }
                });
            }
            _ => {}
        }
    }

    /// Generation of the guest that was handed over to this node.
    fn given(state: &State, node: Node) -> Option<u8> {
        let host = &state.hosts[node];
        match host.engine {
            Engine::HandedOver { generation, .. }
                if generation > host.persisted.outdated_through =>
            {
                Some(generation)
            }
            _ => None,
        }
    }

    pub fn write_early_resume(state: &mut State, node: Node) -> Option<()> {
        let given = Self::given(state, node)?;
        let host = &mut state.hosts[node];
        let generation = Self::next_generation(host.engine, host.persisted.generation.max(given));
        Self::begin(host, generation, node);
        host.step = Step::EarlyResumeWritten { generation };
        Some(())
    }

    pub fn resume_early(&self, state: &mut State, node: Node) -> Option<()> {
        let Step::EarlyResumeWritten { generation } = state.hosts[node].step else {
            return None;
        };
        self.run_guest(state, node, generation);
        state.hosts[node].step = Step::Idle;
        Some(())
    }

    /// The generation agreed for role reversal, or otherwise the one after `known`.
    pub fn next_generation(engine: Engine, known: u8) -> u8 {
        engine.kept_for().unwrap_or(known + 1)
    }

    /// Persists a new generation before the engine starts it.
    pub fn begin(host: &mut Host, generation: u8, node: Node) {
        if host.engine.kept_for().is_some() {
            host.persisted.begin_swapped(generation, node);
        } else {
            host.persisted.begin_generation(generation, node);
        }
    }

    /// Runs the guest from the local copy. After role reversal, output waits for the source's acks.
    pub fn run_guest(&self, state: &mut State, node: Node, generation: u8) {
        if state.hosts[node].engine.kept_for().is_some() {
            let mode = if state.connected {
                Mode::Protected
            } else {
                Mode::Frozen
            };
            state.hosts[node].engine = Engine::Primary { mode, generation };
        } else {
            state.lose_connection();
            // A cold start continues from the shared disks.
            state.hosts[node].current |=
                self.boots_elsewhere && state.hosts[node].engine == Engine::Empty;
            if !state.hosts[node].current && state.eras > 0 {
                // The node has booted without knowledge of a forced boot.
                state.hosts[node].has_unique_data = true;
                let peer = &mut state.hosts[other(node)];
                peer.has_unique_data |= peer.current;
            }
            state.hosts[node].note_run();
            state.release_alone(node, generation);
        }
    }

    /// Completes the promotion and replaces the source's obsolete constraint, which would block a later cold start here.
    pub fn find_promoted(&self, state: &mut State, node: Node) -> Option<()> {
        let Engine::Primary { generation, .. } = state.hosts[node].engine else {
            return None;
        };
        let claimed = self.read(state, node).and_then(|cib| cib.constraint);
        if claimed.is_some_and(|constraint| {
            constraint.owner != node && constraint.generation <= generation
        }) {
            self.place_constraint(state, node, generation)?;
        }
        state.hosts[node].operation = Operation::Promoted;
        Some(())
    }
}
