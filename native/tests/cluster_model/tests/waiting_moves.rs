//! Counts the ways in which each design for a standby during a long sync fails when a node stops.

use stateright::Checker;

use crate::model::waiting_move::{
    Design, GUEST_IS_KEPT, NOTHING_IS_LEFT, PRIMARY, TARGET, THIRD, WaitingMove,
};
use crate::search::search;

/// Each violated property, with the node whose stop violates it.
fn failures(design: Design, bypasses_wait: bool) -> Vec<(usize, &'static str)> {
    let mut found = Vec::new();
    for stopping_node in [PRIMARY, TARGET, THIRD] {
        let model = WaitingMove {
            design,
            stopping_node,
            bypasses_wait,
        };
        for property in [NOTHING_IS_LEFT, GUEST_IS_KEPT] {
            if search(model, Some(property)).discovery(property).is_some() {
                found.push((stopping_node, property));
            }
        }
    }
    found
}

#[test]
fn repeated_demote_outlasts_the_stop_of_any_node() {
    assert_eq!(failures(Design::RepeatedDemote, false), []);
}

#[test]
fn repeated_demote_fails_only_if_the_primary_bypasses_its_wait() {
    let found = failures(Design::RepeatedDemote, true);
    assert_eq!(found, [(PRIMARY, NOTHING_IS_LEFT)]);
}

#[test]
fn repeated_demote_needs_its_second_check() {
    let found = failures(Design::RepeatedDemoteWithoutRecheck, false);
    assert_eq!(found, [(PRIMARY, NOTHING_IS_LEFT)]);
}

#[test]
fn other_designs_fail_at_the_stop_of_an_uninvolved_node() {
    for (design, property) in [
        (Design::Unmanaged, NOTHING_IS_LEFT),
        (Design::UnmanagedWithWaits, GUEST_IS_KEPT),
        (Design::LongDemote, NOTHING_IS_LEFT),
    ] {
        let found = failures(design, false);
        println!("{design:?}: {found:?}");
        assert!(found.contains(&(THIRD, property)), "{design:?}: {found:?}");
    }
}
