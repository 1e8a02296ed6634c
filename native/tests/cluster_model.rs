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
//! `service.rs` checks liveness and explains why it does not use stateright for that.
//!
//! Removing a guard must produce a counterexample. Guards that back each other up are removed in pairs. `SECOND_LINES` lists
//! those that are unnecessary while all others hold. A false fencing confirmation counts as a failure. Even with one further
//! failure, it must not cause split brain.

#[path = "cluster_model/mod.rs"]
mod model;
#[path = "common/search.rs"]
mod search;

use model::{
    ALL_EVENTS, BOUNDED, Cluster, Event, Graph, Guard, LAST_COPY, MOVES_THAT_FAIL, NOT_BARRED,
    ONE_LIFE, OUTPUT_COMMIT, PROMOTE_NEEDS_PROOF, PROTECTED, SAFETY, SOLO_NEEDS_PROOF,
    WITH_LOST_CIB, WITH_WRONG_WORDS,
};
use search::{assert_violated, search};
use stateright::Checker;

/// Defence in depth. These guards are unnecessary if a secondary has dropped any replica that it reports as outdated and
/// every report that a node is down is true. The model omits delayed attribute updates.
const SECOND_LINES: &[Guard] = &[
    Guard::ClaimBeforeAsk,
    Guard::Quorum,
    Guard::WordOfThisLife,
    Guard::SecondLook,
    Guard::ForeignClaimGivesUp,
    Guard::ClaimStaysUntilAck,
    Guard::OnlyWithoutLink,
    Guard::TakeOverIfNeverSaid,
    Guard::TakeOverOfNextOnly,
    Guard::RemoveUnbegunOnly,
    Guard::DiskBeforeToken,
    Guard::ClaimIsSwapped,
    Guard::ClaimBeforeColdStart,
    Guard::ProofOfAllConnections,
    Guard::TakeoverOfGivenOnly,
    Guard::PromotedBeforeReplica,
];

fn with_all_events(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        missing,
        events: ALL_EVENTS,
        events_max,
        boots_elsewhere: false,
        is_new: false,
    }
}

/// Asserts that service can recover from every reachable state once all failures are repaired.
fn assert_service(cluster: &Cluster) {
    let graph = Graph::of(cluster);
    println!("{} states", graph.len());
    if let Some((way, state)) = graph.way_to_no_service() {
        panic!("service does not recover after {way:?}: {state:#?}");
    }
}

/// Asserts that `events_max` events can violate `property` without the `missing` guards.
fn is_needed(missing: &'static [Guard], events_max: u8, property: &'static str) {
    is_needed_against(ALL_EVENTS, missing, events_max, property);
}

fn is_needed_against(
    events: &'static [Event],
    missing: &'static [Guard],
    events_max: u8,
    property: &'static str,
) {
    let cluster = Cluster {
        missing,
        events,
        events_max,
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
fn the_protocol_keeps_its_invariants_whatever_three_events_come_in_whatever_order() {
    search(with_all_events(&[], 3), None).assert_properties();
}

#[test]
fn a_move_that_fails_costs_neither_an_invariant_nor_the_service() {
    let cluster = |events_max| Cluster {
        events: MOVES_THAT_FAIL,
        ..with_all_events(&[], events_max)
    };
    assert_safe(cluster(2));
    assert_service(&cluster(1));
}

#[test]
fn service_comes_back_after_any_single_event() {
    assert_service(&with_all_events(&[], 1));
}

#[test]
fn second_lines_are_needed_neither_against_two_events_nor_for_service() {
    assert_safe(with_all_events(SECOND_LINES, 2));
    assert_service(&with_all_events(SECOND_LINES, 1));
}

/// A redundant guard and the guard that it backs up, with the events and the property that expose the loss of both.
type SecondLine = ([Guard; 2], &'static [Event], &'static str);

const HOLD_ALONE: &[SecondLine] = &[
    (
        [Guard::ClaimBeforeAsk, Guard::EvidenceFromDc],
        &[Event::SyncLink, Event::StopSecondary],
        SOLO_NEEDS_PROOF,
    ),
    (
        [Guard::ClaimStaysUntilAck, Guard::DiskWordBeforeColdStart],
        &[Event::SyncLink, Event::SwitchOver],
        ONE_LIFE,
    ),
    (
        [Guard::OnlyWithoutLink, Guard::DiskWordBeforeColdStart],
        &[Event::SyncLink, Event::SwitchOver],
        PROMOTE_NEEDS_PROOF,
    ),
    (
        [Guard::PromotedBeforeReplica, Guard::ReplicaBeforeColdStart],
        &[Event::SyncLink, Event::HandOver],
        NOT_BARRED,
    ),
    (
        [Guard::DiskBeforeToken, Guard::ReplicaBeforeColdStart],
        &[Event::SyncLink, Event::LostOffer],
        OUTPUT_COMMIT,
    ),
    (
        [Guard::RemoveUnbegunOnly, Guard::ReplicaBeforeColdStart],
        &[Event::Node, Event::PromoteByHand],
        PROMOTE_NEEDS_PROOF,
    ),
];

#[test]
fn a_second_line_holds_where_a_first_one_has_failed() {
    for (pair, events, property) in HOLD_ALONE {
        let cluster = |missing| Cluster {
            events,
            ..with_all_events(missing, 2)
        };
        search(cluster(&pair[1..]), None).assert_no_discovery(property);
        assert_violated(pair, cluster(pair), property);
    }
}

#[test]
fn a_frozen_primary_must_have_proof_before_it_goes_solo() {
    is_needed(&[Guard::ProofBeforeSolo], 1, SOLO_NEEDS_PROOF);
    is_needed(&[Guard::ProofBeforeSolo], 1, OUTPUT_COMMIT);
}

#[test]
fn a_start_that_is_under_way_must_be_recorded_or_the_stop_before_it_looks_like_proof() {
    is_needed(&[Guard::PendingIsRecorded], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn a_word_must_be_about_the_generation_that_is_frozen() {
    is_needed(&[Guard::WordOfThisGeneration], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn a_proof_must_not_outlive_a_replica_that_is_made_before_it_is_used() {
    const MISSING: &[Guard] = &[Guard::ProofOfAllConnections, Guard::DiskBeforeReplica];
    const EVENTS: &[Event] = &[Event::Node, Event::SyncLink];
    is_needed_against(EVENTS, MISSING, 2, SOLO_NEEDS_PROOF);
}

#[test]
fn the_cib_must_be_the_dc_s() {
    is_needed(&[Guard::EvidenceFromDc], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn a_replica_must_not_be_dropped_for_a_node_that_has_died() {
    is_needed(&[Guard::AskerAnswers], 2, LAST_COPY);
}

#[test]
fn a_replica_must_not_be_dropped_for_a_guest_that_is_lost() {
    is_needed(&[Guard::LostGuestAsksNoMore], 2, LAST_COPY);
}

#[test]
fn a_guest_that_was_handed_over_must_not_be_dropped_for_what_was_asked_before() {
    const EVENTS: &[Event] = &[Event::SyncLink, Event::HandOver];
    is_needed_against(EVENTS, &[Guard::GivenIsKept], 2, LAST_COPY);
}

#[test]
fn the_word_must_be_durable_before_it_is_said() {
    is_needed(&[Guard::DurableBeforeWord], 2, SOLO_NEEDS_PROOF);
}

#[test]
fn an_outdated_generation_must_not_be_acked() {
    is_needed(&[Guard::OutdatedIsNotAcked], 2, PROTECTED);
}

#[test]
fn an_outdated_replica_must_not_be_promoted_unless_it_was_dropped() {
    const MISSING: &[Guard] = &[Guard::OutdatedIsNotPromoted, Guard::DropBeforeWord];
    is_needed(MISSING, 2, SOLO_NEEDS_PROOF);
}

#[test]
fn the_engine_must_drop_its_replica_before_the_disk_says_outdated() {
    is_needed(&[Guard::DropBeforeDisk], 1, PROTECTED);
}

#[test]
fn a_promotion_must_have_proof_that_the_other_guest_does_not_run() {
    is_needed(&[Guard::PromotionNeedsProof], 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn a_host_must_have_been_fenced_and_not_only_forgotten() {
    const MISSING: &[Guard] = &[Guard::FencingIsRemembered];
    is_needed_against(WITH_LOST_CIB, MISSING, 2, PROMOTE_NEEDS_PROOF);
    is_needed_against(WITH_LOST_CIB, MISSING, 2, OUTPUT_COMMIT);
    assert_safe(Cluster {
        events: WITH_LOST_CIB,
        ..with_all_events(&[], 2)
    });
}

#[test]
fn after_a_wrong_word_no_two_guests_are_heard_unless_there_is_another() {
    let cluster = Cluster {
        missing: &[],
        events: WITH_WRONG_WORDS,
        events_max: 2,
        boots_elsewhere: false,
        is_new: false,
    };
    let checker = search(cluster, None);
    for property in [ONE_LIFE, PROTECTED, LAST_COPY, NOT_BARRED, BOUNDED] {
        checker.assert_no_discovery(property);
    }
}

#[test]
fn a_newer_claim_must_bar_a_promotion_after_a_wrong_word() {
    const MISSING: &[Guard] = &[Guard::ForeignClaimBarsPromotion, Guard::ClaimIsSwapped];
    is_needed_against(WITH_WRONG_WORDS, MISSING, 2, LAST_COPY);
}

#[test]
fn what_allowed_a_promotion_must_be_looked_at_again_when_the_claim_is_in_place() {
    const MISSING: &[Guard] = &[Guard::EvidenceAfterClaim, Guard::PendingIsRecorded];
    is_needed(MISSING, 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn a_node_that_says_that_it_runs_the_guest_must_be_believed_more_than_its_last_operation() {
    is_needed(&[Guard::PrimaryIsBelieved], 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn a_cold_start_must_wait_for_the_disks() {
    is_needed(&[Guard::DiskWordBeforeColdStart], 1, OUTPUT_COMMIT);
    is_needed(&[Guard::DiskWordBeforeColdStart], 1, ONE_LIFE);
}

#[test]
fn a_guest_must_not_start_cold_while_the_other_node_has_its_replica() {
    is_needed(&[Guard::ReplicaBeforeColdStart], 1, SOLO_NEEDS_PROOF);
}

#[test]
fn the_right_to_boot_alone_must_be_gone_before_a_replica_is_complete() {
    is_needed(&[Guard::DiskBeforeReplica], 2, OUTPUT_COMMIT);
}

#[test]
fn a_number_that_was_never_begun_must_go_back_before_a_replica_is_promoted_into_it() {
    const EVENTS: &[Event] = &[Event::StopSecondary, Event::Node];
    is_needed_against(EVENTS, &[Guard::UnbegunGoesBack], 3, OUTPUT_COMMIT);
}

#[test]
fn a_rebooted_node_that_is_alone_must_wait_or_both_fence_each_other_for_ever() {
    is_needed_against(&[Event::ClusterLink], &[Guard::WaitForAll], 1, BOUNDED);
}

#[test]
fn a_running_guest_must_say_its_generation_or_an_old_claim_that_comes_back_has_it_demoted() {
    is_needed(&[Guard::RunningGuestHasGeneration], 1, NOT_BARRED);
}

#[test]
fn a_claim_must_not_be_taken_from_an_owner_that_may_live() {
    is_needed(&[Guard::TakeOverOfFencedOnly], 1, NOT_BARRED);
}

#[test]
fn a_claim_of_what_was_never_begun_must_be_removed_or_nobody_is_promoted_any_more() {
    let graph = Graph::of(&with_all_events(&[Guard::UnbegunIsRemoved], 1));
    let (way, _) = graph
        .way_to_no_service()
        .expect("a stale constraint should block all promotions");
    println!("{} states: {way:?}", graph.len());
}

#[test]
fn a_replica_that_was_kept_must_wait_for_whom_the_guest_was_handed_to() {
    const EVENTS: &[Event] = &[Event::SwitchOver, Event::PromoteByHand];
    is_needed_against(EVENTS, &[Guard::HeirComesFirst], 2, PROMOTE_NEEDS_PROOF);
}

#[test]
fn a_guest_must_not_go_on_before_its_promotion_where_nobody_has_given_it() {
    const MISSING: &[Guard] = &[Guard::TakeoverOfGivenOnly, Guard::HeirComesFirst];
    is_needed(MISSING, 1, NOT_BARRED);
}

/// A cluster with shared storage and `boot_elsewhere` enabled.
fn any_node_may_boot(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        boots_elsewhere: true,
        ..with_all_events(missing, events_max)
    }
}

#[test]
fn where_any_node_may_boot_the_guest_it_is_booted_only_when_no_copy_is_left() {
    let checker = search(any_node_may_boot(&[], 2), None);
    // A constraint that had not propagated when its owner died can return with that node and move the guest once.
    for property in SAFETY
        .into_iter()
        .filter(|property| *property != NOT_BARRED)
    {
        checker.assert_no_discovery(property);
    }
    let graph = Graph::of(&any_node_may_boot(&[], 1));
    assert!(graph.way_to_no_service().is_none());
}

#[test]
fn whoever_boots_a_guest_elsewhere_must_have_proof_that_its_node_is_gone() {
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
fn a_guest_that_has_never_run_is_booted_once() {
    assert_safe(new_guest(&[], 2));
    assert_service(&new_guest(&[], 1));
}

#[test]
fn a_boot_must_be_claimed_or_two_nodes_boot_the_same_guest() {
    // Attributes propagate instantly in the model, so the second check alone would suffice.
    const MISSING: &[Guard] = &[Guard::ClaimBeforeColdStart, Guard::EvidenceAfterClaim];
    let cluster = new_guest(MISSING, 1);
    assert_violated(cluster.missing, cluster, PROMOTE_NEEDS_PROOF);
}

#[test]
fn a_boot_must_wait_for_whoever_has_claimed_one() {
    const EVENTS: &[Event] = &[Event::Node, Event::PromoteByHand];
    is_needed_against(EVENTS, &[Guard::ForeignClaimBarsColdStart], 3, NOT_BARRED);
}

#[test]
fn a_claim_must_not_be_removed_while_its_owner_may_be_about_to_boot() {
    const EVENTS: &[Event] = &[Event::LostOffer, Event::PromoteByHand, Event::Attributes];
    let cluster = Cluster {
        events: EVENTS,
        ..new_guest(&[Guard::UnbegunIsOwn], 3)
    };
    assert_violated(cluster.missing, cluster, OUTPUT_COMMIT);
}

#[test]
fn a_replica_that_was_left_beside_an_offer_that_got_lost_must_be_counted_on() {
    is_needed_against(
        MOVES_THAT_FAIL,
        &[Guard::OfferIsCountedOn],
        1,
        OUTPUT_COMMIT,
    );
}
