//! Exhaustive model check of the two-node fencing protocol, which decides who may run unprotected or be promoted.
//! Transitions are named after the decisions in `src/fencing`. A durable write and the action that depends on it are
//! separate transitions.
//!
//! The model has two hosts, each with `state.json`, a supervisor, an engine and a copy of the CIB. Updates reach the DC's
//! copy first. Node attributes vanish with their node. Pacemaker starts, stops, promotes, demotes and fences. The sync link
//! and the cluster link can fail. After a partition, both sides keep quorum (`two_node`) and may fence each other. A search
//! limits the number of events, which are failures and administrator commands. Repairs, fencing, reboots and rejoins do not
//! count.
//!
//! `recovery.rs` adds the operator's choices between disks. `spare_nodes.rs` is a separate, coarse model of more than two
//! nodes. `witness/` is a separate model of a pair with a witness. `topology/` is a separate model of the grant and the
//! quorum in clusters of two to five nodes. `journal/` is a separate model of the decision to merge a failover journal.
//! `orphan.rs` adds a Xen domain that outlives its engine. `busy.rs` adds a failover while Pacemaker waits for another action.
//! `deferred_stop.rs` adds an instance that outlives its stop action. `waiting_move.rs` is a separate model of a standby
//! during a long sync. `rollback.rs` adds a host or a disk that returns from a snapshot, a clock step and lost file times.
//! `hung_primary.rs` is a separate model of the decision to end a hung primary.
//!
//! `service.rs` checks liveness and explains why it does not use stateright for that.
//!
//! Removing a guard must produce a counterexample. Guards that back each other up are removed in pairs. `redundant_guards.rs` lists
//! those that are unnecessary while all others hold. A false fencing confirmation counts as a failure. Even with one further
//! failure, it must not cause split brain.
//!
//! `cases.rs` exports the model's decisions, and a Vitest test replays them through `src/fencing`.

#[path = "cluster_model/mod.rs"]
mod model;
#[path = "common/search.rs"]
mod search;

#[path = "cluster_model/tests/clusters.rs"]
mod clusters;
#[path = "cluster_model/tests/deep.rs"]
mod deep;
#[path = "cluster_model/tests/deferred_stops.rs"]
mod deferred_stops;
#[path = "cluster_model/tests/disk_choices.rs"]
mod disk_choices;
#[path = "cluster_model/tests/early_requests.rs"]
mod early_requests;
#[path = "cluster_model/tests/guards.rs"]
mod guards;
#[path = "cluster_model/tests/hung_primaries.rs"]
mod hung_primaries;
#[path = "cluster_model/tests/invariants.rs"]
mod invariants;
#[path = "cluster_model/tests/journal.rs"]
mod journal;
#[path = "cluster_model/tests/orphans.rs"]
mod orphans;
#[path = "cluster_model/tests/redundant_guards.rs"]
mod redundant_guards;
#[path = "cluster_model/tests/replay.rs"]
mod replay;
#[path = "cluster_model/tests/rollbacks.rs"]
mod rollbacks;
#[path = "cluster_model/tests/searches.rs"]
mod searches;
#[path = "cluster_model/tests/topology.rs"]
mod topology;
#[path = "cluster_model/tests/waiting_moves.rs"]
mod waiting_moves;
#[path = "cluster_model/tests/witness/mod.rs"]
mod witness;
