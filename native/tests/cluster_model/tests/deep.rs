//! The longest searches. `npm run test:fast` skips this module, and the suite `models` runs it.

use stateright::Checker;

use crate::clusters::{assert_safe, new_guest, with_all_events};
use crate::model::{ALL_EVENTS, Cluster, Event};
use crate::redundant_guards::REDUNDANT_GUARDS;
use crate::search::search;

#[test]
fn invariants_hold_for_any_three_events() {
    search(with_all_events(&[], 3), None).assert_properties();
}

#[test]
fn new_guest_boots_only_once_after_any_two_events() {
    assert_safe(new_guest(&[], 2));
}

#[test]
fn orphaned_domain_is_safe_with_any_other_event() {
    let events = [ALL_EVENTS, &[Event::Orphan, Event::StuckOrphan]].concat();
    assert_safe(Cluster {
        events: events.leak(),
        ..with_all_events(&[], 2)
    });
}

#[test]
fn redundant_guards_are_not_needed_against_any_two_events() {
    assert_safe(with_all_events(REDUNDANT_GUARDS, 2));
}
