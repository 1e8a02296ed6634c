//! A host or its disk alone returns from a snapshot.

use crate::clusters::{assert_safe, assert_service, in_order};
use crate::model::{DATA_IS_KEPT, Event, Guard, NO_NEEDLESS_CHOICE, OUTPUT_COMMIT, SAFETY};
use crate::search::{assert_violated, search};
use stateright::Checker;

const COLD_BOOT: &[Event] = &[Event::Snapshot, Event::PowerCut, Event::RollBack];
const FORCED_BOOT: &[Event] = &[
    Event::Snapshot,
    Event::PowerCut,
    Event::RollBack,
    Event::ForceBoot,
];
const DISK_ALONE: &[Event] = &[Event::Snapshot, Event::PowerCut, Event::RollBackDisk];
const DISK_OF_A_LONE_NODE: &[Event] = &[
    Event::Snapshot,
    Event::PowerCut,
    Event::RollBackDisk,
    Event::UnblockQuorum,
];
/// The node from the snapshot boots alone as the last owner. After the move, the generations do not reveal that.
const LONE_BOOT: &[Event] = &[
    Event::Snapshot,
    Event::SwitchOver,
    Event::PowerCut,
    Event::RollBack,
    Event::UnblockQuorum,
    Event::PowerCut,
];
const LONE_BOOT_AFTER_CLOCK_STEP: &[Event] = &[
    Event::Snapshot,
    Event::ClockStep,
    Event::SwitchOver,
    Event::PowerCut,
    Event::RollBack,
    Event::UnblockQuorum,
    Event::PowerCut,
];
const COPIED_FILES: &[Event] = &[
    Event::Snapshot,
    Event::PowerCut,
    Event::RollBack,
    Event::LoseFileTimes,
];
const RULES_OF_0_8_0: &[Guard] = &[Guard::PointsAreCounters, Guard::BootsShowRun];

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

#[test]
fn a_disk_that_has_gone_back_alone_does_not_boot() {
    const ONE_NODE: &[Event] = &[Event::Snapshot, Event::Node, Event::RollBackDisk];
    for events in [DISK_ALONE, DISK_OF_A_LONE_NODE, ONE_NODE] {
        assert_safe(in_order(events, &[]));
    }
}

#[test]
fn the_guest_boots_again_after_a_rollback_of_the_disk_alone() {
    assert_service(&in_order(DISK_ALONE, &[]));
}

#[test]
fn the_engine_must_compare_the_sample() {
    let missing = &[Guard::SampleAtStart];
    assert_violated(missing, in_order(DISK_ALONE, missing), OUTPUT_COMMIT);
}

#[test]
fn a_node_whose_disk_has_gone_back_must_not_boot() {
    let missing = &[Guard::RolledBackDoesNotBoot];
    assert_violated(
        missing,
        in_order(DISK_OF_A_LONE_NODE, missing),
        OUTPUT_COMMIT,
    );
}

/// A lone boot from a snapshot lacks released output, so `OUTPUT_COMMIT` cannot hold.
fn assert_data_is_kept(events: &'static [Event], missing: &'static [Guard]) {
    let checker = search(in_order(events, missing), None);
    checker.assert_no_discovery(DATA_IS_KEPT);
    checker.assert_no_discovery(NO_NEEDLESS_CHOICE);
}

#[test]
fn the_writes_of_a_lone_boot_must_cause_a_choice() {
    let missing = &[Guard::ChoiceAfterLoneBoot];
    assert_violated(missing, in_order(LONE_BOOT, missing), DATA_IS_KEPT);
}

#[test]
fn a_clock_step_must_not_hide_the_writes_of_a_lone_boot() {
    assert_data_is_kept(LONE_BOOT, RULES_OF_0_8_0);
    assert_data_is_kept(LONE_BOOT_AFTER_CLOCK_STEP, &[]);
    let cluster = in_order(LONE_BOOT_AFTER_CLOCK_STEP, RULES_OF_0_8_0);
    assert_violated(RULES_OF_0_8_0, cluster, DATA_IS_KEPT);
}

#[test]
fn lost_file_times_must_not_cause_a_choice() {
    assert_safe(in_order(COLD_BOOT, RULES_OF_0_8_0));
    assert_safe(in_order(COPIED_FILES, &[]));
    let cluster = in_order(COPIED_FILES, RULES_OF_0_8_0);
    assert_violated(RULES_OF_0_8_0, cluster, NO_NEEDLESS_CHOICE);
}
