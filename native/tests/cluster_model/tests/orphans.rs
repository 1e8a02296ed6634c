//! On Xen, the guest's domain outlives the engine.

use crate::clusters::{assert_safe, assert_service, in_order, with_all_events};
use crate::model::{Cluster, Event, Guard, PROMOTE_NEEDS_PROOF};
use crate::search::assert_violated;

/// The target's engine dies after an early resume, while the source holds a replica.
const AFTER_SWITCHOVER: &[Event] = &[Event::SwitchOver, Event::Orphan];

#[test]
fn orphaned_domain_preserves_safety_and_service() {
    let cluster = Cluster {
        events: &[Event::Orphan, Event::StuckOrphan],
        ..with_all_events(&[], 1)
    };
    assert_safe(cluster);
    assert_service(&cluster);
    assert_safe(in_order(AFTER_SWITCHOVER, &[]));
}

#[test]
fn stop_must_destroy_the_domain() {
    let missing = &[Guard::StopDestroysDomain];
    let cluster = in_order(&[Event::Orphan], missing);
    assert_violated(missing, cluster, PROMOTE_NEEDS_PROOF);
}

#[test]
fn stop_must_fail_while_the_domain_remains() {
    let missing = &[Guard::StopVerifiesDomain];
    let cluster = in_order(&[Event::StuckOrphan], missing);
    assert_violated(missing, cluster, PROMOTE_NEEDS_PROOF);
}

#[test]
fn guest_must_not_be_reported_dead_while_its_domain_remains() {
    let missing = &[Guard::DeadGuestIsVerified];
    let cluster = in_order(&[Event::Orphan], missing);
    assert_violated(missing, cluster, PROMOTE_NEEDS_PROOF);
}

#[test]
fn orphan_of_an_early_resume_must_be_reported() {
    let missing = &[Guard::OrphanIsReported];
    let cluster = in_order(AFTER_SWITCHOVER, missing);
    assert_violated(missing, cluster, PROMOTE_NEEDS_PROOF);
}
