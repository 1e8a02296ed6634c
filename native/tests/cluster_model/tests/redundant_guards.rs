//! The guards that are unnecessary while all others hold, and the guards that they back up.

use stateright::Checker;

use crate::clusters::{assert_safe, assert_service, with_all_events};
use crate::model::{
    Cluster, Event, Guard, NO_SPLIT_BRAIN, NOT_BARRED, OUTPUT_COMMIT, PROMOTE_NEEDS_PROOF,
    SOLO_NEEDS_PROOF,
};
use crate::search::{assert_violated, search};

/// Defence in depth. These guards are unnecessary if a secondary has dropped any replica that it reports as outdated and
/// every report that a node is down is true. The model omits delayed attribute updates.
pub const REDUNDANT_GUARDS: &[Guard] = &[
    Guard::ConstraintBeforeRequest,
    Guard::Quorum,
    Guard::AckMatchesNonce,
    Guard::QuorumRecheck,
    Guard::YieldToNewerConstraint,
    Guard::ConstraintStaysUntilAck,
    Guard::OnlyWithoutLink,
    Guard::TakeOverIfNotOutdated,
    Guard::TakeOverOfNextOnly,
    Guard::RemoveUnstartedOnly,
    Guard::PersistBeforeDemoteReturns,
    Guard::ConstraintCompareAndSwap,
    Guard::ConstraintBeforeColdStart,
    Guard::ProofOfAllConnections,
    Guard::EarlyResumeOnTargetOnly,
    Guard::PromotedBeforeReplica,
    Guard::StaleRequestIsIgnored,
    Guard::StopWithdrawsDeadGuest,
];

#[test]
fn redundant_guards_are_not_needed_against_any_single_event() {
    assert_safe(with_all_events(REDUNDANT_GUARDS, 1));
    assert_service(&with_all_events(REDUNDANT_GUARDS, 1));
}

/// A redundant guard and the guards that it backs up, with the events and the property that expose the loss of all.
type GuardPair = (&'static [Guard], &'static [Event], &'static str);

const GUARD_PAIRS: &[GuardPair] = &[
    (
        &[
            Guard::ConstraintBeforeRequest,
            Guard::EvidenceFromDc,
            Guard::KeptCopyIsBelieved,
        ],
        &[Event::SyncLink, Event::StopSecondary],
        SOLO_NEEDS_PROOF,
    ),
    (
        &[
            Guard::ConstraintStaysUntilAck,
            Guard::NodeStateBeforeColdStart,
        ],
        &[Event::SyncLink, Event::SwitchOver],
        NO_SPLIT_BRAIN,
    ),
    (
        &[Guard::OnlyWithoutLink, Guard::NodeStateBeforeColdStart],
        &[Event::SyncLink, Event::SwitchOver],
        PROMOTE_NEEDS_PROOF,
    ),
    (
        &[Guard::PromotedBeforeReplica, Guard::ReplicaBeforeColdStart],
        &[Event::SyncLink, Event::HandOver],
        NOT_BARRED,
    ),
    (
        &[
            Guard::PersistBeforeDemoteReturns,
            Guard::ReplicaBeforeColdStart,
        ],
        &[Event::SyncLink, Event::LostOffer],
        OUTPUT_COMMIT,
    ),
    (
        &[Guard::RemoveUnstartedOnly, Guard::ReplicaBeforeColdStart],
        &[Event::Node, Event::PromoteByHand],
        PROMOTE_NEEDS_PROOF,
    ),
];

#[test]
fn redundant_guard_covers_a_missing_guard() {
    for &(pair, events, property) in GUARD_PAIRS {
        let cluster = |missing| Cluster {
            events,
            // Only `ReplicaBeforeColdStart` covers a promotion that is not recorded as pending.
            failover_while_busy: !pair.contains(&Guard::RemoveUnstartedOnly),
            ..with_all_events(missing, 2)
        };
        search(cluster(&pair[1..]), None).assert_no_discovery(property);
        assert_violated(pair, cluster(pair), property);
    }
}
