//! Each test removes a guard and expects a counterexample.

use stateright::{Checker, HasDiscoveries, Model};

use crate::clusters::{any_node_may_boot, in_order, new_guest, with_all_events};
use crate::model::{
    ALL_EVENTS, BOUNDED, Cluster, Event, FAILED_SWITCHOVERS, Graph, Guard, LAST_COPY,
    MOVE_IS_REFUSED, NO_SPLIT_BRAIN, NOT_BARRED, OUTPUT_COMMIT, PROMOTE_NEEDS_PROOF, PROTECTED,
    SOLO_NEEDS_PROOF, WITH_FALSE_CONFIRMATIONS, WITH_LOST_CIB,
};
use crate::search::assert_violated;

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
        events,
        ..with_all_events(missing, events_max)
    };
    assert_violated(missing, cluster, property);
}

#[test]
fn solo_requires_proof() {
    assert_needed(&[Guard::ProofBeforeSolo], 1, SOLO_NEEDS_PROOF);
    assert_needed(&[Guard::ProofBeforeSolo], 1, OUTPUT_COMMIT);
}

#[test]
fn pending_start_must_be_recorded() {
    let missing = &[Guard::PendingIsRecorded, Guard::KeptCopyIsBelieved];
    assert_needed(missing, 2, SOLO_NEEDS_PROOF);
}

#[test]
fn outdate_ack_must_match_the_frozen_generation() {
    assert_needed_against(
        &[Event::SyncLink],
        &[Guard::AckMatchesGeneration],
        2,
        SOLO_NEEDS_PROOF,
    );
}

#[test]
fn new_replica_must_invalidate_the_proof() {
    const MISSING: &[Guard] = &[Guard::ProofOfAllConnections, Guard::PersistBeforeReplica];
    const EVENTS: &[Event] = &[Event::Node, Event::SyncLink];
    assert_needed_against(EVENTS, MISSING, 2, SOLO_NEEDS_PROOF);
}

#[test]
fn cib_must_be_read_from_the_dc() {
    let missing = &[Guard::EvidenceFromDc, Guard::KeptCopyIsBelieved];
    assert_needed(missing, 2, SOLO_NEEDS_PROOF);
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
    const EVENTS: &[Event] = &[Event::HandOver, Event::StopSecondary];
    assert_needed_against(EVENTS, MISSING, 2, PROMOTE_NEEDS_PROOF);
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
    const EVENTS: &[Event] = &[Event::Engine, Event::Node];
    assert_needed_against(EVENTS, &[Guard::PersistBeforeReplica], 2, OUTPUT_COMMIT);
}

#[test]
fn unstarted_generation_must_be_rolled_back() {
    const EVENTS: &[Event] = &[Event::StopSecondary, Event::Node, Event::Node];
    let missing = &[Guard::UnstartedRollsBack];
    assert_violated(missing, in_order(EVENTS, missing), OUTPUT_COMMIT);
}

#[test]
fn wait_for_all_prevents_a_fencing_loop() {
    let cluster = Cluster {
        events: &[Event::ClusterLink],
        ..with_all_events(&[Guard::WaitForAll], 1)
    };
    // The counterexample is long. A breadth-first search would visit millions of states before it.
    let until = HasDiscoveries::AllOf([BOUNDED].into());
    let checker = cluster.checker().finish_when(until).spawn_dfs().join();
    println!("{} states", checker.unique_state_count());
    checker.assert_any_discovery(BOUNDED);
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

#[test]
fn boot_elsewhere_requires_proof() {
    let cluster = any_node_may_boot(&[Guard::GoneBeforeBootElsewhere], 2);
    assert_violated(cluster.missing, cluster, PROMOTE_NEEDS_PROOF);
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
    const MISSING: &[Guard] = &[Guard::UnstartedRemovedByOwner, Guard::StaleRequestIsIgnored];
    let cluster = Cluster {
        events: EVENTS,
        ..new_guest(MISSING, 3)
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
