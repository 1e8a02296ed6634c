//! The model parameters and assertions that several witness tests use.

use stateright::Checker;

use crate::model::Graph;
use crate::model::witness::{ALL_FAULTS, Disk, Fault, Guard, Pair, SAFETY, State};
use crate::search::search;

pub fn any_faults(faults_max: u8) -> Pair {
    Pair {
        missing: &[],
        faults: ALL_FAULTS,
        faults_max,
        is_ordered: false,
        disk: Disk::Replicated,
        has_witness: true,
        awaits_repairs: true,
    }
}

/// The `faults` occur in this order, each at any moment and on either node.
pub fn in_order(faults: &'static [Fault]) -> Pair {
    Pair {
        faults,
        is_ordered: true,
        ..any_faults(u8::try_from(faults.len()).expect("a sequence has few faults"))
    }
}

impl Pair {
    pub fn without(self, missing: &'static [Guard]) -> Self {
        Self { missing, ..self }
    }

    pub fn with_shared_disk(self) -> Self {
        Self {
            disk: Disk::Shared,
            ..self
        }
    }

    pub fn with_journal(self) -> Self {
        Self {
            disk: Disk::Journaled,
            ..self
        }
    }

    /// The liveness check must reach its goal even if nothing is repaired.
    pub fn unrepaired(self) -> Self {
        Self {
            awaits_repairs: false,
            ..self
        }
    }
}

pub fn assert_safe(pair: Pair) {
    let checker = search(pair, None);
    for property in SAFETY {
        checker.assert_no_discovery(property);
    }
}

/// Asserts that `goal` stays reachable from every state.
pub fn assert_reaches(pair: Pair, goal: fn(&State) -> bool) {
    let graph = Graph::of(&pair);
    println!("{} states", graph.len());
    if let Some((path, state)) = graph.path_to_dead_end(goal) {
        panic!("the goal is out of reach after {path:?}: {state:?}");
    }
}
