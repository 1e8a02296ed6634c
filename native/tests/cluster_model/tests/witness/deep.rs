//! The longest searches of the witness model. `npm run test:fast` skips this module.

use super::pairs::{any_faults, assert_reaches, assert_safe};
use crate::model::witness::{Fault, Guard, Pair, is_recovered};

/// Guards that are unnecessary while all others hold.
const REDUNDANT_GUARDS: &[Guard] = &[
    Guard::ArmingChecksNodeState,
    Guard::SwitchoverWaitsForFencing,
];

/// The faults that separate the nodes or erase what one of the three machines knows.
const MAIN_FAULTS: &[Fault] = &[
    Fault::Isolate,
    Fault::BreakFencing,
    Fault::CrashNode,
    Fault::CrashEngine,
    Fault::CrashSupervisor,
    Fault::CrashWitness,
    Fault::RevertWitness,
];

#[test]
fn invariants_hold_for_any_three_main_faults() {
    assert_safe(Pair {
        faults: MAIN_FAULTS,
        ..any_faults(3)
    });
}

#[test]
fn pair_arms_again_after_any_two_faults() {
    assert_reaches(any_faults(2), is_recovered);
}

#[test]
fn redundant_guards_are_not_needed_against_any_two_faults() {
    assert_safe(any_faults(2).without(REDUNDANT_GUARDS));
}

#[test]
fn journal_is_safe_and_the_pair_arms_again_after_any_two_faults() {
    assert_safe(any_faults(2).with_journal());
    assert_reaches(any_faults(2).with_journal(), is_recovered);
}
