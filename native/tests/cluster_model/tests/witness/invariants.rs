//! Safety and liveness with all guards.

use stateright::Checker;

use super::pairs::{any_faults, assert_reaches, assert_safe, in_order};
use crate::model::witness::{
    Fault, Pair, State, WITNESS_FAULTS, has_service, is_recovered, is_settled,
};
use crate::search::search;

#[test]
fn invariants_hold_for_any_two_faults() {
    search(any_faults(2), None).assert_properties();
}

#[test]
fn invariants_hold_for_any_two_faults_with_a_shared_disk() {
    assert_safe(any_faults(2).with_shared_disk());
}

#[test]
fn guest_survives_any_single_fault_without_a_repair() {
    for has_witness in [false, true] {
        let pair = Pair {
            has_witness,
            ..any_faults(1).unrepaired()
        };
        for pair in [pair, pair.with_shared_disk()] {
            assert_safe(pair);
            assert_reaches(pair, is_settled);
        }
    }
}

#[test]
fn witness_that_fails_alone_only_disarms_the_pair() {
    let pair = Pair {
        faults: WITNESS_FAULTS,
        ..any_faults(2).unrepaired()
    };
    // No step lowers the generation, so the pair never leaves the first one.
    assert_reaches(pair, |state: &State| {
        is_settled(state) && state.is_protected(0) && state.hosts[0].generation == 1
    });
}

#[test]
fn takeover_survives_a_supervisor_crash() {
    let pair = in_order(&[Fault::CrashNode, Fault::CrashSupervisor]);
    assert_reaches(pair.unrepaired(), has_service);
}

#[test]
fn pair_arms_again_after_any_single_fault() {
    assert_reaches(any_faults(1), is_recovered);
}
