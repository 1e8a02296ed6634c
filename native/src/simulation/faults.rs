//! Tests that the simulator detects every injected fault.

use std::ops::Range;

use super::invariant::Invariant::{
    self, AtomicCheckpoint, Disk, NoOutputLost, NoPageLost, NoSplitBrain, OutputCommit, Progress,
    Soundness,
};
use super::seeds::first_violation;
use super::world::{FIRST_COMPARE_SEED, FIRST_DOWNLOAD_SEED, FIRST_RESYNC_SEED, FIRST_STEADY_SEED};
use crate::support::fault::Fault;

/// Every fault is detected within these seeds, most within the first few hundred.
const SEEDS: Range<u64> = 0..60_000;

/// Asserts that `fault` violates one of the `expected` invariants. Another violation in an earlier seed does not count.
fn assert_detected(fault: Fault, expected: &[Invariant]) {
    assert_detected_in(SEEDS, fault, expected);
}

fn assert_detected_in_compare_mode(fault: Fault, expected: &[Invariant]) {
    let seeds = FIRST_COMPARE_SEED..FIRST_COMPARE_SEED + SEEDS.end;
    assert_detected_in(seeds, fault, expected);
}

fn assert_detected_with_a_busy_guest(fault: Fault, expected: &[Invariant]) {
    assert_detected_in(
        FIRST_STEADY_SEED..FIRST_STEADY_SEED + SEEDS.end,
        fault,
        expected,
    );
}

fn assert_detected_in_resync(fault: Fault) {
    let seeds = FIRST_RESYNC_SEED..FIRST_RESYNC_SEED + 2000;
    assert_detected_in(seeds, fault, &[AtomicCheckpoint, NoPageLost]);
}

fn assert_detected_in(mut seeds: Range<u64>, fault: Fault, expected: &[Invariant]) {
    loop {
        match first_violation(seeds.clone(), Some(fault)) {
            Ok(tally) => panic!("{fault:?} was not detected in seeds {seeds:?}: {tally:?}"),
            Err((seed, violation)) => {
                println!("{fault:?}: seed {seed}: {violation:?}");
                if expected.contains(&violation.invariant) {
                    return;
                }
                seeds.start = seed + 1;
            }
        }
    }
}

#[test]
fn detects_release_before_ack() {
    assert_detected(Fault::ReleaseWhenSent, &[OutputCommit]);
}

#[test]
fn detects_stale_references() {
    for fault in [
        Fault::ReferToChangedPages,
        Fault::ReferToReplacedBlocks,
        Fault::FillReplacedBlocks,
    ] {
        assert_detected_with_a_busy_guest(fault, &[Soundness]);
    }
}

#[test]
fn detects_unverified_references() {
    assert_detected_with_a_busy_guest(Fault::TrustReferences, &[AtomicCheckpoint, NoPageLost]);
    assert_detected_with_a_busy_guest(Fault::TrustReferences, &[Disk]);
}

#[test]
fn detects_scrub_of_pages_in_flight() {
    assert_detected(Fault::ScrubPagesInFlight, &[Invariant::NoFalseAlarm]);
}

#[test]
fn detects_report_of_a_page_that_changed_back() {
    assert_detected(Fault::ReportSuspects, &[Invariant::NoFalseAlarm]);
}

#[test]
fn detects_missing_dirty_bits() {
    assert_detected(Fault::SkipDirtyBitmap, &[Disk]);
}

#[test]
fn detects_a_replica_from_a_snapshot() {
    assert_detected(Fault::IgnoreSyncPoints, &[Disk]);
}

#[test]
fn detects_bitmap_cleared_without_peer() {
    assert_detected(Fault::ClearBitmapWithoutPeer, &[Disk]);
}

#[test]
fn detects_incomplete_resync() {
    assert_detected(Fault::ForgetRest, &[Disk]);
}

#[test]
fn detects_checkpoint_missing_from_change_record() {
    assert_detected(Fault::SkipCommittedChanges, &[Disk]);
}

#[test]
fn detects_solo_after_first_commit_was_sent() {
    assert_detected(Fault::SoloAlthoughSent, &[OutputCommit]);
}

#[test]
fn detects_commit_delivered_after_disconnect() {
    assert_detected(Fault::DeliverAtTheEnd, &[OutputCommit]);
}

#[test]
fn detects_apply_before_commit() {
    assert_detected(Fault::ApplyBeforeCommit, &[AtomicCheckpoint, NoPageLost]);
}

#[test]
fn detects_stale_delta_base() {
    assert_detected(Fault::StaleBase, &[AtomicCheckpoint, NoPageLost]);
}

#[test]
fn detects_pages_lost_with_failed_checkpoint() {
    assert_detected(Fault::DropPendingPages, &[NoPageLost]);
}

#[test]
fn detects_resync_without_the_unacknowledged_pages() {
    assert_detected_in_resync(Fault::DropPendingAtResync);
}

#[test]
fn detects_resync_to_a_restarted_qemu() {
    assert_detected_in_resync(Fault::AssumeBase);
}

#[test]
fn detects_resync_to_a_foreign_base() {
    assert_detected_in_resync(Fault::AnyBase);
}

#[test]
fn detects_base_of_an_interrupted_resync() {
    assert_detected_in_resync(Fault::ReuseBase);
}

#[test]
fn detects_resync_after_failed_tracking() {
    assert_detected_in_resync(Fault::BaseWithoutTracking);
}

#[test]
fn detects_release_of_both_epochs_in_flight() {
    assert_detected(Fault::ReleaseBothEpochs, &[OutputCommit]);
}

#[test]
fn detects_pages_lost_with_an_overlapped_checkpoint() {
    assert_detected(Fault::DropOverlappedPages, &[NoPageLost]);
}

#[test]
fn detects_outdated_pre_copy() {
    assert_detected(Fault::KeepPreCopy, &[AtomicCheckpoint, NoPageLost]);
}

#[test]
fn detects_resume_after_permanent_stop() {
    // Another host already owns the disks.
    assert_detected(
        Fault::ResumeAfterHalt,
        &[NoSplitBrain, NoOutputLost, Soundness],
    );
}

#[test]
fn detects_only_copy_killed_by_failed_checkpoint() {
    assert_detected(Fault::KillOnFailedCheckpoint, &[Soundness]);
}

#[test]
fn detects_only_copy_killed_by_full_disk() {
    assert_detected(Fault::KillOnDiskError, &[Soundness]);
}

#[test]
fn detects_guest_killed_before_the_secondary_has_stored_its_writes() {
    assert_detected(Fault::KillBeforePeerStored, &[Soundness]);
}

#[test]
fn detects_initial_sync_of_powered_off_guest() {
    assert_detected(Fault::SyncPoweredOffGuest, &[Soundness]);
}

#[test]
fn detects_resume_of_powered_off_guest() {
    assert_detected(Fault::ResumePoweredOffGuest, &[NoSplitBrain]);
}

#[test]
fn detects_promotion_of_incomplete_replica() {
    assert_detected(Fault::PromoteAnything, &[AtomicCheckpoint, Soundness]);
}

#[test]
fn detects_stale_outdate_notice() {
    assert_detected(Fault::StaleOutdateNotice, &[OutputCommit, NoSplitBrain]);
}

#[test]
fn detects_early_resume_after_new_connection() {
    assert_detected(
        Fault::StaleEarlyResume,
        &[NoSplitBrain, Soundness, OutputCommit, Progress],
    );
}

#[test]
fn detects_second_replica_while_frozen() {
    assert_detected(Fault::DialOtherPeers, &[OutputCommit, NoSplitBrain]);
}

#[test]
fn detects_missing_output_replay() {
    assert_detected(Fault::NoReplay, &[NoOutputLost]);
}

#[test]
fn detects_output_not_kept_on_secondary() {
    assert_detected(Fault::KeepNoOutputs, &[NoOutputLost]);
}

#[test]
fn detects_wrongly_omitted_output() {
    for fault in [
        Fault::OmitSmallReplies,
        Fault::OmitBeforeReset,
        Fault::OmitFinalOutput,
    ] {
        let seeds = FIRST_DOWNLOAD_SEED..FIRST_DOWNLOAD_SEED + 500;
        assert_detected_in(seeds, fault, &[NoOutputLost]);
    }
}

#[test]
fn detects_output_left_after_final_checkpoint() {
    assert_detected(Fault::LastAlthoughOutputsWait, &[NoOutputLost]);
}

#[test]
fn detects_undrained_socket_during_scan() {
    assert_detected(Fault::NoDrainDuringScan, &[NoOutputLost, Progress]);
}

#[test]
fn detects_unconfirmed_device_state() {
    assert_detected(Fault::CommitUnconfirmed, &[AtomicCheckpoint]);
}

#[test]
fn detects_stale_base_after_batched_send() {
    assert_detected_with_a_busy_guest(Fault::KeepBasesOfParts, &[Soundness]);
}

#[test]
fn detects_capture_of_running_guest() {
    assert_detected(
        Fault::SendUnpausedCapture,
        &[AtomicCheckpoint, NoPageLost, OutputCommit],
    );
}

#[test]
fn detects_reordered_frames() {
    assert_detected(Fault::AnySequence, &[AtomicCheckpoint, NoPageLost]);
}

#[test]
fn detects_frames_from_another_connection() {
    assert_detected(
        Fault::AnySession,
        &[AtomicCheckpoint, NoPageLost, Progress, Disk],
    );
}

#[test]
fn detects_transaction_of_wrong_epoch() {
    // The secondary also rejects deltas against the skipped transaction.
    assert_detected(Fault::AnyEpoch, &[AtomicCheckpoint, NoPageLost, Soundness]);
}

#[test]
fn detects_capture_before_dirty_tracking() {
    assert_detected(Fault::CaptureUntracked, &[AtomicCheckpoint, NoPageLost]);
}

#[test]
fn detects_missing_write_replay() {
    assert_detected(Fault::ForgetWrites, &[Disk]);
}

#[test]
fn detects_release_before_write_back() {
    assert_detected(Fault::ReleaseBeforeStored, &[Disk]);
}

#[test]
fn detects_unacknowledged_output_after_role_reversal() {
    // Writes to the shared disk expose the fault first.
    assert_detected(Fault::IgnoreSourceReplica, &[Disk, OutputCommit]);
}

#[test]
fn detects_drive_change_before_its_checkpoint() {
    assert_detected(Fault::ReplaceBeforeCheckpoint, &[AtomicCheckpoint]);
}

#[test]
fn detects_handshake_from_before_a_drive_change() {
    assert_detected(Fault::KeepStaleHandshake, &[AtomicCheckpoint]);
}

#[test]
fn compare_detects_match_of_different_bytes() {
    assert_detected_in_compare_mode(Fault::MatchDifferentBytes, &[OutputCommit]);
}

#[test]
fn compare_detects_match_after_a_strict_flush() {
    assert_detected_in_compare_mode(Fault::MatchAfterFlush, &[Disk]);
}

#[test]
fn compare_detects_match_with_output_from_before_a_rollback() {
    assert_detected_in_compare_mode(Fault::KeepFollowerOutput, &[OutputCommit]);
}

#[test]
fn compare_detects_rollback_without_the_followers_pages() {
    assert_detected_in_compare_mode(Fault::SkipFollowerPages, &[AtomicCheckpoint, NoPageLost]);
}

#[test]
fn compare_detects_rollback_without_the_checkpoints_pages() {
    assert_detected_in_compare_mode(Fault::SkipCheckpointPages, &[AtomicCheckpoint, NoPageLost]);
}

#[test]
fn compare_detects_follower_on_outdated_disks() {
    assert_detected_in_compare_mode(Fault::FollowBeforeStored, &[Disk]);
}

#[test]
fn compare_detects_rollback_of_matched_output() {
    assert_detected_in_compare_mode(Fault::RestoreWhileAhead, &[OutputCommit]);
}

#[test]
fn compare_detects_replica_that_lacks_matched_output() {
    assert_detected_in_compare_mode(Fault::PromoteCheckpointWhileAhead, &[OutputCommit]);
}

#[test]
fn compare_detects_promotion_after_loss_of_the_follower() {
    assert_detected_in_compare_mode(Fault::PromoteWithoutFollower, &[OutputCommit]);
}

#[test]
fn compare_detects_follower_that_lacks_a_checkpoint() {
    assert_detected_in_compare_mode(Fault::StayAhead, &[OutputCommit]);
}

#[test]
fn outdated_block_digests_are_detected() {
    for fault in [
        Fault::KeepDigestsOfLostLink,
        Fault::KeepOldDigests,
        Fault::DigestDirtyNeighbours,
    ] {
        assert_detected(fault, &[Soundness]);
    }
}
