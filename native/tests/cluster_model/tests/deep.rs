//! The longest searches. `npm run test:fast` skips this module, and the suite `models` runs it.

use stateright::Checker;

use crate::clusters::{assert_safe, new_guest, with_all_events};
use crate::model::topology::{DEVICE, Fault, HOLDER_STAYS_UP, SAME_SURVIVOR, Topology};
use crate::model::{ALL_EVENTS, Cluster, Event};
use crate::redundant_guards::REDUNDANT_GUARDS;
use crate::search::search;
use crate::topology::{with_device, without_device};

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

#[test]
fn sbd_does_not_reset_the_holder_in_larger_clusters() {
    for topology in [
        with_device(3),
        with_device(4),
        // A second fault would take many minutes in this cluster.
        with_device(5).with_one_fault(),
        without_device(4),
        without_device(5),
    ] {
        let topology = Topology {
            allows: |fault| !matches!(fault, Fault::StopDaemon(node) if *node != DEVICE),
            ..topology.with_sbd()
        };
        let checker = search(topology, None);
        checker.assert_no_discovery(SAME_SURVIVOR);
        checker.assert_no_discovery(HOLDER_STAYS_UP);
    }
}
