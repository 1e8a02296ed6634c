//! The operator's choices between disks, and the right to boot without a node.

use stateright::Checker;

use crate::clusters::{
    BOTH_ONLINE, FORCED_BOOT, FORCED_BOOT_AFTER_SOLO, assert_service, different_disks, in_order,
    interrupted_restore,
};
use crate::model::{
    Cluster, DATA_IS_KEPT, Event, Graph, Guard, NO_SPLIT_BRAIN, OUTPUT_COMMIT, PROMOTE_NEEDS_PROOF,
    RESTORE_IS_COMPLETE, SAFETY, SpareNodes,
};
use crate::search::{assert_violated, search};
use crate::searches;

#[test]
fn returning_node_never_undoes_a_forced_boot() {
    searches::FORCED_AFTER_SOLO.assert_hold(SAFETY);
    searches::FORCED_THEN_CRASH.assert_hold(SAFETY);
    assert_service(&in_order(FORCED_BOOT, &[]));
}

#[test]
fn forced_boot_must_start_an_era_that_the_returning_node_refuses() {
    for missing in [&[Guard::ForceStartsEra], &[Guard::OtherEraIsRefused]] {
        assert_violated(missing, in_order(FORCED_BOOT, missing), DATA_IS_KEPT);
    }
}

#[test]
fn returning_constraint_must_lose_or_be_removed() {
    const BOTH: &[Guard] = &[Guard::ForcedCibWins, Guard::SupersededIsRemoved];
    assert_service(&in_order(FORCED_BOOT_AFTER_SOLO, &BOTH[..1]));
    let graph = Graph::of(&in_order(FORCED_BOOT_AFTER_SOLO, BOTH));
    assert!(graph.path_to_no_service().is_some());
}

/// A node that returns while the forced node is off cannot know of the forced boot, and may boot its own disks.
#[test]
fn nodes_that_boot_in_turn_keep_both_disks() {
    const EVENTS: &[Event] = &[
        Event::PowerCut,
        Event::ForceBoot,
        Event::Node,
        Event::UnblockQuorum,
    ];
    let checker = search(in_order(EVENTS, &[]), None);
    for property in [DATA_IS_KEPT, NO_SPLIT_BRAIN, PROMOTE_NEEDS_PROOF] {
        checker.assert_no_discovery(property);
    }
    checker.assert_any_discovery(OUTPUT_COMMIT);
}

#[test]
fn different_disks_at_the_first_start_need_a_choice() {
    searches::CHOICE_WITH_BOTH.assert_hold(SAFETY);
    searches::CHOICE_ALONE.assert_hold(SAFETY);
    let missing = &[Guard::CompareAtFirstStart];
    assert_violated(missing, different_disks(BOTH_ONLINE, missing), DATA_IS_KEPT);
}

#[test]
fn interrupted_restore_must_bar_boot_elsewhere() {
    searches::RESTORE.assert_hold([RESTORE_IS_COMPLETE]);
    assert_service(&Cluster {
        events_max: 1,
        ..interrupted_restore(&[])
    });
    let missing = &[Guard::RestoreKeepsConstraint];
    assert_violated(missing, interrupted_restore(missing), RESTORE_IS_COMPLETE);
}

#[test]
fn last_owner_may_boot_without_one_node_until_another_node_boots() {
    let model = |nodes, revokes_right| SpareNodes {
        nodes,
        revokes_right,
    };
    search(model(3, true), None).assert_properties();
    search(model(4, true), None).assert_properties();
    search(model(3, false), Some(OUTPUT_COMMIT)).assert_any_discovery(OUTPUT_COMMIT);
}
