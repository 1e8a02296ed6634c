//! A failover journal is merged exactly when it must be, and each guard is needed.

use stateright::Checker;

use crate::model::Graph;
use crate::model::journal::Event::{
    CrashEngine, CrashNode, Disarm, ForceBoot, InterruptPromotion, Isolate, LoseState, Reinstall,
    Restore,
};
use crate::model::journal::{
    ALL_EVENTS, Cluster, Event, Guard, JOURNAL_IS_KEPT, NO_BOOT, NO_OLD_MEMORY, NO_REPLICA,
    NO_STALE_MERGE, WITHOUT_REINSTALL, WITHOUT_STATE_LOSS, is_protected,
};
use crate::search::{assert_violated, search};

const fn any_events(nodes: usize, events_max: u8) -> Cluster {
    Cluster {
        nodes,
        missing: None,
        events: if nodes == 2 {
            ALL_EVENTS
        } else {
            WITHOUT_REINSTALL
        },
        events_max,
        is_ordered: false,
    }
}

/// Asserts that `events` violate `property` only without `guard`. They occur in this order, at any moment and on any node.
fn assert_needed(guard: Guard, nodes: usize, events: &'static [Event], property: &'static str) {
    let events_max = u8::try_from(events.len()).expect("a sequence has few events");
    let cluster = Cluster {
        events,
        is_ordered: true,
        ..any_events(nodes, events_max)
    };
    search(cluster, None).assert_no_discovery(property);
    let missing = Some(guard);
    assert_violated(guard, Cluster { missing, ..cluster }, property);
}

#[test]
fn invariants_hold_for_two_nodes_and_any_five_events() {
    search(any_events(2, 5), None).assert_properties();
}

#[test]
fn invariants_hold_for_three_nodes_and_any_four_events() {
    search(any_events(3, 4), None).assert_properties();
}

#[test]
fn guest_is_protected_again_without_the_operator() {
    for nodes in [2, 3] {
        let graph = Graph::of(&Cluster {
            events: &[Isolate, InterruptPromotion, CrashEngine, CrashNode],
            ..any_events(nodes, 4)
        });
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
    let events = &[CrashNode, Disarm, CrashEngine, CrashNode, ForceBoot];
    assert_needed(Guard::ReceivingDeletes, 2, events, NO_STALE_MERGE);
}

#[test]
fn cold_boot_must_merge_the_journal() {
    assert_needed(Guard::ColdBootMerges, 2, &[CrashEngine], NO_BOOT);
}

#[test]
fn cold_boot_must_delete_the_journal_if_a_peer_has_continued() {
    let events = &[CrashNode, Disarm, CrashNode, ForceBoot];
    assert_needed(Guard::ColdBootChecksPeers, 2, events, NO_STALE_MERGE);
}

#[test]
fn cold_boot_must_check_the_constraint_of_a_node_that_lost_its_state() {
    let events = &[CrashNode, ForceBoot, CrashEngine, LoseState];
    assert_needed(Guard::ColdBootChecksConstraint, 3, events, NO_STALE_MERGE);
    assert_needed(
        Guard::StatelessOwnerKeepsConstraint,
        3,
        events,
        NO_STALE_MERGE,
    );
}

#[test]
fn cold_boot_must_wait_for_every_peer() {
    let events = &[CrashNode, ForceBoot, CrashNode];
    assert_needed(Guard::EveryPeerIsAsked, 3, events, NO_STALE_MERGE);
}

#[test]
fn cold_boot_must_notice_that_the_old_primary_lost_its_state() {
    let events = &[CrashNode, ForceBoot, CrashEngine, Reinstall];
    assert_needed(Guard::OldPrimaryHasState, 2, events, NO_STALE_MERGE);
}

#[test]
fn journal_must_exclude_boot_elsewhere() {
    assert_needed(Guard::NoBootElsewhere, 2, &[CrashNode], NO_BOOT);
}

#[test]
fn forced_boot_must_check_the_online_peers() {
    let events = &[
        CrashNode,
        Disarm,
        CrashEngine,
        CrashNode,
        ForceBoot,
        CrashNode,
    ];
    assert_needed(Guard::ForceChecksPeers, 3, events, NO_STALE_MERGE);
}

#[test]
fn forced_boot_must_check_the_constraint() {
    let events = &[CrashNode, Disarm, CrashNode, ForceBoot];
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
fn forced_merge_must_not_outlast_a_reboot() {
    let events = &[CrashEngine, ForceBoot, CrashNode, ForceBoot, CrashNode];
    assert_needed(Guard::ForceEndsWithReboot, 2, events, NO_STALE_MERGE);
}

#[test]
fn disarm_must_outrank_a_repeated_promotion() {
    let events = &[InterruptPromotion, CrashNode, Disarm, Isolate, CrashEngine];
    assert_needed(Guard::DisarmStartsEra, 3, events, JOURNAL_IS_KEPT);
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

/// A limit of the design: such a node cannot be told from a spare that has never run the guest.
#[test]
fn reinstalled_third_node_leaves_no_trace_of_its_writes() {
    let cluster = Cluster {
        events: &[CrashNode, ForceBoot, CrashEngine, Reinstall],
        is_ordered: true,
        ..any_events(3, 4)
    };
    assert_violated(Reinstall, cluster, NO_STALE_MERGE);
}

/// A limit of the cold start rules: a former owner trusts a peer that has forgotten the forced boot.
#[test]
fn former_owner_boots_if_the_only_online_peer_has_lost_its_state() {
    let cluster = Cluster {
        events: &[CrashNode, ForceBoot, Isolate, CrashNode, LoseState],
        is_ordered: true,
        ..any_events(3, 5)
    };
    assert_violated(LoseState, cluster, NO_BOOT);
}

/// `npm run test:fast` skips this module.
mod deep {
    use super::{Checker, Cluster, NO_STALE_MERGE, WITHOUT_STATE_LOSS, any_events, search};

    #[test]
    fn invariants_hold_for_two_nodes_and_any_seven_events() {
        search(any_events(2, 7), None).assert_properties();
    }

    #[test]
    fn no_stale_journal_is_merged_with_three_nodes_and_any_five_events() {
        search(any_events(3, 5), None).assert_no_discovery(NO_STALE_MERGE);
    }

    #[test]
    fn invariants_hold_for_three_nodes_that_keep_their_state_and_any_six_events() {
        let cluster = Cluster {
            events: WITHOUT_STATE_LOSS,
            ..any_events(3, 6)
        };
        search(cluster, None).assert_properties();
    }
}
