//! Tests of the topology model: the property with all guards, its limits, and a counterexample without each guard.

use stateright::Checker;

use crate::model::topology::{
    Action, COPY_SURVIVES, DEVICE, Fault, Guard, HOLDER_RESETS, HOLDER_STAYS_UP, NODE_RESETS,
    PRIMARY_IS_GRANTED, QUORUM_IS_STALE, SAME_SURVIVOR, SECONDARY_IS_GRANTED, Topology,
    VOTER_FAILS,
};
use crate::search::{assert_violated, search};

pub fn with_device(nodes: usize) -> Topology {
    Topology {
        nodes,
        has_device: true,
        self_fences: false,
        missing: &[],
        allows: |_| true,
        faults_max: 2,
    }
}

pub fn without_device(nodes: usize) -> Topology {
    Topology {
        has_device: false,
        ..with_device(nodes)
    }
}

impl Topology {
    fn without(self, missing: &'static [Guard]) -> Self {
        Self { missing, ..self }
    }

    pub fn with_sbd(self) -> Self {
        Self {
            self_fences: true,
            ..self
        }
    }

    pub fn with_one_fault(self) -> Self {
        Self {
            faults_max: 1,
            ..self
        }
    }
}

fn assert_needed(missing: &'static [Guard], topology: Topology) {
    assert_violated(missing, topology.without(missing), SAME_SURVIVOR);
}

/// `limits` lists the ways in which a holder that has not failed itself is outvoted in this topology.
fn assert_supported(topology: Topology, limits: &[&str]) {
    let checker = search(topology, None);
    checker.assert_no_discovery(SAME_SURVIVOR);
    checker.assert_any_discovery(PRIMARY_IS_GRANTED);
    checker.assert_any_discovery(SECONDARY_IS_GRANTED);
    for limit in [VOTER_FAILS, QUORUM_IS_STALE] {
        if limits.contains(&limit) {
            checker.assert_any_discovery(limit);
        } else {
            checker.assert_no_discovery(limit);
        }
    }
}

#[test]
fn grant_and_quorum_agree_with_a_device() {
    assert_supported(with_device(2), &[]);
    assert_supported(with_device(3), &[QUORUM_IS_STALE]);
    assert_supported(with_device(4), &[QUORUM_IS_STALE, VOTER_FAILS]);
    assert_supported(with_device(5), &[QUORUM_IS_STALE]);
}

#[test]
fn grant_and_quorum_agree_without_a_device() {
    assert_supported(without_device(3), &[]);
    assert_supported(without_device(4), &[]);
    assert_supported(without_device(5), &[QUORUM_IS_STALE]);
}

#[test]
fn two_sites_need_the_ticket_from_the_device_host_or_the_heuristic() {
    const DEFENCES: &[Guard] = &[Guard::DeviceHostIssuesTickets, Guard::PrimaryPassesFirst];
    let two_sites = Topology {
        allows: |fault| matches!(fault, Fault::SplitSites(_)),
        ..with_device(4).with_one_fault()
    };
    for missing in DEFENCES.chunks(1) {
        search(two_sites.without(missing), None).assert_no_discovery(SAME_SURVIVOR);
    }
    // The primary shares its site with the ticket's host. The other site has the lowest node id.
    let path = vec![
        Action::Fault(Fault::SplitSites(0b0101)),
        Action::ClaimAsPrimary,
        Action::ReportMembership,
    ];
    search(two_sites.without(DEFENCES), None).assert_discovery(SAME_SURVIVOR, path);
}

#[test]
fn only_the_device_host_may_issue_tickets() {
    assert_needed(&[Guard::DeviceHostIssuesTickets], with_device(4));
}

#[test]
fn primary_must_reach_a_majority() {
    for topology in [with_device(3), without_device(5)] {
        assert_needed(&[Guard::PrimaryReachesMajority], topology.with_one_fault());
    }
}

#[test]
fn witness_of_a_stopped_node_must_not_count() {
    assert_needed(&[Guard::OnlyMembersCount], with_device(4).with_one_fault());
}

#[test]
fn witness_of_a_node_in_another_partition_must_not_count() {
    assert_needed(&[Guard::OnlyMembersCount], without_device(3));
}

#[test]
fn primary_must_set_the_heuristic_before_it_claims() {
    for topology in [with_device(2), with_device(4)] {
        assert_needed(&[Guard::PrimaryPassesFirst], topology.with_one_fault());
    }
}

#[test]
fn late_heuristic_must_wait_for_quorum() {
    for topology in [with_device(2), with_device(4)] {
        assert_needed(
            &[Guard::LateHeuristicNeedsQuorum],
            topology.with_one_fault(),
        );
    }
}

#[test]
fn secondary_must_not_pass_from_an_earlier_event() {
    for topology in [with_device(2), with_device(4)] {
        assert_needed(&[Guard::StaleHeuristicIsRemoved], topology.with_one_fault());
    }
}

#[test]
fn primary_must_remove_a_heuristic_that_led_to_no_grant() {
    for topology in [with_device(2), with_device(4)] {
        assert_needed(&[Guard::UnusedHeuristicIsRemoved], topology);
    }
}

#[test]
fn secondary_must_have_quorum() {
    for topology in [with_device(2), without_device(5)] {
        assert_needed(&[Guard::SecondaryNeedsQuorum], topology.with_one_fault());
    }
}

#[test]
fn promoted_secondary_must_set_the_heuristic() {
    for topology in [with_device(2), with_device(4)] {
        assert_needed(&[Guard::SecondaryPassesAfterwards], topology);
    }
}

#[test]
fn primary_without_a_sync_link_must_set_the_heuristic() {
    const MISSING: &[Guard] = &[Guard::UnprotectedPrimaryPasses];
    assert_needed(MISSING, with_device(2));
    let topology = with_device(2).with_sbd().without(MISSING);
    assert_violated(MISSING, topology, HOLDER_STAYS_UP);
}

#[test]
fn sbd_does_not_reset_the_holder_or_both_copies() {
    for topology in [with_device(2), without_device(3)] {
        let checker = search(topology.with_sbd(), None);
        for property in [
            SAME_SURVIVOR,
            HOLDER_STAYS_UP,
            COPY_SURVIVES,
            QUORUM_IS_STALE,
        ] {
            checker.assert_no_discovery(property);
        }
        for example in [
            PRIMARY_IS_GRANTED,
            SECONDARY_IS_GRANTED,
            NODE_RESETS,
            HOLDER_RESETS,
        ] {
            checker.assert_any_discovery(example);
        }
    }
}

/// A third node without corosync-qdevice resets itself after the next fault, and the holder then lacks its vote. No rule
/// for the claim prevents that, because a pair without a witness resets too.
#[test]
fn third_node_without_the_device_vote_can_reset_the_holder() {
    search(with_device(3).with_sbd(), None).assert_any_discovery(HOLDER_STAYS_UP);
}

#[test]
fn loss_of_the_third_machine_resets_no_node() {
    let topology = Topology {
        allows: |fault| {
            matches!(
                fault,
                Fault::PowerOff(DEVICE)
                    | Fault::StopDaemon(_)
                    | Fault::Partition(0b11)
                    | Fault::LoseSyncLink
            )
        },
        ..with_device(2).with_sbd()
    };
    search(topology, None).assert_no_discovery(NODE_RESETS);
}

#[test]
fn watchdog_must_outlast_the_vote() {
    const MISSING: &[Guard] = &[Guard::WatchdogOutlastsVote];
    for property in [HOLDER_STAYS_UP, COPY_SURVIVES] {
        let topology = with_device(2).with_sbd().with_one_fault().without(MISSING);
        assert_violated(MISSING, topology, property);
    }
}

#[test]
fn primary_must_have_the_device_vote_with_sbd() {
    const MISSING: &[Guard] = &[Guard::PrimaryHasDeviceVote];
    let topology = with_device(2).with_sbd().without(MISSING);
    assert_violated(MISSING, topology, HOLDER_STAYS_UP);
}
