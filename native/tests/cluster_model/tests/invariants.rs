//! With all guards, the invariants hold and service recovers.

use stateright::{Expectation, Model};

use crate::clusters::{any_node_may_boot, assert_service, new_guest, with_all_events};
use crate::model::{
    BOUNDED, Cluster, FAILED_SWITCHOVERS, LAST_COPY, NO_SPLIT_BRAIN, NOT_BARRED, PROTECTED, SAFETY,
};
use crate::searches;

#[test]
fn invariants_hold_for_any_two_events() {
    for property in with_all_events(&[], 2).properties() {
        if property.expectation == Expectation::Always {
            searches::TWO_EVENTS.assert_hold([property.name]);
        } else {
            searches::TWO_EVENTS.assert_reached(property.name);
        }
    }
}

#[test]
fn service_recovers_after_any_single_event() {
    assert_service(&with_all_events(&[], 1));
}

#[test]
fn failed_switchover_preserves_safety_and_service() {
    searches::SWITCHOVERS.assert_hold(SAFETY);
    assert_service(&Cluster {
        events: FAILED_SWITCHOVERS,
        ..with_all_events(&[], 1)
    });
}

#[test]
fn lost_cib_status_preserves_safety() {
    searches::LOST_CIB.assert_hold(SAFETY);
}

#[test]
fn false_confirmation_does_not_cause_split_brain() {
    searches::FALSE_CONFIRMATIONS.assert_hold([
        NO_SPLIT_BRAIN,
        PROTECTED,
        LAST_COPY,
        NOT_BARRED,
        BOUNDED,
    ]);
}

#[test]
fn boot_elsewhere_boots_only_when_no_copy_remains() {
    // A constraint that had not propagated when its owner died can return with that node and move the guest once.
    searches::BOOT_ELSEWHERE.assert_hold(
        SAFETY
            .into_iter()
            .filter(|property| *property != NOT_BARRED),
    );
    assert_service(&any_node_may_boot(&[], 1));
}

#[test]
fn new_guest_boots_only_once_after_any_single_event() {
    searches::NEW_GUEST.assert_hold(SAFETY);
    assert_service(&new_guest(&[], 1));
}
