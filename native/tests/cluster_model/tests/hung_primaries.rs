//! A supervisor ends its hung primary only on a current offer of the secondary.

use stateright::Checker;

use crate::clusters::{assert_safe, in_order};
use crate::model::Event;
use crate::model::hung_primary::{Guard, HAS_SUCCESSOR, HungPrimary, IS_ENDED, ONLY_IF_HUNG};
use crate::search::{assert_violated, search};

const COMPLETE: HungPrimary = HungPrimary {
    missing: None,
    is_peer_old: false,
};

#[test]
fn no_earlier_fault_of_the_secondary_is_overlooked() {
    search(COMPLETE, None).assert_properties();
}

#[test]
fn primary_of_an_old_secondary_is_never_ended() {
    let model = HungPrimary {
        is_peer_old: true,
        ..COMPLETE
    };
    assert!(search(model, None).discovery(IS_ENDED).is_none());
}

#[test]
fn each_guard_is_needed() {
    for (guard, property) in [
        (Guard::OfferNamesReport, HAS_SUCCESSOR),
        (Guard::ReportExpires, HAS_SUCCESSOR),
        (Guard::ReplicaAnswers, HAS_SUCCESSOR),
        (Guard::ClusterPermits, HAS_SUCCESSOR),
        (Guard::PrimaryReliesOnReplica, HAS_SUCCESSOR),
        (Guard::HangIsRechecked, ONLY_IF_HUNG),
    ] {
        let model = HungPrimary {
            missing: Some(guard),
            ..COMPLETE
        };
        assert_violated(guard, model, property);
    }
}

/// The secondary can still fail just before or after the kill. That costs the guest's memory, but breaks no invariant.
#[test]
fn kill_together_with_a_failure_of_the_secondary_is_safe() {
    assert_safe(in_order(&[Event::Engine, Event::Node], &[]));
    assert_safe(in_order(&[Event::Engine, Event::Engine], &[]));
}
