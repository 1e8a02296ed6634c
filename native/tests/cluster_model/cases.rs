//! Collects the distinct pairs of observation and decision that a search reaches.

use std::collections::{BTreeSet, HashSet};
use std::sync::Mutex;

use super::Cluster;
use super::action::Action;
use super::observation::{Observation, PROMOTION_COLUMNS, STEP_COLUMNS};
use super::state::{Engine, NODES, Node, Proof, State, Step};

/// The steps that the model enables. The model takes them in any order, and the supervisor takes one of them.
type Steps = [Option<&'static str>; 3];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Decision {
    Steps(Steps),
    Promotion { is_allowed: bool },
}

#[derive(Debug, Default)]
pub struct CaseLog(Mutex<HashSet<(Observation, Decision)>>);

impl CaseLog {
    pub fn record(&self, cluster: &Cluster, state: &State) {
        for node in NODES.into_iter().filter(|&node| state.is_supervised(node)) {
            let host = &state.hosts[node];
            let steps =
                (host.step == Step::Idle).then(|| Decision::Steps(steps_of(cluster, state, node)));
            // A promotion is checked before and after its constraint is placed.
            let is_checked = matches!(host.step, Step::Idle | Step::PromotionClaimed { .. })
                && host.engine != Engine::None
                && !host.engine.is_primary();
            let promotion = is_checked.then(|| Decision::Promotion {
                is_allowed: may_be_promoted(cluster, state, node),
            });
            let observation = Observation::of(cluster, state, node);
            let cases = [steps, promotion]
                .into_iter()
                .flatten()
                .map(|decision| (observation, decision));
            self.0
                .lock()
                .expect("no search thread panics")
                .extend(cases);
        }
    }

    /// The name and the text of each case file.
    pub fn files<'a>(logs: impl Iterator<Item = &'a Self>) -> [(&'static str, String); 2] {
        let (mut steps, mut promotions) = (BTreeSet::new(), BTreeSet::new());
        for log in logs {
            for (observation, decision) in log.0.lock().expect("no search thread panics").iter() {
                match decision {
                    Decision::Steps(names) => {
                        let names: Vec<_> = names.iter().flatten().copied().collect();
                        let names = if names.is_empty() {
                            "-".to_owned()
                        } else {
                            names.join(",")
                        };
                        steps.insert(format!("{} {names}\n", observation.step_row()))
                    }
                    Decision::Promotion { is_allowed } => {
                        let verdict = if *is_allowed { "allow" } else { "deny" };
                        promotions.insert(format!("{} {verdict}\n", observation.promotion_row()))
                    }
                };
            }
        }
        let file = |columns, rows: BTreeSet<String>| {
            format!("{columns} decision\n{}", String::from_iter(rows))
        };
        [
            ("steps.txt", file(STEP_COLUMNS, steps)),
            ("promotions.txt", file(PROMOTION_COLUMNS, promotions)),
        ]
    }
}

/// The supervisor takes over a constraint as part of the promotion. The model does so in a step of its own.
fn may_be_promoted(cluster: &Cluster, state: &State, node: Node) -> bool {
    let mut state = *state;
    if cluster.may_take_over(&state, node) {
        cluster.take_over_constraint(&mut state, node);
    }
    cluster.may_be_promoted(&state, node)
}

fn steps_of(cluster: &Cluster, state: &State, node: Node) -> Steps {
    let mut actions = Vec::new();
    cluster.primary_actions(state, node, &mut actions);
    cluster.secondary_actions(state, node, &mut actions);
    let mut names: Vec<_> = actions
        .into_iter()
        .map(|action| name_of(cluster, state, action))
        .collect();
    names.dedup();
    let mut steps = Steps::default();
    for (index, name) in names.into_iter().enumerate() {
        steps[index] = Some(name);
    }
    steps
}

/// The decision in `src/fencing/decide.ts` that the transition belongs to.
fn name_of(cluster: &Cluster, state: &State, action: Action) -> &'static str {
    match action {
        Action::PlaceConstraint { .. } => "place-constraint",
        Action::ReplaceConstraint { .. } => "replace-constraint",
        Action::TakeOverConstraint { .. } => "take-over-constraint",
        Action::RemoveConstraint { .. } => "remove-constraint",
        Action::RequestOutdate { .. } => "request-outdate",
        Action::WithdrawRequest { .. } => "withdraw-request",
        Action::Outdate { .. }
        | Action::WriteOutdated { .. }
        | Action::AcknowledgeOutdate { .. } => "acknowledge-outdate",
        Action::GiveUp { .. } => "give-up",
        Action::WriteSolo { node } => {
            let frozen = state.hosts[node].engine.frozen();
            match frozen.and_then(|generation| cluster.proof(state, node, generation)) {
                Some(Proof::OutdateNotice) => "enter-solo:farewell",
                Some(Proof::OutdateAck) => "enter-solo:said",
                Some(Proof::Fenced) => "enter-solo:fenced",
                Some(Proof::Stopped) => "enter-solo:stopped",
                None => unreachable!("solo is enabled only with a proof"),
            }
        }
        _ => unreachable!("{action:?} is no step of an idle supervisor"),
    }
}
