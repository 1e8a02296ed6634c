//! Safety properties, and reachability properties that show that the model is not vacuous.

use stateright::Property;

use super::Protocol;
use super::state::{Mode, PAGES, ReplicaState, State};

pub fn properties() -> Vec<Property<Protocol>> {
    vec![
        Property::always(
            super::super::OUTPUT_COMMIT,
            |_: &Protocol, state: &State| {
                let secondary = &state.secondary;
                secondary.state != ReplicaState::InSync || state.seen <= secondary.snapshot.moment
            },
        ),
        Property::always(
            super::super::ATOMIC_CHECKPOINT,
            |_: &Protocol, state: &State| {
                let secondary = &state.secondary;
                let matches_snapshot = secondary.ram == secondary.snapshot.ram;
                secondary.state != ReplicaState::InSync || matches_snapshot
            },
        ),
        Property::always(super::super::NO_PAGE_LOST, |_: &Protocol, state: &State| {
            let (Some(primary), secondary) = (&state.primary, &state.secondary) else {
                return true;
            };
            let is_ours = primary.mode == Mode::Guarded
                && primary.replica_holder
                && secondary.state == ReplicaState::InSync;
            let knows = |page: usize| {
                let is_overlapped = (primary.overlapped.iter()).any(|it| it.captured[page]);
                primary.dirty[page]
                    || primary.pending[page]
                    || primary.captured[page]
                    || is_overlapped
            };
            !is_ours
                || (0..PAGES).all(|page| primary.ram[page] == secondary.ram[page] || knows(page))
        }),
        Property::sometimes(
            "a replica is promoted after output was released",
            |_: &Protocol, state: &State| state.promoted.is_some() && state.seen > 0,
        ),
        Property::sometimes(
            super::super::AFTER_TAMPERING,
            |protocol: &Protocol, state: &State| {
                // Without tampering, any promotion satisfies the property.
                state.promoted.is_some() && (state.tampered || !protocol.tampers)
            },
        ),
        Property::sometimes(
            "a replica is promoted after a resync",
            |protocol: &Protocol, state: &State| {
                state.promoted.is_some() && (state.is_resynced || !protocol.resyncs)
            },
        ),
        Property::sometimes(
            "replication resumes with the same replica",
            |_: &Protocol, state: &State| {
                state.connections == 2
                    && state
                        .primary
                        .as_ref()
                        .is_some_and(|p| p.epoch > 1 && !p.initial_sync)
            },
        ),
    ]
}
