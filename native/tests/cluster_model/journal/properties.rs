//! Safety properties, the goal of the liveness check, and reachability properties that show that the model is not vacuous.

use stateright::Property;

use super::Cluster;
use super::state::{Guest, Host, State};

pub const JOURNAL_IS_KEPT: &str = "a journal with confirmed writes counts until it is merged";
pub const NO_BOOT: &str = "no guest uses the shared disk while a journal is pending";
pub const NO_REPLICA: &str = "no replica exists while a journal is pending";
pub const NO_STALE_MERGE: &str = "no journal is merged over newer writes";
pub const NO_OLD_MEMORY: &str = "old memory never resumes on a newer disk";

fn any_host(state: &State, is_so: impl Fn(&Host) -> bool) -> bool {
    state.hosts.iter().any(is_so)
}

fn writes_through(state: &State) -> bool {
    any_host(state, |host| host.guest == Guest::Solo)
}

pub fn is_protected(state: &State) -> bool {
    state.replica().is_some()
        && state.online().any(|host| host.guest == Guest::Primary)
        && state.pending.is_none()
}

pub fn properties() -> Vec<Property<Cluster>> {
    vec![
        Property::always(JOURNAL_IS_KEPT, |_, state: &State| {
            let holder = state.pending.map(|node| state.hosts[node]);
            holder.is_none_or(|host| host.key.is_some() && host.file.is_some())
        }),
        Property::always(NO_BOOT, |_, state: &State| {
            state.pending.is_none() || !writes_through(state)
        }),
        Property::always(NO_REPLICA, |_, state: &State| {
            state.pending.is_none() || state.replica().is_none()
        }),
        Property::always(NO_STALE_MERGE, |_, state: &State| {
            !state.has_merged_stale_file
        }),
        Property::always(NO_OLD_MEMORY, |_, state| {
            !any_host(state, |host| {
                host.is_behind_disk && matches!(host.guest, Guest::Solo | Guest::Journaled)
            })
        }),
        Property::sometimes("a journal outlives its guest", |_, state: &State| {
            state.pending.is_some() && state.is_at_rest()
        }),
        Property::sometimes("a repeated promotion resumes with a journal", |_, state| {
            any_host(state, |host| {
                host.guest == Guest::Journaled
                    && host.key.is_some_and(|origin| host.generation > origin + 1)
            })
        }),
        Property::sometimes("a stale journal counts", |_, state| {
            any_host(state, |host| {
                host.key.is_some() && host.file.is_some_and(|file| file.is_stale)
            })
        }),
    ]
}
