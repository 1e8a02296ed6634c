//! Safety properties, and reachability properties that show that the model is not vacuous.

use stateright::Property;

use super::state::{Batch, Engine, Phase, State};
use super::workload::BLOCKS;
use super::{Guard, Journal};

pub const FRESH_READS: &str = "the guest reads its latest writes";
pub const NOTHING_LOST: &str = "a disk without a journal has every confirmed write";
pub const CRASH_CONSISTENT: &str = "the shared disk is in a state that a power failure could leave";
pub const NO_RETURN: &str = "no journal can return once writes go to the shared disk";

pub const SAFETY: [&str; 4] = [FRESH_READS, NOTHING_LOST, CRASH_CONSISTENT, NO_RETURN];

fn has_engine(state: &State, is_so: impl Fn(&Engine) -> bool) -> bool {
    state.engine.as_ref().is_some_and(is_so)
}

fn is_merged(state: &State) -> bool {
    has_engine(state, |engine| engine.phase == Phase::Merged)
}

fn reads_are_fresh(journal: &Journal, state: &State) -> bool {
    !has_engine(state, |engine| {
        let mut overlay = journal.workload.overlay(engine.log.requests);
        if engine.phase == Phase::Merged || !journal.has_guard(Guard::ReadsUseOverlay) {
            overlay = [None; BLOCKS];
        }
        let read = std::array::from_fn(|block| overlay[block].unwrap_or(state.disk.cached[block]));
        engine.has_guest && read != journal.workload.contents(state.issued)
    })
}

/// Whether every power failure leaves at least the first `requests`.
fn keeps(journal: &Journal, state: &State, requests: usize) -> bool {
    (state.disk.outcomes()).all(|found| journal.workload.explains(found, requests, state.issued))
}

pub fn properties() -> Vec<Property<Journal>> {
    vec![
        Property::always(FRESH_READS, reads_are_fresh),
        Property::always(NOTHING_LOST, |journal, state| {
            !is_merged(state) || keeps(journal, state, state.confirmed)
        }),
        Property::always(CRASH_CONSISTENT, |journal, state| keeps(journal, state, 0)),
        Property::always(NO_RETURN, |_, state| {
            !is_merged(state) || state.file == [None]
        }),
        Property::sometimes("the guest writes through", |_, state| {
            is_merged(state) && state.crashes == 0 && state.disk.outcomes().count() > 1
        }),
        Property::sometimes("a recovery is repeated", |_, state: &State| {
            let is_late =
                |engine: &Engine| engine.batch == Batch::Interrupted && engine.log.begun > 2;
            state.crashes > 1 && has_engine(state, is_late)
        }),
    ]
}
