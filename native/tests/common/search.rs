//! Helpers for exhaustive model checking.

use std::fmt::Debug;
use std::hash::Hash;

use stateright::{Checker, HasDiscoveries, Model};

/// Explores all states, or stops at the first violation of the property `until`.
pub fn search<M>(model: M, until: Option<&'static str>) -> impl Checker<M>
where
    M: Model + Send + Sync + 'static,
    M::State: Hash + Send + Sync + Clone + PartialEq + 'static,
    M::Action: Clone + PartialEq,
{
    let checker = model.checker().threads(2);
    let checker = match until {
        Some(property) => checker.finish_when(HasDiscoveries::AllOf([property].into())),
        None => checker,
    };
    let checker = checker.spawn_bfs().join();
    println!("{} states", checker.unique_state_count());
    checker
}

/// Asserts that `model`, which lacks the `missing` guards, violates `property`.
pub fn assert_violated<M>(missing: impl Debug, model: M, property: &'static str)
where
    M: Model + Send + Sync + 'static,
    M::State: Hash + Send + Sync + Clone + PartialEq + 'static,
    M::Action: Debug + Clone + PartialEq,
{
    let checker = search(model, Some(property));
    let path = checker
        .discovery(property)
        .unwrap_or_else(|| panic!("{property} holds without {missing:?}"));
    println!("{missing:?}: {:?}", path.into_actions());
}
