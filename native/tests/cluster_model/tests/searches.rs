//! The complete searches with all guards. Each runs once, and both its own test and the replay test use the result.

use std::collections::HashMap;
use std::sync::LazyLock;

use stateright::Checker;

use crate::clusters::{
    BOTH_ONLINE, FORCED_BOOT_AFTER_SOLO, any_node_may_boot, different_disks, in_order,
    interrupted_restore, new_guest, with_all_events,
};
use crate::model::{
    Action, CaseLog, Cluster, Event, FAILED_SWITCHOVERS, WITH_FALSE_CONFIRMATIONS, WITH_LOST_CIB,
    WITH_TIMEOUTS,
};
use crate::search::search;

pub struct Findings {
    /// The path to each violation of a safety property, and to an example of each reachability property.
    paths: HashMap<&'static str, Vec<Action>>,
    pub cases: &'static CaseLog,
}

impl Findings {
    fn of(cluster: Cluster) -> Self {
        let cases = &*Box::leak(Box::default());
        let checker = search(
            Cluster {
                cases: Some(cases),
                ..cluster
            },
            None,
        );
        let paths = (checker.discoveries().into_iter())
            .map(|(property, path)| (property, path.into_actions()))
            .collect();
        Self { paths, cases }
    }

    pub fn assert_hold(&self, properties: impl IntoIterator<Item = &'static str>) {
        for property in properties {
            if let Some(path) = self.paths.get(property) {
                panic!("\"{property}\" is violated after {path:?}");
            }
        }
    }

    pub fn assert_reached(&self, property: &str) {
        assert!(
            self.paths.contains_key(property),
            "\"{property}\" is never reached"
        );
    }
}

fn two_of(events: &'static [Event]) -> Cluster {
    Cluster {
        events,
        ..with_all_events(&[], 2)
    }
}

type Search = LazyLock<Findings>;

pub static TWO_EVENTS: Search = Search::new(|| Findings::of(with_all_events(&[], 2)));
pub static SWITCHOVERS: Search = Search::new(|| Findings::of(two_of(FAILED_SWITCHOVERS)));
pub static LOST_CIB: Search = Search::new(|| Findings::of(two_of(WITH_LOST_CIB)));
pub static FALSE_CONFIRMATIONS: Search =
    Search::new(|| Findings::of(two_of(WITH_FALSE_CONFIRMATIONS)));
pub static DEFERRED_STOPS: Search = Search::new(|| Findings::of(two_of(WITH_TIMEOUTS)));
pub static BOOT_ELSEWHERE: Search = Search::new(|| Findings::of(any_node_may_boot(&[], 2)));
pub static NEW_GUEST: Search = Search::new(|| Findings::of(new_guest(&[], 1)));
pub static FORCED_AFTER_SOLO: Search =
    Search::new(|| Findings::of(in_order(FORCED_BOOT_AFTER_SOLO, &[])));
pub static FORCED_THEN_CRASH: Search = Search::new(|| {
    Findings::of(in_order(
        &[Event::PowerCut, Event::ForceBoot, Event::Node],
        &[],
    ))
});
pub static CHOICE_WITH_BOTH: Search =
    Search::new(|| Findings::of(different_disks(BOTH_ONLINE, &[])));
pub static CHOICE_ALONE: Search = Search::new(|| {
    Findings::of(different_disks(
        &[Event::DifferentDisks, Event::Node, Event::ForceBoot],
        &[],
    ))
});
pub static RESTORE: Search = Search::new(|| Findings::of(interrupted_restore(&[])));

pub static ALL: [&Search; 12] = [
    &TWO_EVENTS,
    &SWITCHOVERS,
    &LOST_CIB,
    &FALSE_CONFIRMATIONS,
    &DEFERRED_STOPS,
    &BOOT_ELSEWHERE,
    &NEW_GUEST,
    &FORCED_AFTER_SOLO,
    &FORCED_THEN_CRASH,
    &CHOICE_WITH_BOTH,
    &CHOICE_ALONE,
    &RESTORE,
];
