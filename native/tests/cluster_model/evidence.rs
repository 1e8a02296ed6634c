//! The cluster state that a node can observe, and the decisions based on it.

use super::Cluster;
use super::guard::Guard;
use super::state::{Cib, Engine, Node, Operation, Proof, State, Step, Sync, era_of, other};

impl State {
    /// Both nodes are in one partition.
    pub fn are_members(&self) -> bool {
        self.cluster_link && self.hosts.iter().all(|host| host.powered && host.joined)
    }

    pub fn is_in_cluster(&self, node: Node) -> bool {
        self.hosts[node].powered && self.hosts[node].joined
    }

    /// The DC of this node's partition.
    pub fn dc_of(&self, node: Node) -> Node {
        if self.are_members() { self.dc } else { node }
    }

    pub fn is_supervised(&self, node: Node) -> bool {
        let host = &self.hosts[node];
        host.powered && (host.operation != Operation::Stopped || host.is_kept())
    }
}

impl Cluster {
    /// Whose copy of the CIB this node reads and writes.
    pub fn cib_of(&self, state: &State, node: Node) -> Option<Node> {
        if state.is_in_cluster(node) {
            Some(state.dc_of(node))
        } else {
            (!self.has_guard(Guard::Quorum) && state.hosts[node].powered).then_some(node)
        }
    }

    pub fn read<'a>(&self, state: &'a State, node: Node) -> Option<&'a Cib> {
        let dc = self.cib_of(state, node)?;
        let copy = if self.has_guard(Guard::EvidenceFromDc) {
            dc
        } else {
            node
        };
        Some(&state.cib[copy])
    }

    /// Evidence that the peer is fenced or has stopped the resource.
    pub fn proof_of_stop(&self, state: &State, node: Node) -> Option<Proof> {
        let cib = self.read(state, node)?;
        let peer = other(node);
        let is_believed = cib.forgotten[peer] && !self.has_guard(Guard::FencingIsRemembered);
        if cib.fenced[peer] || is_believed {
            Some(Proof::Fenced)
        } else {
            let is_stopped = state.are_members() && cib.operations[peer] == Operation::Stopped;
            is_stopped.then_some(Proof::Stopped)
        }
    }

    /// Evidence that permits a primary frozen at `generation` to enter solo.
    pub fn proof(&self, state: &State, node: Node, generation: u8) -> Option<Proof> {
        if !self.has_guard(Guard::ProofBeforeSolo) {
            return Some(Proof::Stopped);
        }
        if state.outdate_notice {
            return Some(Proof::OutdateNotice);
        }
        let outdate_ack = state.hosts[other(node)].outdate_ack;
        let is_acknowledged = state.are_members()
            && outdate_ack.is_some_and(|outdate_ack| {
                let is_this = outdate_ack.generation == generation
                    || !self.has_guard(Guard::AckMatchesGeneration);
                is_this && (outdate_ack.nonce_is_current || !self.has_guard(Guard::AckMatchesNonce))
            });
        if is_acknowledged {
            Some(Proof::OutdateAck)
        } else {
            let is_kept =
                state.hosts[other(node)].has_copy() && self.has_guard(Guard::KeptCopyIsBelieved);
            (self.proof_of_stop(state, node)).filter(|&proof| proof != Proof::Stopped || !is_kept)
        }
    }

    /// Models the score and promotion decisions for an engine without a replica.
    pub fn may_start_cold(&self, state: &State, node: Node) -> bool {
        let (own, peer) = (&state.hosts[node], &state.hosts[other(node)]);
        let is_failing = self.read(state, node).is_none_or(|cib| {
            cib.constraint
                .is_some_and(|constraint| constraint.owner != node)
        });
        if is_failing && self.has_guard(Guard::PeerConstraintBarsColdStart) {
            return false;
        }
        let has_replica = state.are_members() && peer.engine.complete().is_some();
        if has_replica && self.has_guard(Guard::ReplicaBeforeColdStart) {
            return false;
        }
        if !self.has_guard(Guard::NodeStateBeforeColdStart) {
            return true;
        }
        let has_rival = Self::is_first_start(state) && peer.persisted.sync == Sync::Unknown;
        if has_rival && self.has_guard(Guard::CompareAtFirstStart) {
            return false;
        }
        if self.sees_rollback(state, node) || self.needs_choice(state, other(node)) {
            return false;
        }
        if self.boots_elsewhere {
            return self.may_boot_elsewhere(state, node);
        }
        let is_owner = own.persisted.owner == node;
        if !state.are_members() {
            return is_owner && own.persisted.sync == Sync::Solo;
        }
        let is_newer = match peer.persisted.generation.cmp(&own.persisted.generation) {
            std::cmp::Ordering::Greater => true,
            std::cmp::Ordering::Less => false,
            std::cmp::Ordering::Equal => {
                is_owner
                    && own.persisted.sync == Sync::Outdated
                    && peer.persisted.sync != Sync::Outdated
            }
        };
        let may_boot_alone = !state.is_supervised(other(node))
            && peer.persisted.owner == other(node)
            && peer.persisted.sync == Sync::Solo
            && era_of(peer.persisted.generation) >= era_of(own.persisted.generation);
        !self.reports_primary(state, other(node)) && !is_newer && !may_boot_alone
    }

    /// With `boot_elsewhere`, the loss of the peer's in-memory state is accepted.
    fn may_boot_elsewhere(&self, state: &State, node: Node) -> bool {
        let peer = other(node);
        let is_demoted = state.are_members()
            && (self.read(state, node))
                .is_some_and(|cib| cib.operations[peer] == Operation::Unpromoted);
        let is_running = state.are_members() && self.reports_primary(state, peer);
        let is_gone = (is_demoted || self.proof_of_stop(state, node).is_some()) && !is_running;
        is_gone || !self.has_guard(Guard::GoneBeforeBootElsewhere)
    }

    /// Whether the local replica or parked guest is the newest copy known to this node.
    fn may_resume(&self, state: &State, node: Node) -> bool {
        let host = &state.hosts[node];
        let (Some(cib), Some(generation)) = (self.read(state, node), host.engine.complete()) else {
            return false;
        };
        let is_outdated = host.persisted.outdated_through >= generation
            && self.has_guard(Guard::OutdatedIsNotPromoted);
        let is_claimed = cib.constraint.is_some_and(|constraint| {
            constraint.owner != node && constraint.generation > generation
        }) && self.has_guard(Guard::PeerConstraintBarsPromotion);
        !is_outdated && !is_claimed
    }

    /// The guard of a promotion, hot or cold.
    pub fn may_be_promoted(&self, state: &State, node: Node) -> bool {
        if state.hosts[node].engine == Engine::Empty {
            return self.may_start_cold(state, node);
        }
        let peer = other(node);
        // A peer that has left the cluster may have started operations since its last recorded one.
        let is_demoted = state.are_members()
            && self
                .read(state, node)
                .is_some_and(|cib| cib.operations[peer] == Operation::Unpromoted);
        let is_proven = is_demoted
            || Self::is_guest_dead(state, node)
            || self.proof_of_stop(state, node).is_some()
            || !self.has_guard(Guard::PromotionNeedsProof);
        let is_running = state.are_members()
            && self.reports_primary(state, peer)
            && self.has_guard(Guard::PrimaryIsBelieved);
        // A switchover target may resume the guest at any moment.
        let may_run = state.are_members()
            && matches!(
                state.hosts[peer].engine,
                Engine::Offered { .. } | Engine::HandedOver { .. }
            )
            && self.has_guard(Guard::TargetHasPriority);
        is_proven && !is_running && !may_run && self.may_resume(state, node)
    }

    /// Whether the replica could ever be promoted. Ignores constraints, which can be removed or be absent from another CIB
    /// copy.
    pub fn could_be_promoted(&self, state: &State, node: Node) -> bool {
        let host = &state.hosts[node];
        host.engine.complete().is_some_and(|generation| {
            let is_outdated = host.persisted.outdated_through >= generation;
            !(is_outdated && self.has_guard(Guard::OutdatedIsNotPromoted))
        })
    }

    pub fn is_idle(state: &State, node: Node) -> bool {
        state.hosts[node].powered && state.hosts[node].step == Step::Idle
    }
}
