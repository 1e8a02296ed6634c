//! The model parameters and assertions that several tests use.

use stateright::Checker;

use crate::model::{ALL_EVENTS, Cluster, Event, Graph, Guard, SAFETY};
use crate::search::search;

pub fn with_all_events(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        missing,
        events: ALL_EVENTS,
        events_max,
        is_ordered: false,
        boots_elsewhere: false,
        is_new: false,
        failover_while_busy: true,
        cases: None,
    }
}

/// A cluster with shared storage and `boot_elsewhere` enabled.
pub fn any_node_may_boot(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        boots_elsewhere: true,
        ..with_all_events(missing, events_max)
    }
}

/// A guest that has never run, so either node may boot it.
pub fn new_guest(missing: &'static [Guard], events_max: u8) -> Cluster {
    Cluster {
        is_new: true,
        ..with_all_events(missing, events_max)
    }
}

/// The `events` occur in this order, each at any moment.
pub fn in_order(events: &'static [Event], missing: &'static [Guard]) -> Cluster {
    let events_max = u8::try_from(events.len()).expect("a sequence has few events");
    Cluster {
        events,
        is_ordered: true,
        ..with_all_events(missing, events_max)
    }
}

pub const FORCED_BOOT: &[Event] = &[Event::PowerCut, Event::ForceBoot];

/// The lost node may have a newer generation and the fencing constraint.
pub const FORCED_BOOT_AFTER_SOLO: &[Event] = &[Event::SyncLink, Event::PowerCut, Event::ForceBoot];

/// Each node has its own data before the first start, and the operator chooses.
pub const BOTH_ONLINE: &[Event] = &[Event::DifferentDisks, Event::ForceBoot];

pub fn different_disks(events: &'static [Event], missing: &'static [Guard]) -> Cluster {
    Cluster {
        is_new: true,
        ..in_order(events, missing)
    }
}

pub fn interrupted_restore(missing: &'static [Guard]) -> Cluster {
    Cluster {
        is_new: true,
        boots_elsewhere: true,
        ..in_order(&[Event::InterruptedRestore, Event::Node], missing)
    }
}

/// Asserts that service can recover from every reachable state once all failures are repaired.
pub fn assert_service(cluster: &Cluster) {
    let graph = Graph::of(cluster);
    println!("{} states", graph.len());
    if let Some((path, state)) = graph.path_to_no_service() {
        panic!("service does not recover after {path:?}: {state:#?}");
    }
}

pub fn assert_safe(cluster: Cluster) {
    let checker = search(cluster, None);
    for property in SAFETY {
        checker.assert_no_discovery(property);
    }
}
