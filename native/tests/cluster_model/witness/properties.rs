//! Safety properties, the goals of the liveness checks, and reachability properties that show that the model is not vacuous.

use stateright::Property;

use super::super::state::{NODES, Node, other};
use super::state::{Basis, Host, Role, Stage, State, Step, Ticket};
use super::{Disk, Pair};

pub const NO_SPLIT_BRAIN: &str = "no two guests release output";
pub const NO_ROLLBACK: &str = "a guest that releases output covers all released output";
pub const ONE_WRITER: &str = "no two guests can write to a shared disk";
pub const JOURNAL_IS_ALONE: &str = "the peer of a node with a failover journal has no current copy";
pub const PEER_IS_BOUND: &str = "a node may act early only while the peer's copy is bound";
pub const GUEST_SURVIVES: &str = "after a single fault, a node still has the guest in memory";

pub const SAFETY: [&str; 6] = [
    NO_SPLIT_BRAIN,
    NO_ROLLBACK,
    ONE_WRITER,
    JOURNAL_IS_ALONE,
    PEER_IS_BOUND,
    GUEST_SURVIVES,
];

fn any_node(is_so: impl Fn(Node) -> bool) -> bool {
    NODES.into_iter().any(is_so)
}

pub fn has_service(state: &State) -> bool {
    any_node(|node| state.is_running(node) && state.releases(node)) && !state.is_misdirected
}

/// The guest runs, and no node is bound to a ticket that would fail it at the next fault.
pub fn is_settled(state: &State) -> bool {
    let is_stuck = |node: Node| {
        state.is_running(node)
            && state.hosts[node].binding().is_some()
            && state.ticket_of(node) != Some(Ticket::Open)
    };
    has_service(state) && !any_node(is_stuck)
}

/// The guest is protected again, and the pair is armed if it can be.
pub fn is_recovered(state: &State) -> bool {
    has_service(state) && state.has_protection() && (!state.has_witness || is_armed(state))
}

fn is_armed(state: &State) -> bool {
    let is_ready = |host: &Host| {
        host.is_at(Stage::Armed) && host.record.is_some_and(|record| record.is_same_connection)
    };
    is_settled(state) && state.hosts.iter().all(is_ready)
}

fn is_peer_bound(pair: &Pair, state: &State) -> bool {
    !any_node(|node| {
        let (host, peer) = (&state.hosts[node], &state.hosts[other(node)]);
        let ticket = |host: &Host| host.binding().map(|record| record.ticket);
        pair.has_early_right(state, node)
            && state.may_get_grant(node)
            && (peer.role.has_copy() && peer.generation == host.generation)
            && ticket(peer) != ticket(host)
    })
}

fn is_writing(state: &State, role: Role, basis: Basis) -> bool {
    (state.hosts.iter()).any(|host| {
        host.role == role
            && matches!(host.step, Step::Written(own, _) if own == basis)
            && host.binding().is_some()
    })
}

fn safety() -> [Property<Pair>; 6] {
    [
        Property::always(NO_SPLIT_BRAIN, |_, state: &State| {
            any_node(|node| !state.releases(node))
        }),
        Property::always(NO_ROLLBACK, |_, state: &State| {
            !any_node(|node| state.releases(node) && !state.hosts[node].is_current)
        }),
        Property::always(ONE_WRITER, |pair: &Pair, state: &State| {
            let writes = |host: &Host| host.role.runs_guest() && !host.has_journal;
            pair.disk == Disk::Replicated || !state.hosts.iter().all(writes)
        }),
        Property::always(JOURNAL_IS_ALONE, |_, state: &State| {
            !any_node(|node| {
                let peer = &state.hosts[other(node)];
                state.hosts[node].has_journal && peer.role.has_copy() && peer.is_current
            })
        }),
        Property::always(PEER_IS_BOUND, is_peer_bound),
        Property::always(GUEST_SURVIVES, |_, state: &State| {
            let has_guest = |host: &Host| host.role.has_copy() && host.is_current;
            state.faults > 1 || state.hosts.iter().any(has_guest)
        }),
    ]
}

fn reachability() -> [Property<Pair>; 9] {
    [
        Property::sometimes("the pair arms", |_, state| is_armed(state)),
        Property::sometimes(
            "the pair arms again after a takeover",
            |_, state: &State| is_armed(state) && state.hosts[0].generation > 1,
        ),
        Property::sometimes(
            "a primary runs unprotected before Corosync reports the loss",
            |_, state: &State| {
                let is_ahead = |node: Node| {
                    state.hosts[node].role == Role::Solo
                        && state.hosts[other(node)].role == Role::Replica
                };
                state.are_members && !state.are_together() && any_node(is_ahead)
            },
        ),
        Property::sometimes(
            "a replica is promoted while the old primary runs",
            |_, state: &State| {
                state.are_running() && state.hosts.iter().all(|host| host.role.runs_guest())
            },
        ),
        Property::sometimes("a primary claims with proof", |_, state| {
            is_writing(state, Role::Primary, Basis::Proof)
        }),
        Property::sometimes("a secondary claims with proof", |_, state| {
            is_writing(state, Role::Replica, Basis::Proof)
        }),
        Property::sometimes("a bound node receives a switchover", |_, state| {
            is_writing(state, Role::HandedOver, Basis::Proof)
        }),
        Property::sometimes(
            "both nodes are released while the witness is down",
            |_, state: &State| {
                !state.witness_answers && state.hosts.iter().all(|host| host.is_at(Stage::Released))
            },
        ),
        Property::sometimes(
            "the link returns after the witness has granted the ticket",
            |_, state: &State| {
                let is_granted = |node| state.ticket_of(node) == Some(Ticket::granted_to(node));
                any_node(|node| state.is_protected(node) && state.is_idle(node) && is_granted(node))
            },
        ),
    ]
}

pub fn properties() -> Vec<Property<Pair>> {
    safety().into_iter().chain(reachability()).collect()
}
