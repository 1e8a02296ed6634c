//! What one supervisor can observe, as a row of a case file. The row names the nodes `me` and `peer`.

use std::collections::BTreeSet;

use super::Cluster;
use super::state::{
    Constraint, Engine, Host, Mode, Node, Operation, OutdateAttribute, PersistentState, State,
    Sync, era_of, other,
};

/// See `src/common/era.ts`.
const REAL_ERA_GENERATIONS: usize = 1_000_000;

/// In an observation, node 0 is the observer.
const NAMES: [&str; 2] = ["me", "peer"];

/// The CIB's record of the peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Peer {
    Online(Operation),
    Fenced,
    Unconfirmed,
    Unclear,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct CibView {
    constraint: Option<Constraint>,
    own: Operation,
    peer: Peer,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Observation {
    engine: Engine,
    link: &'static str,
    persisted: PersistentState,
    is_forced: bool,
    boots_elsewhere: bool,
    /// None if the node has left the cluster.
    cib: Option<CibView>,
    /// The peer's node state attribute.
    peer: Option<(PersistentState, &'static str)>,
    /// The peer reports that the guest of the local replica is dead.
    is_guest_dead: bool,
    /// The outdate request of this node, and the peer's acknowledgement.
    sent: [Option<OutdateAttribute>; 2],
    /// The outdate request of the peer, and this node's acknowledgement.
    received: [Option<OutdateAttribute>; 2],
}

pub const STEP_COLUMNS: &str = "engine link generation outdated constraint own_role peer_role peer_state request peer_ack peer_request ack boot";
pub const PROMOTION_COLUMNS: &str =
    "engine link state outdated constraint peer_role peer_state dead_guest boot";

impl Observation {
    pub fn of(cluster: &Cluster, state: &State, node: Node) -> Self {
        let (host, peer) = (&state.hosts[node], &state.hosts[other(node)]);
        let is_member = state.are_members();
        let relative = |owner: Node| Node::from(owner != node);
        let persisted = |host: &Host| PersistentState {
            owner: relative(host.persisted.owner),
            ..host.persisted
        };
        let cib = cluster.read(state, node).map(|cib| CibView {
            constraint: (cib.constraint).map(|constraint| Constraint {
                owner: relative(constraint.owner),
                ..constraint
            }),
            own: cib.operations[node],
            peer: if is_member {
                Peer::Online(cib.operations[other(node)])
            } else if cib.fenced[other(node)] {
                Peer::Fenced
            } else if cib.forgotten[other(node)] {
                Peer::Unconfirmed
            } else {
                Peer::Unclear
            },
        });
        let is_primary = host.engine.is_primary();
        Self {
            engine: host.engine,
            link: match (state.connected, state.outdate_notice && is_primary) {
                (true, _) => "up",
                (false, true) => "notice",
                (false, false) => "down",
            },
            persisted: persisted(host),
            is_forced: (host.forced_boot)
                .is_some_and(|record| record.generation == host.persisted.generation),
            boots_elsewhere: cluster.boots_elsewhere,
            cib,
            peer: is_member.then(|| (persisted(peer), published_role(peer))),
            is_guest_dead: Cluster::is_guest_dead(state, node),
            sent: [
                host.outdate_request,
                peer.outdate_ack.filter(|_| is_member && is_primary),
            ],
            received: if is_primary {
                [None; 2]
            } else {
                [Cluster::peer_request(state, node), host.outdate_ack]
            },
        }
    }

    /// The row for `decide`, which reads only the generation and the loss of a state.json.
    pub fn step_row(&self) -> String {
        let is_frozen = self.engine.frozen().is_some();
        let is_primary = self.engine.is_primary();
        let [request, peer_ack] = self.sent;
        let [peer_request, ack] = self.received;
        // The row omits what `decide` has no use for in this engine state, which keeps the case file small.
        let (peer_ack, ack) = (
            peer_ack.filter(|_| is_frozen),
            ack.filter(|_| peer_request.is_some()),
        );
        let cib = self.cib;
        let has_subject = self.constraint().is_some() || peer_request.is_some();
        let peer = self
            .peer
            .filter(|_| is_frozen || (!is_primary && has_subject));
        let attributes = [request, peer_ack, peer_request, ack];
        let numbers = self.numbering(
            (attributes
                .iter()
                .flatten()
                .map(|attribute| attribute.generation))
            .chain(peer.map(|(persisted, _)| persisted.generation)),
        );
        let generation = |persisted: PersistentState| {
            let lost = if persisted.sync == Sync::Unknown {
                ":lost"
            } else {
                ""
            };
            format!("{}{lost}", numbers.of(persisted.generation))
        };
        let owns_constraint = |cib: &CibView| {
            !is_primary
                && cib
                    .constraint
                    .is_some_and(|constraint| constraint.owner == 0)
        };
        let mut row = vec![
            self.engine_text(&numbers),
            self.link.to_owned(),
            generation(self.persisted),
            self.outdated_text(&numbers),
            self.constraint_text(&numbers),
            text(cib.filter(owns_constraint).map(|cib| role(cib.own))),
            text(cib.map(|cib| cib.peer.name())),
            text(peer.map(|(persisted, role)| format!("{role}:{}", generation(persisted)))),
        ];
        row.extend(attributes.map(|attribute| {
            text(attribute.map(|one| {
                format!(
                    "{}:{}",
                    numbers.of(one.generation),
                    nonce(one.nonce_is_current)
                )
            }))
        }));
        row.push(text(
            (self.boots_elsewhere && !is_primary).then_some("elsewhere"),
        ));
        row.join(" ")
    }

    /// The row for a promotion. Only a cold start compares the nodes' states.
    pub fn promotion_row(&self) -> String {
        let is_cold = self.engine == Engine::Empty;
        let numbers = self.numbering(
            self.peer
                .filter(|_| is_cold)
                .map(|(persisted, _)| persisted.generation),
        );
        let state = |persisted: PersistentState| {
            let sync = format!("{:?}", persisted.sync).to_lowercase();
            format!(
                "{}:{}:{sync}",
                numbers.of(persisted.generation),
                NAMES[persisted.owner]
            )
        };
        let boot = match (self.engine, self.is_forced, self.boots_elsewhere) {
            (Engine::Empty, true, _) => "forced",
            (Engine::Empty, false, true) => "elsewhere",
            _ => "-",
        };
        [
            self.engine_text(&numbers),
            self.link.to_owned(),
            if is_cold {
                state(self.persisted)
            } else {
                numbers.of(self.persisted.generation).to_string()
            },
            self.outdated_text(&numbers),
            self.constraint_text(&numbers),
            text(self.cib.map(|cib| cib.peer.name())),
            text(self.peer.map(|(persisted, role)| {
                if is_cold {
                    format!("{role}:{}", state(persisted))
                } else {
                    role.to_owned()
                }
            })),
            text(self.is_guest_dead.then_some("dead")),
            boot.to_owned(),
        ]
        .join(" ")
    }

    fn constraint(&self) -> Option<Constraint> {
        self.cib?.constraint
    }

    /// The outdated generation, if it affects the local replica.
    fn outdated(&self) -> Option<u8> {
        let through = self.persisted.outdated_through;
        (self.engine.complete())
            .and_then(|generation| (through + 1 >= generation && through > 0).then_some(through))
    }

    fn numbering(&self, further: impl IntoIterator<Item = u8>) -> Numbering {
        let running = engine_state(self.engine).1;
        let constrained = self.constraint().map(|constraint| constraint.generation);
        // A takeover depends on whether the constraint names the next generation.
        let next = (running > 0 && constrained > Some(running)).then_some(running + 1);
        let own = [0, running, self.persisted.generation];
        let optional = [constrained, next, self.outdated(), self.engine.kept_for()];
        Numbering(
            own.into_iter()
                .chain(optional.into_iter().flatten())
                .chain(further)
                .collect(),
        )
    }

    fn engine_text(&self, numbers: &Numbering) -> String {
        let (state, generation) = engine_state(self.engine);
        let swap = self
            .engine
            .kept_for()
            .map(|swap| format!(":{}", numbers.of(swap)));
        format!(
            "{state}:{}{}",
            numbers.of(generation),
            swap.unwrap_or_default()
        )
    }

    fn outdated_text(&self, numbers: &Numbering) -> String {
        text(self.outdated().map(|through| numbers.of(through)))
    }

    fn constraint_text(&self, numbers: &Numbering) -> String {
        text(self.constraint().map(|constraint| {
            let engine = if constraint.is_restoring {
                "restore"
            } else {
                nonce(constraint.nonce_is_current)
            };
            format!(
                "{}:{}:{engine}",
                NAMES[constraint.owner],
                numbers.of(constraint.generation)
            )
        }))
    }
}

/// Renumbers the generations of a row without gaps. This keeps their order and eras, and merges equivalent rows.
struct Numbering(BTreeSet<u8>);

impl Numbering {
    fn of(&self, generation: u8) -> usize {
        let (same_era, earlier): (Vec<u8>, Vec<u8>) =
            (self.0.range(..generation)).partition(|&&lower| era_of(lower) == era_of(generation));
        let eras: BTreeSet<u8> = earlier.into_iter().map(era_of).collect();
        eras.len() * REAL_ERA_GENERATIONS + same_era.len()
    }
}

impl Peer {
    fn name(self) -> &'static str {
        match self {
            Self::Online(operation) => role(operation),
            Self::Fenced => "fenced",
            Self::Unconfirmed => "unconfirmed",
            Self::Unclear => "unclear",
        }
    }
}

fn text(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Whether an attribute or a constraint names the engine that runs now.
fn nonce(is_current: bool) -> &'static str {
    if is_current { "new" } else { "old" }
}

fn role(operation: Operation) -> &'static str {
    match operation {
        Operation::Stopped => "stopped",
        Operation::Unpromoted => "unpromoted",
        Operation::Promoted => "promoted",
        Operation::Pending => "pending",
    }
}

fn published_role(host: &Host) -> &'static str {
    if host.engine.is_primary() {
        "primary"
    } else if host.engine.complete().is_some() {
        "replica"
    } else if host.operation == Operation::Stopped {
        "stopped"
    } else {
        "secondary"
    }
}

fn engine_state(engine: Engine) -> (&'static str, u8) {
    match engine {
        Engine::None => ("dead", 0),
        Engine::Empty => ("empty", 0),
        Engine::Receiving { generation } => ("receiving", generation),
        Engine::InSync { generation } | Engine::Offered { generation, .. } => {
            ("in-sync", generation)
        }
        Engine::HandedOver { generation, .. } => ("handed-over", generation),
        Engine::Parked { generation } => ("parked", generation),
        Engine::Primary { mode, generation } => {
            let state = match mode {
                Mode::Solo => "solo",
                Mode::Syncing => "syncing",
                Mode::Protected => "protected",
                Mode::Frozen => "frozen",
            };
            (state, generation)
        }
    }
}
