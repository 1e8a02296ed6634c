//! The design is safe with all guards, and each guard is needed.

use stateright::Checker;

use super::properties::{CRASH_CONSISTENT, FRESH_READS, NO_RETURN, NOTHING_LOST, SAFETY};
use super::workload::Request::{self, Flush, Write};
use super::workload::Workload;
use super::{Guard, Journal};
use crate::search::{assert_violated, search};

/// No value occurs twice. The epoch ends between two flushes.
#[rustfmt::skip]
const UNIQUE: (&[Request], usize) = (&[
    Write(0, 1), Flush, Write(1, 2), Flush, Write(0, 3), Flush, Write(1, 4),
    Flush, Write(0, 5), Flush, Write(1, 6), Flush,
], 7);

/// Block 0 returns to its first value, so a replay can find a position that no writer has reached.
#[rustfmt::skip]
const REPEATED: (&[Request], usize) = (&[
    Write(1, 1), Flush, Write(0, 2), Flush, Write(0, 0), Write(1, 3), Flush,
], 0);

fn of((requests, epoch): (&[Request], usize)) -> Journal {
    let requests = requests.to_vec();
    Journal {
        workload: Workload { requests, epoch },
        missing: None,
        crashes_max: 2,
    }
}

fn assert_needed(guard: Guard, workload: (&[Request], usize), property: &'static str) {
    let journal = Journal {
        missing: Some(guard),
        ..of(workload)
    };
    assert_violated(guard, journal, property);
}

#[test]
fn journal_is_safe_under_any_two_crashes() {
    for workload in [UNIQUE, REPEATED] {
        search(of(workload), None).assert_properties();
    }
}

#[test]
fn epoch_must_be_durable_before_the_guest_resumes() {
    assert_needed(Guard::EpochIsSynced, UNIQUE, NOTHING_LOST);
}

#[test]
fn reads_must_use_the_overlay() {
    assert_needed(Guard::ReadsUseOverlay, UNIQUE, FRESH_READS);
}

#[test]
fn guest_must_not_write_to_the_shared_disk() {
    assert_needed(Guard::WritesStayInJournal, UNIQUE, CRASH_CONSISTENT);
}

#[test]
fn flush_must_sync_the_journal() {
    assert_needed(Guard::FlushSyncsJournal, UNIQUE, NOTHING_LOST);
}

#[test]
fn merge_must_wait_for_the_fencing() {
    assert_needed(Guard::MergeWaitsForFencing, UNIQUE, NOTHING_LOST);
}

#[test]
fn batch_must_be_durable_before_its_merge() {
    assert_needed(Guard::MergingIsSynced, UNIQUE, CRASH_CONSISTENT);
}

#[test]
fn merge_must_keep_the_flushes_of_the_guest() {
    assert_needed(Guard::MergeKeepsFlushes, UNIQUE, CRASH_CONSISTENT);
}

#[test]
fn batch_must_end_with_a_flush() {
    assert_needed(Guard::BatchEndsWithFlush, UNIQUE, NOTHING_LOST);
}

#[test]
fn merge_must_find_the_position_of_the_old_primary() {
    assert_needed(Guard::FirstBatchIsReplayed, UNIQUE, CRASH_CONSISTENT);
}

#[test]
fn recovery_must_find_the_position_of_the_merge() {
    assert_needed(Guard::InterruptedBatchIsReplayed, UNIQUE, CRASH_CONSISTENT);
}

#[test]
fn replay_must_begin_with_a_flush() {
    assert_needed(Guard::FlushBeforeReplay, REPEATED, CRASH_CONSISTENT);
}

#[test]
fn writes_must_wait_for_the_last_batch() {
    assert_needed(Guard::FinishBlocksWrites, UNIQUE, FRESH_READS);
}

#[test]
fn deletion_must_be_durable_before_writes_go_through() {
    assert_needed(Guard::DeletionIsDurable, UNIQUE, NOTHING_LOST);
}

#[test]
fn recovery_must_sync_the_file_first() {
    assert_needed(Guard::RecoverySyncsFile, UNIQUE, CRASH_CONSISTENT);
}

#[test]
fn recovery_must_complete_an_interrupted_deletion() {
    assert_needed(Guard::RecoverySyncsFolder, UNIQUE, NO_RETURN);
}

#[test]
fn recovery_must_skip_merged_batches() {
    assert_needed(Guard::RecoverySkipsMergedBatches, UNIQUE, CRASH_CONSISTENT);
}

/// `npm run test:fast` skips this module.
mod deep {
    use super::{Checker, Flush, Request, SAFETY, Write, of, search};

    /// The requests of one segment. It leaves each block alone, gives it a new value, or restores its first value.
    fn segments(value: u8) -> Vec<Vec<Request>> {
        let choices = |block| [None, Some(Write(block, value)), Some(Write(block, 0))];
        let pairs = choices(0).map(|first| choices(1).map(|second| [first, second, Some(Flush)]));
        let written = pairs.into_iter().flatten().skip(1);
        written
            .map(|pair| pair.into_iter().flatten().collect())
            .collect()
    }

    #[test]
    fn journal_is_safe_for_any_three_segments() {
        // The first segment restores nothing, and the blocks are interchangeable.
        for first in [
            &[Write(1, 1), Flush][..],
            &[Write(0, 1), Write(1, 1), Flush],
        ] {
            for second in segments(2) {
                for third in segments(3) {
                    let requests = [first, &second, &third].concat();
                    for epoch in [1, first.len() + second.len(), requests.len()] {
                        println!("{requests:?}, of which {epoch} are in the epoch");
                        let checker = search(of((&requests, epoch)), None);
                        for property in SAFETY {
                            checker.assert_no_discovery(property);
                        }
                    }
                }
            }
        }
    }
}
