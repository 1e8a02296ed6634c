//! A failover journal is merged exactly when it must be, and each guard is needed.

use stateright::Checker;

use crate::model::Graph;
use crate::model::journal::Event::{
    CrashEngine, CrashNode, Disarm, ForceBoot, InterruptPromotion, Isolate, LoseState, Reinstall,
    Restore,
};
use crate::model::journal::{
    ALL_EVENTS, Cluster, Event, FAULTS, Guard, JOURNAL_IS_KEPT, NO_BOOT, NO_OLD_MEMORY, NO_REPLICA,
    NO_STALE_MERGE, WITHOUT_STATE_LOSS, is_protected,
};
use crate::search::{assert_violated, search};

const fn any_events(nodes: usize, events_max: u8) -> Cluster {
    Cluster {
        nodes,
        missing: None,
        events: if nodes == 2 {
            ALL_EVENTS
        } else {
            WITHOUT_STATE_LOSS
        },
        events_max,
        is_ordered: false,
    }
}

/// The events occur in this order, at any moment and on any node.
fn in_order(nodes: usize, events: &'static [Event]) -> Cluster {
    let events_max = u8::try_from(events.len()).expect("a sequence has few events");
    Cluster {
        events,
        is_ordered: true,
        ..any_events(nodes, events_max)
    }
}

/// Asserts that `events` violate `property` only without `guard`.
fn assert_needed(guard: Guard, nodes: usize, events: &'static [Event], property: &'static str) {
    let cluster = in_order(nodes, events);
    search(cluster, None).assert_no_discovery(property);
    let missing = Some(guard);
    assert_violated(guard, Cluster { missing, ..cluster }, property);
}

/// Asserts that `events` violate `property` in spite of all guards.
fn assert_limit(nodes: usize, events: &'static [Event], property: &'static str) {
    assert_violated(events, in_order(nodes, events), property);
}

fn faults_only(nodes: usize, events_max: u8) -> Cluster {
    Cluster {
        events: FAULTS,
        ..any_events(nodes, events_max)
    }
}

#[test]
fn invariants_hold_for_any_three_faults_and_commands() {
    for nodes in [2, 3] {
        search(any_events(nodes, 3), None).assert_properties();
    }
}

#[test]
fn guest_is_protected_again_without_the_operator() {
    for nodes in [2, 3] {
        let graph = Graph::of(&faults_only(nodes, 4));
        println!("{} states", graph.len());
        assert_eq!(graph.path_to_dead_end(is_protected), None);
    }
}

#[test]
fn key_must_be_recorded_before_the_guest_resumes() {
    assert_needed(Guard::KeyIsRecorded, 2, &[], JOURNAL_IS_KEPT);
}

#[test]
fn file_without_the_key_must_not_count() {
    let events = &[InterruptPromotion, CrashEngine];
    assert_needed(Guard::KeyIsRequired, 2, events, NO_STALE_MERGE);
}

#[test]
fn promotion_without_a_journal_must_clear_the_key() {
    let events = &[InterruptPromotion, CrashEngine];
    assert_needed(Guard::PromotionClearsKey, 2, events, NO_STALE_MERGE);
}

#[test]
fn key_must_be_cleared_once_the_file_is_gone() {
    let events = &[
        CrashEngine,
        CrashEngine,
        Isolate,
        InterruptPromotion,
        CrashEngine,
        CrashNode,
        ForceBoot,
    ];
    assert_needed(Guard::KeyEndsWithFile, 2, events, NO_STALE_MERGE);
}

#[test]
fn merge_must_wait_until_no_other_copy_exists() {
    assert_needed(
        Guard::MergeNeedsProof,
        2,
        &[CrashNode, Disarm],
        NO_OLD_MEMORY,
    );
}

#[test]
fn replica_must_wait_for_the_merge() {
    assert_needed(Guard::ReplicaWaitsForMerge, 2, &[], NO_REPLICA);
}

#[test]
fn node_that_receives_a_replica_must_delete_its_journal() {
    let events = &[CrashNode, ForceBoot, CrashEngine, CrashNode, ForceBoot];
    assert_needed(Guard::ReceivingDeletes, 2, events, NO_STALE_MERGE);
}

#[test]
fn cold_boot_must_merge_the_journal() {
    assert_needed(Guard::ColdBootMerges, 2, &[CrashEngine], NO_BOOT);
}

#[test]
fn recovery_must_delete_the_journal_if_a_peer_has_continued() {
    let events = &[CrashNode, Disarm, CrashEngine];
    assert_needed(Guard::RecoveryChecksPeers, 2, events, NO_STALE_MERGE);
}

#[test]
fn recovery_must_wait_for_every_peer() {
    let events = &[CrashNode, ForceBoot, CrashNode];
    assert_needed(Guard::EveryPeerIsAsked, 3, events, NO_STALE_MERGE);
}

#[test]
fn recovery_must_notice_that_the_old_primary_lost_its_state() {
    let events = &[CrashNode, ForceBoot, CrashEngine, Reinstall];
    assert_needed(Guard::OldPrimaryHasState, 2, events, NO_STALE_MERGE);
}

#[test]
fn node_that_has_left_must_not_merge_without_its_peers() {
    let events = &[CrashNode, ForceBoot, CrashNode];
    assert_needed(Guard::StayEndsWithMembership, 2, events, NO_STALE_MERGE);
}

#[test]
fn node_that_has_stayed_must_notice_the_restore_of_an_absent_node() {
    let events = &[CrashEngine, Restore, CrashNode];
    assert_needed(Guard::RecoveryChecksConstraint, 2, events, NO_STALE_MERGE);
}

#[test]
fn journal_must_exclude_boot_elsewhere() {
    assert_needed(Guard::NoBootElsewhere, 2, &[CrashNode], NO_BOOT);
}

#[test]
fn forced_boot_must_check_the_online_peers() {
    let events = &[CrashNode, Disarm, CrashEngine, ForceBoot, CrashNode];
    assert_needed(Guard::ForceChecksPeers, 3, events, NO_STALE_MERGE);
}

#[test]
fn forced_boot_must_check_the_constraint() {
    let events = &[CrashNode, ForceBoot, CrashNode, ForceBoot];
    assert_needed(Guard::ForceChecksConstraint, 2, events, NO_STALE_MERGE);
}

#[test]
fn unused_constraint_must_not_delete_the_journal() {
    let events = &[CrashNode, CrashNode, ForceBoot];
    assert_needed(Guard::UnusedConstraintIsIgnored, 2, events, JOURNAL_IS_KEPT);
}

#[test]
fn forced_boot_must_yield_to_an_online_journal() {
    let events = &[CrashEngine, ForceBoot];
    assert_needed(Guard::ForceYieldsToJournal, 2, events, NO_BOOT);
}

#[test]
fn restore_must_delete_the_journal() {
    assert_needed(
        Guard::RestoreDeletes,
        2,
        &[CrashEngine, Restore],
        NO_STALE_MERGE,
    );
}

/// Such a node cannot be told from a spare that has never run the guest.
#[test]
fn third_node_that_loses_its_state_leaves_no_trace_of_its_writes() {
    assert_limit(
        3,
        &[CrashNode, ForceBoot, CrashEngine, LoseState],
        NO_STALE_MERGE,
    );
    assert_limit(
        3,
        &[CrashNode, ForceBoot, CrashEngine, Reinstall],
        NO_STALE_MERGE,
    );
}

/// A former owner trusts a peer that has forgotten the forced boot.
#[test]
fn former_owner_boots_if_the_only_online_peer_has_lost_its_state() {
    assert_limit(
        3,
        &[CrashNode, ForceBoot, Isolate, CrashNode, LoseState],
        NO_BOOT,
    );
}

/// The constraint of a disarmed primary equals an unused one. `kemari force-boot` warns of this case.
#[test]
fn forced_boot_cannot_see_that_an_absent_primary_was_disarmed() {
    assert_limit(
        2,
        &[CrashNode, Disarm, CrashNode, ForceBoot],
        NO_STALE_MERGE,
    );
}

#[test]
fn forced_merge_outlasts_a_later_forced_boot_of_an_absent_node() {
    assert_limit(
        2,
        &[CrashEngine, ForceBoot, CrashNode, ForceBoot, CrashNode],
        NO_STALE_MERGE,
    );
}

#[test]
fn repeated_promotion_outranks_a_disarmed_primary() {
    assert_limit(
        3,
        &[InterruptPromotion, CrashNode, Disarm, Isolate, CrashEngine],
        JOURNAL_IS_KEPT,
    );
}

/// `npm run test:fast` skips this module.
mod deep {
    use super::{
        Checker, JOURNAL_IS_KEPT, NO_BOOT, NO_OLD_MEMORY, NO_REPLICA, NO_STALE_MERGE, faults_only,
        search,
    };

    #[test]
    fn invariants_hold_for_any_seven_faults() {
        for nodes in [2, 3] {
            let found = search(faults_only(nodes, 7), None);
            for property in [
                JOURNAL_IS_KEPT,
                NO_BOOT,
                NO_OLD_MEMORY,
                NO_REPLICA,
                NO_STALE_MERGE,
            ] {
                found.assert_no_discovery(property);
            }
        }
    }
}
