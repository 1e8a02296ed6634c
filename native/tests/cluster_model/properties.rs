//! Safety properties, and reachability properties that show that the model is not vacuous.

use stateright::Property;

use super::Cluster;
use super::state::{
    ERA_GENERATIONS, Engine, GENERATIONS_MAX, Host, Mode, NODES, Node, Operation, Orphan, Proof,
    State, Step, other,
};

pub const OUTPUT_COMMIT: &str =
    "I1: the running guest and every promotable replica cover all released output";
pub const SOLO_NEEDS_PROOF: &str =
    "I2: while a guest runs solo no replica of an older generation could be promoted";
pub const PROMOTE_NEEDS_PROOF: &str = "I3: no guest is promoted while the other one runs";
pub const NO_SPLIT_BRAIN: &str = "I7: no two guests run with their outputs released";
pub const PROTECTED: &str = "a protected guest has a promotable replica";

pub const LAST_COPY: &str = "no supervisor discards the last copy of the guest";

pub const NOT_BARRED: &str = "no constraint bans the Promoted role on a node that runs the guest";

pub const MOVE_IS_REFUSED: &str = "no move demotes an unprotected guest";

pub const BOUNDED: &str = "a finite number of failures starts a finite number of generations";

pub const DATA_IS_KEPT: &str = "no resync overwrites data that only the operator may discard";

pub const RESTORE_IS_COMPLETE: &str = "no guest runs on partly restored disks";

pub const NO_NEEDLESS_CHOICE: &str =
    "a node that is behind causes a choice only if it has data of its own";

pub const SAFETY: [&str; 11] = [
    OUTPUT_COMMIT,
    SOLO_NEEDS_PROOF,
    PROMOTE_NEEDS_PROOF,
    NO_SPLIT_BRAIN,
    PROTECTED,
    LAST_COPY,
    NOT_BARRED,
    BOUNDED,
    DATA_IS_KEPT,
    RESTORE_IS_COMPLETE,
    NO_NEEDLESS_CHOICE,
];

pub fn has_service(state: &State) -> bool {
    state.hosts.iter().any(|host| host.engine.releases())
}

fn is_current(cluster: &Cluster, state: &State) -> bool {
    NODES.into_iter().all(|node| {
        let host = &state.hosts[node];
        let counts = host.engine.is_primary() || cluster.could_be_promoted(state, node);
        !counts || host.current
    })
}

fn is_alone_with_proof(cluster: &Cluster, state: &State) -> bool {
    NODES
        .into_iter()
        .all(|node| match state.hosts[node].engine {
            Engine::Primary {
                mode: Mode::Solo | Mode::Syncing,
                generation,
            } => {
                let peer = other(node);
                let older = state.hosts[peer]
                    .engine
                    .complete()
                    .is_some_and(|own| own < generation);
                !(older && cluster.could_be_promoted(state, peer))
            }
            _ => true,
        })
}

/// Covers every state in which the target runs an instance. Pacemaker restarts a failed instance before it moves the guest.
fn refuses_moves(cluster: &Cluster, state: &State) -> bool {
    NODES.into_iter().all(|node| {
        let (host, target) = (&state.hosts[node], other(node));
        let is_unprotected = matches!(
            host.engine,
            Engine::Primary {
                mode: Mode::Solo | Mode::Syncing,
                ..
            }
        );
        !(is_unprotected
            && host.operation == Operation::Promoted
            && state.are_members()
            && state.hosts[target].engine != Engine::None
            && cluster.accepts_move(state, target))
    })
}

fn keeps_data(_: &Cluster, state: &State) -> bool {
    let is_overwritten =
        |host: &Host| host.has_unique_data && matches!(host.engine, Engine::Receiving { .. });
    !state.hosts.iter().any(is_overwritten)
}

fn has_no_needless_choice(cluster: &Cluster, state: &State) -> bool {
    (NODES.into_iter())
        .all(|node| !cluster.needs_choice(state, node) || state.hosts[node].has_unique_data)
}

fn is_promoting(state: &State, is_it: impl Fn(Engine) -> bool) -> bool {
    state
        .hosts
        .iter()
        .any(|host| matches!(host.step, Step::PromotionWritten { .. }) && is_it(host.engine))
}

pub fn properties() -> Vec<Property<Cluster>> {
    vec![
        Property::always(OUTPUT_COMMIT, is_current),
        Property::always(SOLO_NEEDS_PROOF, is_alone_with_proof),
        Property::always(PROMOTE_NEEDS_PROOF, |_: &Cluster, state: &State| {
            let is_doubled = |node: Node| {
                let host = &state.hosts[node];
                host.engine.is_primary()
                    && (state.hosts[other(node)].runs_guest() || host.orphan != Orphan::None)
            };
            !NODES.into_iter().any(is_doubled)
        }),
        Property::always(NO_SPLIT_BRAIN, |_: &Cluster, state: &State| {
            !state.hosts.iter().all(|host| host.engine.releases())
        }),
        Property::always(PROTECTED, |cluster: &Cluster, state: &State| {
            NODES
                .into_iter()
                .all(|node| match state.hosts[node].engine {
                    Engine::Primary {
                        mode: Mode::Protected,
                        ..
                    } => cluster.could_be_promoted(state, other(node)),
                    _ => true,
                })
        }),
        Property::always(LAST_COPY, |_: &Cluster, state: &State| {
            !state.last_copy_discarded
        }),
        Property::always(NOT_BARRED, |cluster: &Cluster, state: &State| {
            NODES.into_iter().all(|node| {
                let cib = &state.cib[state.dc_of(node)];
                !state.is_in_cluster(node)
                    || !state.hosts[node].engine.releases()
                    || !cluster.is_barred(state, cib, node)
            })
        }),
        Property::always(MOVE_IS_REFUSED, refuses_moves),
        Property::always(DATA_IS_KEPT, keeps_data),
        Property::always(NO_NEEDLESS_CHOICE, has_no_needless_choice),
        Property::always(RESTORE_IS_COMPLETE, |_: &Cluster, state: &State| {
            state.restoring.is_none() || state.primary().is_none()
        }),
        Property::always(BOUNDED, |_: &Cluster, state: &State| {
            state
                .hosts
                .iter()
                .all(|host| host.persisted.generation % ERA_GENERATIONS < GENERATIONS_MAX)
        }),
        Property::sometimes("a replica is promoted", |_: &Cluster, state: &State| {
            is_promoting(state, |engine| matches!(engine, Engine::InSync { .. }))
        }),
        Property::sometimes(
            "a switchover target is promoted",
            |_: &Cluster, state: &State| {
                is_promoting(state, |engine| matches!(engine, Engine::HandedOver { .. }))
            },
        ),
        Property::sometimes(
            "a guest resumes before its node is promoted",
            |_: &Cluster, state: &State| {
                let resumed_early = |host: &Host| {
                    host.engine.is_primary() && host.operation == Operation::Unpromoted
                };
                state.hosts.iter().any(resumed_early)
            },
        ),
        Property::sometimes(
            "a replica resumes before the demote of its dead primary",
            |_: &Cluster, state: &State| {
                NODES.into_iter().any(|node| {
                    state.hosts[node].engine.releases()
                        && state.hosts[other(node)].operation == Operation::Promoted
                })
            },
        ),
        Property::sometimes(
            "a guest is cold-started again",
            |_: &Cluster, state: &State| is_promoting(state, |engine| engine == Engine::Empty),
        ),
        Property::sometimes(
            "solo because the peer is outdated",
            |_: &Cluster, state: &State| Cluster::is_entering_by(state, Proof::OutdateAck),
        ),
        Property::sometimes(
            "solo because the peer is fenced",
            |_: &Cluster, state: &State| Cluster::is_entering_by(state, Proof::Fenced),
        ),
        Property::sometimes(
            "solo because the peer is stopped",
            |_: &Cluster, state: &State| Cluster::is_entering_by(state, Proof::Stopped),
        ),
        Property::sometimes(
            "a constraint is taken over",
            |cluster: &Cluster, state: &State| {
                NODES
                    .into_iter()
                    .any(|node| cluster.may_take_over(state, node))
            },
        ),
    ]
}
