//! Exhaustive model check of the replication protocol. Transitions correspond to engine functions.
//!
//! A two-page guest writes RAM and sends packets. Checkpoints travel frame by frame over connections that can fail at any
//! point. Finally the secondary is promoted. Removing any guard must produce a counterexample.

mod model;
#[path = "common/search.rs"]
mod search;

use model::{Guard, Protocol};
use search::{assert_violated, search};
use stateright::Checker;

const OUTPUT_COMMIT: &str = "I1: every promotable replica covers all released output";
const ALL_OR_NOTHING: &str = "I4: a complete replica equals the primary's checkpoint";
const AFTER_TAMPERING: &str = "a replica is promoted after frames were tampered with";
const NO_PAGE_LOST: &str = "I5: the primary tracks every page that differs on the secondary";

const fn whole(tampers: bool) -> Protocol {
    Protocol {
        missing: None,
        tampers,
    }
}

#[test]
fn the_protocol_keeps_its_invariants_in_every_order_of_events() {
    search(whole(false), None).assert_properties();
}

#[test]
fn it_keeps_them_when_frames_are_swapped_and_transactions_repeated_or_foreign() {
    let checker = search(whole(true), None);
    for property in [OUTPUT_COMMIT, ALL_OR_NOTHING, NO_PAGE_LOST] {
        checker.assert_no_discovery(property);
    }
    checker.assert_any_discovery(AFTER_TAMPERING);
}

/// Asserts that removing `guard` violates `property`.
fn is_needed_for(guard: Guard, property: &'static str) {
    is_needed(guard, property, false);
}

fn is_needed(guard: Guard, property: &'static str, tampers: bool) {
    let missing = Some(guard);
    assert_violated(guard, Protocol { missing, tampers }, property);
}

#[test]
fn outputs_must_wait_for_the_ack() {
    is_needed_for(Guard::ReleaseOnAck, OUTPUT_COMMIT);
}

#[test]
fn a_primary_may_be_solo_again_only_if_the_commit_has_not_left() {
    is_needed_for(Guard::CommitMayBeThere, OUTPUT_COMMIT);
}

#[test]
fn pages_must_wait_for_the_commit() {
    is_needed_for(Guard::ApplyOnCommit, ALL_OR_NOTHING);
}

#[test]
fn frames_must_come_in_the_order_of_their_numbers() {
    is_needed(Guard::NextFrame, ALL_OR_NOTHING, true);
}

#[test]
fn a_transaction_must_not_be_taken_twice() {
    is_needed(Guard::NextEpoch, ALL_OR_NOTHING, true);
}

#[test]
fn a_transaction_of_another_generation_must_not_be_taken() {
    is_needed(Guard::OwnGeneration, ALL_OR_NOTHING, true);
}

#[test]
fn pages_of_a_failed_checkpoint_must_be_owed_again() {
    is_needed_for(Guard::OweAgain, NO_PAGE_LOST);
}

#[test]
fn a_baseline_must_begin_with_all_pages() {
    is_needed_for(Guard::OweAllAtBaseline, NO_PAGE_LOST);
}
