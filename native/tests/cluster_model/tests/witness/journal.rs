//! A pair with a shared disk and a failover journal.

use super::guards::assert_needed;
use super::pairs::{any_faults, assert_reaches, assert_safe, in_order};
use crate::model::witness::{Fault, Guard, JOURNAL_IS_ALONE, ONE_WRITER, is_recovered};

#[test]
fn journal_is_merged_and_the_pair_arms_again_after_any_single_fault() {
    assert_safe(any_faults(1).with_journal());
    assert_reaches(any_faults(1).with_journal(), is_recovered);
}

#[test]
fn merge_must_wait_until_the_old_primary_is_gone() {
    let pair = in_order(&[Fault::Isolate]).with_journal();
    assert_needed(&[Guard::MergeNeedsProof], pair, ONE_WRITER);
}

#[test]
fn replica_must_wait_for_the_merge() {
    let pair = in_order(&[Fault::Isolate]).with_journal();
    assert_needed(&[Guard::ReplicaWaitsForMerge], pair, JOURNAL_IS_ALONE);
}
