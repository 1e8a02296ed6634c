//! A host returns from a snapshot.

use crate::clusters::{assert_service, in_order};
use crate::model::{DATA_IS_KEPT, Event, Guard, OUTPUT_COMMIT, SAFETY};
use crate::search::{assert_violated, search};
use stateright::Checker;

const COLD_BOOT: &[Event] = &[Event::Snapshot, Event::PowerCut, Event::RollBack];
const FORCED_BOOT: &[Event] = &[
    Event::Snapshot,
    Event::PowerCut,
    Event::RollBack,
    Event::ForceBoot,
];

#[test]
fn the_newer_copy_wins_or_is_kept() {
    const AFTER_A_MOVE: &[Event] = &[
        Event::Snapshot,
        Event::SwitchOver,
        Event::PowerCut,
        Event::RollBack,
    ];
    const ONE_NODE: &[Event] = &[Event::Snapshot, Event::Node, Event::RollBack];
    for events in [COLD_BOOT, AFTER_A_MOVE, ONE_NODE, FORCED_BOOT] {
        let checker = search(in_order(events, &[]), None);
        for property in SAFETY {
            checker.assert_no_discovery(property);
        }
    }
}

#[test]
fn the_guest_boots_again_after_a_rollback() {
    assert_service(&in_order(COLD_BOOT, &[]));
}

#[test]
fn a_node_that_is_behind_must_not_boot() {
    let missing = &[Guard::BehindDoesNotBoot];
    assert_violated(missing, in_order(COLD_BOOT, missing), OUTPUT_COMMIT);
}

#[test]
fn a_primary_that_is_behind_must_not_overwrite_its_peer() {
    let missing = &[Guard::NewerDiskIsKept];
    assert_violated(missing, in_order(FORCED_BOOT, missing), DATA_IS_KEPT);
}
