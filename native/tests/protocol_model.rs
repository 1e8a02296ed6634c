//! Exhaustive model check of the replication protocol. Transitions correspond to engine functions.
//!
//! A two-page guest writes RAM and sends packets. Checkpoints travel frame by frame over connections that can fail at any
//! point. Finally the secondary is promoted. Removing any guard must produce a counterexample.

#[path = "protocol_model/compare.rs"]
mod compare;
#[path = "protocol_model/mod.rs"]
mod model;
#[path = "protocol_model/output.rs"]
mod output;
#[path = "protocol_model/references.rs"]
mod references;
#[path = "common/search.rs"]
mod search;

use model::{Guard, Protocol};
use search::{assert_violated, search};
use stateright::Checker;

const OUTPUT_COMMIT: &str = "I1: every promotable replica covers all released output";
const ATOMIC_CHECKPOINT: &str = "I4: a complete replica equals the primary's checkpoint";
const AFTER_TAMPERING: &str = "a replica is promoted after frames were tampered with";
const NO_PAGE_LOST: &str = "I5: the primary tracks every page that differs on the secondary";

const fn with_all_guards(tampers: bool) -> Protocol {
    Protocol {
        missing: None,
        tampers,
        resyncs: false,
    }
}

#[test]
fn the_protocol_keeps_its_invariants_in_every_order_of_events() {
    search(with_all_guards(false), None).assert_properties();
}

#[test]
fn invariants_hold_under_tampering() {
    let checker = search(with_all_guards(true), None);
    for property in [OUTPUT_COMMIT, ATOMIC_CHECKPOINT, NO_PAGE_LOST] {
        checker.assert_no_discovery(property);
    }
    checker.assert_any_discovery(AFTER_TAMPERING);
}

/// Asserts that removing `guard` violates `property`.
fn assert_needed_for(guard: Guard, property: &'static str) {
    assert_needed(guard, property, false);
}

fn assert_needed(guard: Guard, property: &'static str, tampers: bool) {
    let missing = Some(guard);
    assert_violated(
        guard,
        Protocol {
            missing,
            ..with_all_guards(tampers)
        },
        property,
    );
}

#[test]
fn outputs_must_wait_for_the_ack() {
    assert_needed_for(Guard::ReleaseOnAck, OUTPUT_COMMIT);
}

#[test]
fn solo_fallback_requires_an_unsent_commit() {
    assert_needed_for(Guard::CommitMayBeThere, OUTPUT_COMMIT);
}

#[test]
fn pages_must_wait_for_the_commit() {
    assert_needed_for(Guard::ApplyOnCommit, ATOMIC_CHECKPOINT);
}

#[test]
fn reordered_frames_must_be_rejected() {
    assert_needed(Guard::NextFrame, ATOMIC_CHECKPOINT, true);
}

#[test]
fn repeated_transaction_must_be_rejected() {
    assert_needed(Guard::NextEpoch, ATOMIC_CHECKPOINT, true);
}

#[test]
fn foreign_generation_must_be_rejected() {
    assert_needed(Guard::OwnGeneration, ATOMIC_CHECKPOINT, true);
}

#[test]
fn pages_of_a_failed_checkpoint_must_be_resent() {
    assert_needed_for(Guard::ResendFailedPages, NO_PAGE_LOST);
}

#[test]
fn initial_sync_must_send_all_pages() {
    assert_needed_for(Guard::InitialSyncSendsAll, NO_PAGE_LOST);
}

#[test]
fn first_of_two_acks_must_release_only_its_epoch() {
    assert_needed_for(Guard::ReleaseEarlierOnly, OUTPUT_COMMIT);
}

#[test]
fn pages_of_an_overlapped_checkpoint_must_be_resent() {
    assert_needed_for(Guard::ResendOverlappedPages, NO_PAGE_LOST);
}

const fn with_resync(missing: Option<Guard>) -> Protocol {
    Protocol {
        missing,
        tampers: false,
        resyncs: true,
    }
}

#[test]
fn a_resync_keeps_the_invariants() {
    search(with_resync(None), None).assert_properties();
}

#[test]
fn a_resync_needs_each_of_its_guards() {
    for guard in [
        Guard::BaseIsOffered,
        Guard::SyncConsumesBase,
        Guard::TrackerHasNotFailed,
    ] {
        assert_violated(guard, with_resync(Some(guard)), ATOMIC_CHECKPOINT);
    }
}
