//! Exhaustive model check of disk write buffering, replay at failover and the dirty bitmaps. Transitions correspond to
//! engine functions.
//!
//! The disk has two blocks and is shared or replicated. A power failure loses an arbitrary part of a backend's cache. The
//! model assumes atomic transactions (see `protocol_model.rs`) and safe promotion (see `cluster_model.rs`). Removing any
//! guard must produce a counterexample. `journal/` is a separate model of the failover journal. `rollback.rs`,
//! `cold_boot/` and `sample.rs` are separate models of a copy that goes back in time.

#[path = "disk_model/cold_boot/mod.rs"]
mod cold_boot;
#[path = "disk_model/history.rs"]
mod history;
#[path = "disk_model/journal/mod.rs"]
mod journal;
#[path = "disk_model/mod.rs"]
mod model;
#[path = "disk_model/resize.rs"]
mod resize;
#[path = "disk_model/rollback.rs"]
mod rollback;
#[path = "disk_model/rollback_tests.rs"]
mod rollback_tests;
#[path = "disk_model/sample.rs"]
mod sample;
#[path = "common/search.rs"]
mod search;

use model::{DURABLE, DiskMode, Disks, Guard, MARKED, NOTHING_LOST};
use search::{assert_violated, search};
use stateright::Checker;

const fn of(mode: DiskMode) -> Disks {
    Disks {
        mode,
        missing: None,
        writes_max: match mode {
            DiskMode::Shared => 3,
            DiskMode::Replicated => 2,
        },
        failures_max: 2,
    }
}

#[test]
fn shared_disk_stays_consistent_under_failures() {
    search(of(DiskMode::Shared), None).assert_properties();
}

#[test]
fn replicated_disk_stays_consistent_under_failures() {
    search(of(DiskMode::Replicated), None).assert_properties();
}

/// Asserts that removing `guard` violates `property`.
fn assert_needed(mode: DiskMode, guard: Guard, property: &'static str) {
    let disks = Disks {
        missing: Some(guard),
        ..of(mode)
    };
    assert_violated(guard, disks, property);
}

#[test]
fn writes_must_wait_for_the_ack() {
    assert_needed(DiskMode::Shared, Guard::SettleOnAck, NOTHING_LOST);
}

#[test]
fn write_back_must_precede_the_next_checkpoint() {
    assert_needed(DiskMode::Shared, Guard::StoredBeforeNextEpoch, NOTHING_LOST);
}

#[test]
fn failover_must_replay_the_last_epoch() {
    assert_needed(DiskMode::Shared, Guard::ReplayAtFailover, NOTHING_LOST);
}

#[test]
fn failed_checkpoint_must_keep_its_writes() {
    assert_needed(DiskMode::Shared, Guard::UnsealKeepsWrites, NOTHING_LOST);
}

#[test]
fn buffered_writes_must_precede_later_writes() {
    assert_needed(DiskMode::Shared, Guard::WritesWaitForOlder, NOTHING_LOST);
}

#[test]
fn packets_must_wait_for_write_back() {
    assert_needed(DiskMode::Shared, Guard::PacketsWaitForStores, DURABLE);
    assert_needed(DiskMode::Replicated, Guard::PacketsWaitForStores, DURABLE);
}

#[test]
fn packets_must_wait_for_the_peer_disk() {
    assert_needed(DiskMode::Replicated, Guard::PacketsWaitForCopies, DURABLE);
}

#[test]
fn dirty_bit_must_precede_the_write() {
    assert_needed(DiskMode::Replicated, Guard::MarkBeforeWrite, MARKED);
}

#[test]
fn bitmaps_must_be_merged_before_resync() {
    assert_needed(DiskMode::Replicated, Guard::MergeBeforeResync, MARKED);
}

#[test]
fn resync_must_send_only_flushed_data() {
    assert_needed(DiskMode::Replicated, Guard::FlushWhatIsRead, MARKED);
}

#[test]
fn block_rewritten_during_resync_must_stay_dirty() {
    assert_needed(DiskMode::Replicated, Guard::ConfirmSparesNewer, MARKED);
}

#[test]
fn bitmap_must_stay_dirty_until_both_store_an_epoch() {
    assert_needed(DiskMode::Replicated, Guard::AgreeWhenBothHaveIt, MARKED);
}

#[test]
fn replay_must_not_restore_older_data() {
    assert_needed(DiskMode::Shared, Guard::ReplaySkipsStored, DURABLE);
}

#[test]
fn a_resize_is_atomic_across_power_cuts() {
    search(resize::Resize { missing: None }, None).assert_properties();
}

#[test]
fn a_resize_needs_each_guard() {
    for (guard, property) in [
        (resize::Guard::ZeroAddedRange, resize::EQUAL_COPIES),
        (resize::Guard::MissedRangeIsDirty, resize::EQUAL_COPIES),
        (resize::Guard::SwitchWithCheckpoint, resize::SAME_SIZE),
        (resize::Guard::ReplyAfterAck, resize::STAYS_GROWN),
    ] {
        let missing = Some(guard);
        assert_violated(guard, resize::Resize { missing }, property);
    }
}
