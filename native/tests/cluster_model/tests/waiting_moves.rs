//! Counts the ways in which each design for a standby during a long sync fails when a node stops.

use stateright::Checker;

use crate::model::waiting_move::cycle::{
    Cycle, Event, GUEST_RUNS, Guard, MAINTENANCE_ENDS, NO_STOP, VALUE_IS_KEPT, Value,
};
use crate::model::waiting_move::{
    Design, GUEST_IS_KEPT, NOTHING_IS_LEFT, PRIMARY, TARGET, THIRD, WaitingMove,
};
use crate::search::{assert_violated, search};

/// Each violated property, with the node whose stop violates it.
fn failures(design: Design, bypasses_wait: bool) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    for stopping_node in [PRIMARY, TARGET, THIRD] {
        let model = WaitingMove {
            design,
            stopping_node,
            bypasses_wait,
        };
        for property in [NOTHING_IS_LEFT, GUEST_IS_KEPT] {
            if search(model, Some(property)).discovery(property).is_some() {
                found.push((stopping_node, property));
            }
        }
    }
    found
}

#[test]
fn repeated_demote_outlasts_the_stop_of_any_node() {
    assert_eq!(failures(Design::RepeatedDemote, false), []);
}

#[test]
fn repeated_demote_fails_only_if_the_primary_bypasses_its_wait() {
    let found = failures(Design::RepeatedDemote, true);
    assert_eq!(found, [(PRIMARY, NOTHING_IS_LEFT)]);
}

#[test]
fn repeated_demote_needs_its_second_check() {
    let found = failures(Design::RepeatedDemoteWithoutRecheck, false);
    assert_eq!(found, [(PRIMARY, NOTHING_IS_LEFT)]);
}

#[test]
fn other_designs_fail_at_the_stop_of_an_uninvolved_node() {
    for (design, property) in [
        (Design::Unmanaged, NOTHING_IS_LEFT),
        (Design::UnmanagedWithWaits, GUEST_IS_KEPT),
        (Design::LongDemote, NOTHING_IS_LEFT),
    ] {
        let found = failures(design, false);
        println!("{design:?}: {found:?}");
        assert!(found.contains(&(THIRD, property)), "{design:?}: {found:?}");
    }
}

/// These events never take the maintenance away.
const HARMLESS: &[Event] = &[
    Event::DcChanges,
    Event::Push,
    Event::OtherVmPostpones,
    Event::SupervisorDies,
    Event::AdministratorSets(Value::On),
];

const ALL: &[Event] = &[
    Event::DcChanges,
    Event::Push,
    Event::OtherVmPostpones,
    Event::SupervisorDies,
    Event::AdministratorSets(Value::On),
    Event::AdministratorSets(Value::Off),
    Event::AdministratorSets(Value::Unset),
];

fn cycle(missing: &'static [Guard], events: &'static [Event], events_max: u8) -> Cycle {
    Cycle {
        missing,
        events,
        events_max,
    }
}

fn violated(model: Cycle) -> Vec<&'static str> {
    [GUEST_RUNS, VALUE_IS_KEPT, MAINTENANCE_ENDS, NO_STOP]
        .into_iter()
        .filter(|property| search(model, Some(property)).discovery(property).is_some())
        .collect()
}

#[test]
fn changes_of_the_dc_pushes_and_other_vms_cause_no_stop() {
    assert_eq!(violated(cycle(&[], HARMLESS, 5)), [""; 0]);
}

#[test]
fn the_guest_outlasts_the_stop_after_any_one_event() {
    assert_eq!(violated(cycle(&[], ALL, 1)), [NO_STOP]);
}

/// The storage stops if the administrator ends the maintenance of a postponed stop before its probe.
#[test]
fn further_events_keep_the_administrators_value_but_can_stop_the_storage() {
    assert_eq!(violated(cycle(&[], ALL, 5)), [GUEST_RUNS, NO_STOP]);
}

/// attrd does not tell who has set a value.
#[test]
fn kemaris_own_spelling_is_lost_during_the_maintenance() {
    const EVENTS: &[Event] = &[Event::AdministratorSets(Value::Own)];
    assert_eq!(violated(cycle(&[], EVENTS, 1)), [VALUE_IS_KEPT]);
}

#[test]
fn the_cycle_needs_each_guard() {
    const OFF: &[Event] = &[Event::AdministratorSets(Value::Off)];
    const CASES: [(&[Guard], &[Event], &str); 7] = [
        (
            &[Guard::ActionIdentifiesItself],
            &[Event::DcChanges],
            GUEST_RUNS,
        ),
        (&[Guard::TransientAttribute], &[Event::Push], NO_STOP),
        (
            &[Guard::TransientAttribute, Guard::StopIsPostponed],
            &[Event::Push],
            GUEST_RUNS,
        ),
        (&[Guard::StopIsPostponed], OFF, GUEST_RUNS),
        (&[Guard::SharedLeases], &[Event::OtherVmPostpones], NO_STOP),
        (&[Guard::ValueIsRestored], OFF, VALUE_IS_KEPT),
        (
            &[Guard::LeaseExpires],
            &[Event::SupervisorDies],
            MAINTENANCE_ENDS,
        ),
    ];
    for (missing, events, property) in CASES {
        assert_violated(missing, cycle(missing, events, 1), property);
    }
}
