//! Each test removes a guard and expects a counterexample. The same faults must be harmless with the guard.

use super::pairs::{assert_reaches, assert_safe, in_order};
use crate::model::Graph;
use crate::model::witness::{
    Fault, GUEST_SURVIVES, Guard, NO_ROLLBACK, NO_SPLIT_BRAIN, ONE_WRITER, PEER_IS_BOUND, Pair,
    State, has_service, is_recovered, is_settled,
};
use crate::search::assert_violated;

pub fn assert_needed(missing: &'static [Guard], pair: Pair, property: &'static str) {
    assert_safe(pair);
    assert_violated(missing, pair.without(missing), property);
}

fn assert_needed_to_reach(missing: &'static [Guard], pair: Pair, goal: fn(&State) -> bool) {
    assert_reaches(pair, goal);
    let (path, _) = (Graph::of(&pair.without(missing)).path_to_dead_end(goal))
        .unwrap_or_else(|| panic!("the goal stays reachable without {missing:?}"));
    println!("{missing:?}: {path:?}");
}

#[test]
fn quorum_does_not_replace_the_grant() {
    let pair = in_order(&[Fault::CutBothLinks, Fault::PassVote]);
    assert_needed(&[Guard::QuorumIsNoGrant], pair, NO_SPLIT_BRAIN);
}

#[test]
fn fencing_does_not_replace_the_grant() {
    let pair = in_order(&[Fault::HangNode, Fault::CrashNode]);
    assert_needed(&[Guard::ProofIsNoGrant], pair, NO_ROLLBACK);
}

#[test]
fn witness_must_not_grant_while_it_hears_both_nodes() {
    let pair = in_order(&[Fault::CutBothLinks]);
    assert_needed(&[Guard::WitnessWaitsForSilence], pair, GUEST_SURVIVES);
}

#[test]
fn primary_that_awaits_its_fencing_must_not_claim_after_a_link_loss() {
    let pair = in_order(&[Fault::CutBothLinks]);
    assert_needed(&[Guard::LinkLossNeedsNoFencing], pair, GUEST_SURVIVES);
}

#[test]
fn witness_must_hold_the_third_vote() {
    let pair = in_order(&[Fault::Isolate]);
    assert_needed(&[Guard::WitnessHoldsVote], pair, GUEST_SURVIVES);
}

#[test]
fn grant_holder_must_win_a_tie() {
    let pair = in_order(&[Fault::IsolateUnevenly]);
    assert_needed(&[Guard::GrantHolderWinsTie], pair, GUEST_SURVIVES);
}

#[test]
fn promotion_with_a_shared_disk_must_wait_for_fencing() {
    let pair = in_order(&[Fault::Isolate]).with_shared_disk();
    assert_needed(&[Guard::SharedDiskWaitsForFencing], pair, ONE_WRITER);
}

#[test]
fn cold_start_must_wait_for_fencing() {
    let pair = in_order(&[Fault::CutSyncLink, Fault::Isolate]).with_shared_disk();
    assert_needed(&[Guard::ColdStartWaitsForFencing], pair, NO_SPLIT_BRAIN);
}

#[test]
fn guest_must_be_announced_after_fencing() {
    let pair = in_order(&[Fault::Isolate]);
    assert_needed_to_reach(&[Guard::AnnounceAfterFencing], pair, has_service);
}

#[test]
fn node_must_not_disarm_alone() {
    let pair = in_order(&[Fault::Isolate, Fault::CrashNode]);
    assert_needed(&[Guard::ReleaseNeedsConsent], pair, NO_ROLLBACK);
}

#[test]
fn restarted_witness_must_refuse_earlier_tickets() {
    let pair = in_order(&[Fault::HangNode, Fault::CrashWitness, Fault::Isolate]);
    assert_needed(&[Guard::UnknownTicketIsRefused], pair, NO_SPLIT_BRAIN);
}

#[test]
fn reverted_witness_must_be_detected() {
    let pair = in_order(&[Fault::HangNode, Fault::RevertWitness, Fault::Isolate]);
    assert_needed(&[Guard::RevertIsDetected], pair, NO_SPLIT_BRAIN);
}

#[test]
fn detection_of_a_revert_must_survive_a_supervisor_crash() {
    let pair = in_order(&[
        Fault::HangNode,
        Fault::RevertWitness,
        Fault::CrashSupervisor,
    ]);
    assert_needed(&[Guard::RevertIsRecorded], pair, NO_SPLIT_BRAIN);
}

#[test]
fn stale_replica_must_be_discarded() {
    let pair = in_order(&[Fault::HangNode, Fault::CrashEngine]);
    assert_needed_to_reach(&[Guard::StaleReplicaIsDiscarded], pair, has_service);
}

#[test]
fn switchover_target_must_keep_the_guest() {
    let pair = in_order(&[Fault::InterruptSwitchover]);
    assert_needed_to_reach(&[Guard::TargetKeepsGuest], pair, |state| {
        state.faults == 0 || state.releases(1)
    });
}

#[test]
fn stale_primary_must_give_up() {
    let pair = in_order(&[Fault::BreakFencing, Fault::Isolate, Fault::CrashEngine]);
    assert_needed_to_reach(&[Guard::StalePrimaryGivesUp], pair, has_service);
}

#[test]
fn new_engine_must_refuse_the_old_primary() {
    let pair = in_order(&[Fault::HangNode, Fault::CrashEngine]);
    assert_needed(&[Guard::OldPrimaryIsRefused], pair, NO_ROLLBACK);
}

#[test]
fn interrupted_early_promotion_must_be_repeated() {
    let pair = in_order(&[Fault::CrashNode, Fault::CrashSupervisor]);
    assert_needed_to_reach(&[Guard::PromotionIsRepeated], pair, has_service);
}

#[test]
fn node_must_not_arm_before_its_peer_is_bound() {
    let pair = in_order(&[Fault::HangNode, Fault::CrashNode]);
    assert_needed(&[Guard::SecondaryBindsFirst], pair, NO_ROLLBACK);
    assert_needed(&[Guard::PrimaryArmsFirst], pair, NO_ROLLBACK);
}

#[test]
fn offer_must_name_the_engine_of_the_secondary() {
    let pair = in_order(&[Fault::CrashEngine]);
    assert_needed(&[Guard::OfferNamesEngine], pair, PEER_IS_BOUND);
}

#[test]
fn offer_must_be_withdrawn_without_consent() {
    let pair = in_order(&[Fault::CrashWitness]);
    assert_needed_to_reach(&[Guard::OfferIsWithdrawn], pair, is_settled);
}

#[test]
fn node_state_must_be_published_before_the_record() {
    let pair = in_order(&[Fault::CrashEngine]);
    assert_needed(&[Guard::NodeStateIsPublishedFirst], pair, PEER_IS_BOUND);
}

#[test]
fn reconnect_must_end_the_right_to_act_early() {
    let pair = in_order(&[Fault::CrashEngine]);
    assert_needed(&[Guard::PrimaryChecksConnection], pair, PEER_IS_BOUND);
    let pair = in_order(&[Fault::Resync]);
    assert_needed(&[Guard::SecondaryChecksConnection], pair, PEER_IS_BOUND);
}

#[test]
fn ticket_that_is_granted_but_unused_must_be_retired() {
    let pair = in_order(&[Fault::HangNode]);
    assert_needed_to_reach(&[Guard::GrantedTicketIsRetired], pair, is_settled);
}

#[test]
fn used_ticket_must_not_be_released() {
    let pair = in_order(&[Fault::HangNode, Fault::CrashEngine]);
    assert_needed(&[Guard::UsedTicketIsKept], pair, NO_ROLLBACK);
}

#[test]
fn interrupted_promotion_must_bar_consent() {
    let pair = in_order(&[Fault::Isolate, Fault::CrashSupervisor, Fault::CrashNode]);
    assert_needed(&[Guard::WrittenGenerationBarsConsent], pair, NO_ROLLBACK);
}

#[test]
fn consent_must_name_the_generation() {
    let pair = in_order(&[Fault::HangNode, Fault::CrashEngine]);
    assert_needed(&[Guard::ConsentNamesGeneration], pair, NO_ROLLBACK);
}

#[test]
fn peer_without_a_copy_must_release_the_node() {
    let pair = in_order(&[Fault::CrashNode, Fault::CrashWitness]);
    assert_needed_to_reach(&[Guard::NodeStateReleases], pair, has_service);
}

#[test]
fn new_engine_must_release_the_primary() {
    let pair = in_order(&[Fault::CrashEngine]);
    assert_needed_to_reach(&[Guard::NewEngineReleases], pair, is_recovered);
}
