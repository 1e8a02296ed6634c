//! Exhaustive model check of the two-node fencing protocol, which decides who may run unprotected or be promoted.
//! Transitions are named after the decisions in `src/fencing`. A durable write and the action that depends on it are
//! separate transitions.
//!
//! The model has two hosts, each with `state.json`, a supervisor, an engine and a copy of the CIB. Updates reach the DC's
//! copy first. Node attributes vanish with their node. Pacemaker starts, stops, promotes, demotes and fences. The sync link
//! and the cluster link can fail. After a partition, both sides keep quorum (`two_node`) and may fence each other. A search
//! limits the number of events, which are failures and administrator commands. Repairs, fencing, reboots and rejoins do not
//! count.
//!
//! `recovery.rs` adds the operator's choices between disks. `spare_nodes.rs` is a separate, coarse model of more than two
//! nodes.
//!
//! `service.rs` checks liveness and explains why it does not use stateright for that.
//!
//! Removing a guard must produce a counterexample. Guards that back each other up are removed in pairs. `REDUNDANT_GUARDS` lists
//! those that are unnecessary while all others hold. A false fencing confirmation counts as a failure. Even with one further
//! failure, it must not cause split brain.

#[path = "cluster_model/mod.rs"]
mod model;
#[path = "common/search.rs"]
mod search;

use model::{
    ALL_EVENTS, BOUNDED, Cluster, DATA_IS_KEPT, Event, FAILED_SWITCHOVERS, Graph, Guard, LAST_COPY,
    MOVE_IS_REFUSED, NO_SPLIT_BRAIN, NOT_BARRED, OUTPUT_COMMIT, PROMOTE_NEEDS_PROOF, PROTECTED,
    RESTORE_IS_COMPLETE, SAFETY, SOLO_NEEDS_PROOF, SpareNodes, WITH_FALSE_CONFIRMATIONS,
    WITH_LOST_CIB,
};
use search::{assert_violated, search};
use stateright::Checker;

/// Defence in depth. These guards are unnecessary if a secondary has dropped any replica that it reports as outdated and
/// every report that a node is down is true. The model omits delayed attribute updates.
const REDUNDANT_GUARDS: &[Guard] = &[
    Guard::ConstraintBeforeRequest,
    Guard::Quorum,
    Guard::AckMatchesNonce,
    Guard::QuorumRecheck,
    Guard::YieldToNewerConstraint,
    Guard::ConstraintStaysUntilAck,
    Guard::OnlyWithoutLink,
    Guard::TakeOverIfNotOutdated,
    Guard::TakeOverOfNextOnly,
    Guard::RemoveUnstartedOnly,
    Guard::PersistBeforeDemoteReturns,
    Guard::ConstraintCompareAndSwap,
    Guard::ConstraintBeforeColdStart,
    Guard::ProofOfAllConnections,
    Guard::EarlyResumeOnTargetOnly,
    Guard::PromotedBeforeReplica,
];

fn with_all_events(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        missing,
        events: ALL_EVENTS,
        events_max,
        is_ordered: false,
        boots_elsewhere: false,
        is_new: false,
    }
}

/// Asserts that service can recover from every reachable state once all failures are repaired.
fn assert_service(cluster: &Cluster) {
    let graph = Graph::of(cluster);
    println!("{} states", graph.len());
    if let Some((path, state)) = graph.path_to_no_service() {
        panic!("service does not recover after {path:?}: {state:#?}");
    }
}

/// Asserts that `events_max` events can violate `property` without the `missing` guards.
fn assert_needed(missing: &'static [Guard], events_max: u8, property: &'static str) {
    assert_needed_against(ALL_EVENTS, missing, events_max, property);
}

fn assert_needed_against(
    events: &'static [Event],
    missing: &'static [Guard],
    events_max: u8,
    property: &'static str,
) {
    let cluster = Cluster {
        missing,
        events,
        events_max,
        is_ordered: false,
        boots_elsewhere: false,
        is_new: false,
    };
    assert_violated(missing, cluster, property);
}

fn assert_safe(cluster: Cluster) {
    let checker = search(cluster, None);
    for property in SAFETY {
        checker.assert_no_discovery(property);
    }
}

#[test]
fn invariants_hold_for_any_three_events() {
    search(with_all_events(&[], 3), None).assert_properties();
}

#[test]
fn failed_switchover_preserves_safety_and_service() {
    let cluster = |events_max| Cluster {
        events: FAILED_SWITCHOVERS,
        ..with_all_events(&[], events_max)
    };
    assert_safe(cluster(2));
    assert_service(&cluster(1));
}

#[test]
fn service_recovers_after_any_single_event() {
    assert_service(&with_all_events(&[], 1));
}

#[test]
fn redundant_guards_are_not_needed_for_safety_or_service() {
    assert_safe(with_all_events(REDUNDANT_GUARDS, 2));
    assert_service(&with_all_events(REDUNDANT_GUARDS, 1));
}

/// A redundant guard and the guard that it backs up, with the events and the property that expose the loss of both.
type GuardPair = ([Guard; 2], &'static [Event], &'static str);

const GUARD_PAIRS: &[GuardPair] = &[
    (
        [Guard::ConstraintBeforeRequest, Guard::EvidenceFromDc],
        &[Event::SyncLink, Event::StopSecondary],
        SOLO_NEEDS_PROOF,
    ),
    (
        [
            Guard::ConstraintStaysUntilAck,
            Guard::NodeStateBeforeColdStart,
        ],
        &[Event::SyncLink, Event::SwitchOver],
        NO_SPLIT_BRAIN,
    ),
    (
        [Guard::OnlyWithoutLink, Guard::NodeStateBeforeColdStart],
        &[Event::SyncLink, Event::SwitchOver],
        PROMOTE_NEEDS_PROOF,
    ),
    (
        [Guard::PromotedBeforeReplica, Guard::ReplicaBeforeColdStart],
        &[Event::SyncLink, Event::HandOver],
        NOT_BARRED,
    ),
    (
        [
            Guard::PersistBeforeDemoteReturns,
            Guard::ReplicaBeforeColdStart,
        ],
        &[Event::SyncLink, Event::LostOffer],
        OUTPUT_COMMIT,
    ),
    (
        [Guard::RemoveUnstartedOnly, Guard::ReplicaBeforeColdStart],
        &[Event::Node, Event::PromoteByHand],
        PROMOTE_NEEDS_PROOF,
    ),
];

#[test]
fn redundant_guard_covers_a_missing_guard() {
    for (pair, events, property) in GUARD_PAIRS {
        let cluster = |missing| Cluster {
            events,
            ..with_all_events(missing, 2)
        };
        search(cluster(&pair[1..]), None).assert_no_discovery(property);
        assert_violated(pair, cluster(pair), property);
    }
}

#[test]
fn solo_requires_proof() {
    assert_needed(&[Guard::ProofBeforeSolo], 1, SOLO_NEEDS_PROOF);
    assert_needed(&[Guard::ProofBeforeSolo], 1, OUTPUT_COMMIT);
}

#[test]
fn pending_start_must_be_recorded() {
    assert_needed(&[Guard::PendingIsRecorded], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn outdate_ack_must_match_the_frozen_generation() {
    assert_needed(&[Guard::AckMatchesGeneration], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn new_replica_must_invalidate_the_proof() {
    const MISSING: &[Guard] = &[Guard::ProofOfAllConnections, Guard::PersistBeforeReplica];
    const EVENTS: &[Event] = &[Event::Node, Event::SyncLink];
    assert_needed_against(EVENTS, MISSING, 2, SOLO_NEEDS_PROOF);
}

#[test]
fn cib_must_be_read_from_the_dc() {
    assert_needed(&[Guard::EvidenceFromDc], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn outdate_requires_a_live_requester() {
    assert_needed(&[Guard::RequesterIsAlive], 2, LAST_COPY);
}

#[test]
fn guest_loss_must_withdraw_the_outdate_request() {
    assert_needed(&[Guard::WithdrawOnGuestLoss], 2, LAST_COPY);
}

#[test]
fn switchover_target_must_ignore_earlier_outdate_requests() {
    const EVENTS: &[Event] = &[Event::SyncLink, Event::HandOver];
    assert_needed_against(EVENTS, &[Guard::TargetKeepsGuest], 2, LAST_COPY);
}

#[test]
fn outdated_state_must_be_persisted_before_the_ack() {
    assert_needed(&[Guard::PersistBeforeAck], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn an_outdated_generation_must_not_be_acked() {
    assert_needed(&[Guard::OutdatedIsNotAcked], 2, PROTECTED);
}

#[test]
fn an_outdated_replica_must_not_be_promoted_unless_it_was_dropped() {
    const MISSING: &[Guard] = &[Guard::OutdatedIsNotPromoted, Guard::DropBeforeAck];
    assert_needed(MISSING, 2, SOLO_NEEDS_PROOF);
}

#[test]
fn replica_must_be_dropped_before_outdated_state_is_persisted() {
    assert_needed(&[Guard::DropBeforePersist], 1, PROTECTED);
}

#[test]
fn promotion_requires_proof() {
    assert_needed(&[Guard::PromotionNeedsProof], 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn lost_cib_status_must_not_count_as_fencing() {
    const MISSING: &[Guard] = &[Guard::FencingIsRemembered];
    assert_needed_against(WITH_LOST_CIB, MISSING, 2, PROMOTE_NEEDS_PROOF);
    assert_needed_against(WITH_LOST_CIB, MISSING, 2, OUTPUT_COMMIT);
    assert_safe(Cluster {
        events: WITH_LOST_CIB,
        ..with_all_events(&[], 2)
    });
}

#[test]
fn false_confirmation_does_not_cause_split_brain() {
    let cluster = Cluster {
        missing: &[],
        events: WITH_FALSE_CONFIRMATIONS,
        events_max: 2,
        is_ordered: false,
        boots_elsewhere: false,
        is_new: false,
    };
    let checker = search(cluster, None);
    for property in [NO_SPLIT_BRAIN, PROTECTED, LAST_COPY, NOT_BARRED, BOUNDED] {
        checker.assert_no_discovery(property);
    }
}

#[test]
fn newer_constraint_must_bar_promotion_after_false_confirmation() {
    const MISSING: &[Guard] = &[
        Guard::PeerConstraintBarsPromotion,
        Guard::ConstraintCompareAndSwap,
    ];
    assert_needed_against(WITH_FALSE_CONFIRMATIONS, MISSING, 2, LAST_COPY);
}

#[test]
fn promotion_must_recheck_after_placing_the_constraint() {
    const MISSING: &[Guard] = &[Guard::RecheckAfterConstraint, Guard::PendingIsRecorded];
    assert_needed(MISSING, 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn reported_primary_role_must_override_operation_history() {
    assert_needed(&[Guard::PrimaryIsBelieved], 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn cold_start_requires_the_state_of_both_nodes() {
    assert_needed(&[Guard::NodeStateBeforeColdStart], 1, OUTPUT_COMMIT);
    assert_needed(&[Guard::NodeStateBeforeColdStart], 1, NO_SPLIT_BRAIN);
}

#[test]
fn peer_replica_must_bar_a_cold_start() {
    assert_needed(&[Guard::ReplicaBeforeColdStart], 1, SOLO_NEEDS_PROOF);
}

#[test]
fn the_right_to_boot_alone_must_be_gone_before_a_replica_is_complete() {
    assert_needed(&[Guard::PersistBeforeReplica], 2, OUTPUT_COMMIT);
}

#[test]
fn unstarted_generation_must_be_rolled_back() {
    const EVENTS: &[Event] = &[Event::StopSecondary, Event::Node];
    assert_needed_against(EVENTS, &[Guard::UnstartedRollsBack], 3, OUTPUT_COMMIT);
}

#[test]
fn wait_for_all_prevents_a_fencing_loop() {
    assert_needed_against(&[Event::ClusterLink], &[Guard::WaitForAll], 1, BOUNDED);
}

#[test]
fn primary_must_publish_its_generation() {
    assert_needed(&[Guard::RunningGuestHasGeneration], 1, NOT_BARRED);
}

#[test]
fn node_without_a_replica_must_ban_its_promotion() {
    assert_needed(&[Guard::BanWithoutReplica], 1, MOVE_IS_REFUSED);
}

#[test]
fn constraint_takeover_requires_a_fenced_owner() {
    assert_needed(&[Guard::TakeOverOfFencedOnly], 1, NOT_BARRED);
}

#[test]
fn constraint_of_an_unstarted_generation_must_be_removed() {
    let graph = Graph::of(&with_all_events(&[Guard::UnstartedIsRemoved], 1));
    let (path, _) = graph
        .path_to_no_service()
        .expect("a stale constraint should block all promotions");
    println!("{} states: {path:?}", graph.len());
}

#[test]
fn switchover_source_must_yield_to_the_target() {
    const EVENTS: &[Event] = &[Event::SwitchOver, Event::PromoteByHand];
    assert_needed_against(EVENTS, &[Guard::TargetHasPriority], 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn only_a_switchover_target_may_resume_early() {
    const MISSING: &[Guard] = &[Guard::EarlyResumeOnTargetOnly, Guard::TargetHasPriority];
    assert_needed(MISSING, 1, NOT_BARRED);
}

/// A cluster with shared storage and `boot_elsewhere` enabled.
fn any_node_may_boot(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        boots_elsewhere: true,
        ..with_all_events(missing, events_max)
    }
}

#[test]
fn boot_elsewhere_boots_only_when_no_copy_remains() {
    let checker = search(any_node_may_boot(&[], 2), None);
    // A constraint that had not propagated when its owner died can return with that node and move the guest once.
    for property in SAFETY
        .into_iter()
        .filter(|property| *property != NOT_BARRED)
    {
        checker.assert_no_discovery(property);
    }
    let graph = Graph::of(&any_node_may_boot(&[], 1));
    assert!(graph.path_to_no_service().is_none());
}

#[test]
fn boot_elsewhere_requires_proof() {
    let cluster = any_node_may_boot(&[Guard::GoneBeforeBootElsewhere], 2);
    assert_violated(cluster.missing, cluster, PROMOTE_NEEDS_PROOF);
}

/// A guest that has never run, so either node may boot it.
fn new_guest(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        is_new: true,
        ..with_all_events(missing, events_max)
    }
}

#[test]
fn new_guest_boots_only_once() {
    assert_safe(new_guest(&[], 2));
    assert_service(&new_guest(&[], 1));
}

#[test]
fn cold_start_requires_a_constraint() {
    // Attributes propagate instantly in the model, so the second check alone would suffice.
    const MISSING: &[Guard] = &[
        Guard::ConstraintBeforeColdStart,
        Guard::RecheckAfterConstraint,
    ];
    let cluster = new_guest(MISSING, 1);
    assert_violated(cluster.missing, cluster, PROMOTE_NEEDS_PROOF);
}

#[test]
fn peer_constraint_must_bar_a_cold_start() {
    const EVENTS: &[Event] = &[Event::Node, Event::PromoteByHand];
    assert_needed_against(EVENTS, &[Guard::PeerConstraintBarsColdStart], 3, NOT_BARRED);
}

#[test]
fn constraint_must_stay_while_its_owner_may_boot() {
    const EVENTS: &[Event] = &[Event::LostOffer, Event::PromoteByHand, Event::Attributes];
    let cluster = Cluster {
        events: EVENTS,
        ..new_guest(&[Guard::UnstartedRemovedByOwner], 3)
    };
    assert_violated(cluster.missing, cluster, OUTPUT_COMMIT);
}

#[test]
fn target_must_assume_a_replica_after_a_lost_offer() {
    assert_needed_against(
        FAILED_SWITCHOVERS,
        &[Guard::OfferImpliesReplica],
        1,
        OUTPUT_COMMIT,
    );
}

const FORCED_BOOT: &[Event] = &[Event::PowerCut, Event::ForceBoot];

/// The `events` occur in this order, each at any moment.
fn in_order(events: &'static [Event], missing: &'static [Guard]) -> Cluster {
    let events_max = u8::try_from(events.len()).expect("a sequence has few events");
    Cluster {
        events,
        is_ordered: true,
        ..with_all_events(missing, events_max)
    }
}

/// The lost node may have a newer generation and the fencing constraint.
const FORCED_BOOT_AFTER_SOLO: &[Event] = &[Event::SyncLink, Event::PowerCut, Event::ForceBoot];

#[test]
fn returning_node_never_undoes_a_forced_boot() {
    assert_safe(in_order(FORCED_BOOT_AFTER_SOLO, &[]));
    assert_safe(in_order(
        &[Event::PowerCut, Event::ForceBoot, Event::Node],
        &[],
    ));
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
    const BOTH_ONLINE: &[Event] = &[Event::DifferentDisks, Event::ForceBoot];
    const ONE_LOST: &[Event] = &[Event::DifferentDisks, Event::Node, Event::ForceBoot];
    let cluster = |events, missing| Cluster {
        is_new: true,
        ..in_order(events, missing)
    };
    assert_safe(cluster(BOTH_ONLINE, &[]));
    assert_safe(cluster(ONE_LOST, &[]));
    let missing = &[Guard::CompareAtFirstStart];
    assert_violated(missing, cluster(BOTH_ONLINE, missing), DATA_IS_KEPT);
}

#[test]
fn interrupted_restore_must_bar_boot_elsewhere() {
    let cluster = |missing| Cluster {
        is_new: true,
        boots_elsewhere: true,
        ..in_order(&[Event::InterruptedRestore, Event::Node], missing)
    };
    search(cluster(&[]), None).assert_no_discovery(RESTORE_IS_COMPLETE);
    assert_service(&Cluster {
        events_max: 1,
        ..cluster(&[])
    });
    let missing = &[Guard::RestoreKeepsConstraint];
    assert_violated(missing, cluster(missing), RESTORE_IS_COMPLETE);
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
