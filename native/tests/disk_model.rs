//! Exhaustive model check of disk write buffering, replay at failover and the dirty bitmaps. Transitions correspond to
//! engine functions.
//!
//! The disk has two blocks and is shared or replicated. A power failure loses an arbitrary part of a backend's cache. The
//! model assumes atomic transactions (see `protocol_model.rs`) and safe promotion (see `cluster_model.rs`). Removing any
//! guard must produce a counterexample.

#[path = "disk_model/mod.rs"]
mod model;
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
fn a_store_that_both_hosts_reach_has_what_the_guest_has_written_whatever_fails() {
    search(of(DiskMode::Shared), None).assert_properties();
}

#[test]
fn copies_have_what_the_guest_has_written_whatever_fails() {
    search(of(DiskMode::Replicated), None).assert_properties();
}

/// Asserts that removing `guard` violates `property`.
fn is_needed(mode: DiskMode, guard: Guard, property: &'static str) {
    let disks = Disks {
        missing: Some(guard),
        ..of(mode)
    };
    assert_violated(guard, disks, property);
}

#[test]
fn writes_must_wait_for_the_ack() {
    is_needed(DiskMode::Shared, Guard::SettleOnAck, NOTHING_LOST);
}

#[test]
fn an_epoch_must_be_stored_before_the_next_is_made() {
    is_needed(DiskMode::Shared, Guard::StoredBeforeNextEpoch, NOTHING_LOST);
}

#[test]
fn a_replica_must_bring_the_stores_what_it_has() {
    is_needed(DiskMode::Shared, Guard::TakeOverCarriesOut, NOTHING_LOST);
}

#[test]
fn what_a_failed_epoch_had_must_be_owed_still() {
    is_needed(DiskMode::Shared, Guard::UnsealKeepsWrites, NOTHING_LOST);
}

#[test]
fn what_was_held_must_be_written_before_what_comes_later() {
    is_needed(DiskMode::Shared, Guard::WritesWaitForOlder, NOTHING_LOST);
}

#[test]
fn packets_must_wait_for_the_stores_or_both_hosts_may_lose_what_they_say() {
    is_needed(DiskMode::Shared, Guard::PacketsWaitForStores, DURABLE);
    is_needed(DiskMode::Replicated, Guard::PacketsWaitForStores, DURABLE);
}

#[test]
fn packets_must_wait_for_the_copies_or_the_other_one_may_lack_what_they_say() {
    is_needed(DiskMode::Replicated, Guard::PacketsWaitForCopies, DURABLE);
}

#[test]
fn a_part_must_be_marked_before_it_is_written() {
    is_needed(DiskMode::Replicated, Guard::MarkBeforeWrite, MARKED);
}

#[test]
fn the_primary_must_have_all_marks_before_the_other_host_forgets_its_own() {
    is_needed(DiskMode::Replicated, Guard::UniteBeforeBecome, MARKED);
}

#[test]
fn what_is_sent_must_be_on_the_disk_here() {
    is_needed(DiskMode::Replicated, Guard::FlushWhatIsRead, MARKED);
}

#[test]
fn what_was_written_since_it_was_read_must_stay_marked() {
    is_needed(DiskMode::Replicated, Guard::ConfirmSparesNewer, MARKED);
}

#[test]
fn copies_must_not_be_taken_for_equal_before_both_have_an_epoch() {
    is_needed(DiskMode::Replicated, Guard::AgreeWhenBothHaveIt, MARKED);
}

#[test]
fn a_replica_must_not_bring_back_what_is_older() {
    is_needed(DiskMode::Shared, Guard::TakeOverGoesOn, DURABLE);
}
