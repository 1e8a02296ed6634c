//! After a timeout, the stop action keeps an instance that has a copy of the guest.

use crate::clusters::{assert_safe, assert_service, in_order};
use crate::model::{Cluster, Event, Guard, SAFETY, SOLO_NEEDS_PROOF};
use crate::search::assert_violated;
use crate::searches;

#[test]
fn kept_instance_preserves_safety_and_service() {
    searches::DEFERRED_STOPS.assert_hold(SAFETY);
    assert_service(&in_order(&[Event::Timeout], &[]));
}

#[test]
fn kept_target_of_a_switchover_prevents_a_boot_elsewhere() {
    assert_safe(Cluster {
        boots_elsewhere: true,
        ..in_order(&[Event::HandOver, Event::Timeout], &[])
    });
}

#[test]
fn stop_is_no_proof_while_the_peer_reports_a_copy() {
    let missing = &[Guard::KeptCopyIsBelieved];
    let cluster = in_order(&[Event::Timeout, Event::SyncLink], missing);
    assert_violated(missing, cluster, SOLO_NEEDS_PROOF);
}
