//! Running the guest without the peer: a frozen primary enters solo, or a replica is promoted.

use super::super::state::{Node, other};
use super::guard::Guard;
use super::state::{Basis, Durable, Role, Stage, State, Step, Sync, Ticket};
use super::{Disk, Pair, require};

impl State {
    /// The proof that suffices without a witness.
    fn has_proof(&self, node: Node) -> bool {
        let (host, peer) = (&self.hosts[node], &self.hosts[other(node)]);
        if self.has_vote(node) {
            return peer.is_fenced;
        }
        let is_down = match host.role {
            Role::Primary => {
                peer.role == Role::Stopped
                    || (peer.role == Role::Empty
                        && peer.durable.outdated_through >= host.generation)
            }
            Role::Replica => !peer.role.has_copy(),
            _ => !peer.role.runs_guest(),
        };
        self.are_together() && is_down && peer.step == Step::Idle
    }

    /// Whether the witness would grant the node's claim with proof.
    pub fn may_get_grant(&self, node: Node) -> bool {
        (self.ticket_of(node))
            .is_some_and(|ticket| ticket == Ticket::Open || ticket == Ticket::granted_to(node))
    }

    fn claim(&mut self, node: Node) -> Option<()> {
        require(self.may_get_grant(node))?;
        self.tickets[usize::from(self.hosts[node].record?.ticket)] = Ticket::granted_to(node);
        Some(())
    }

    /// An unprotected guest releases output immediately, which makes the peer's copy stale.
    pub fn run_solo(&mut self, node: Node) {
        self.disconnect();
        self.has_outdate_notice = false;
        let host = &mut self.hosts[node];
        self.is_misdirected &= host.role.runs_guest();
        (host.role, host.generation) = (Role::Solo, host.durable.generation);
        self.hosts[other(node)].is_current = false;
    }
}

impl Pair {
    /// Collects the proof and the grant, as far as the node needs them.
    pub(super) fn clear(&self, state: &mut State, node: Node, basis: Basis) -> Option<()> {
        let host = state.hosts[node];
        let is_waiting = match host.role {
            Role::Primary => !state.is_link_alive(),
            Role::Replica | Role::Offered | Role::HandedOver => {
                let is_repeated =
                    host.durable.sync == Sync::Solo && self.has_guard(Guard::PromotionIsRepeated);
                host.generation > host.durable.outdated_through || is_repeated
            }
            Role::Stopped | Role::Empty | Role::Solo => false,
        };
        require(is_waiting && state.is_idle(node))?;
        let has_consent = host.role == Role::HandedOver
            || (host.role == Role::Primary && state.has_outdate_notice);
        match basis {
            Basis::Proof if has_consent => {}
            Basis::Proof => {
                require(state.has_proof(node))?;
                if host.binding().is_some() && self.has_guard(Guard::ProofIsNoGrant) {
                    state.claim(node)?;
                }
            }
            Basis::Grant => self.claim_early(state, node)?,
        }
        state.hosts[node].step = Step::Cleared(basis);
        Some(())
    }

    pub(super) fn has_early_right(&self, state: &State, node: Node) -> bool {
        state.hosts[node].record.is_some_and(|record| {
            record.stage == Stage::Armed && self.is_same_connection(state, node, record)
        })
    }

    fn claim_early(&self, state: &mut State, node: Node) -> Option<()> {
        let host = state.hosts[node];
        require(self.has_early_right(state, node))?;
        if host.role != Role::Primary {
            require(state.has_vote(node) && !state.hosts[other(node)].is_fenced)?;
            require(
                self.disk != Disk::Shared || !self.has_guard(Guard::SharedDiskWaitsForFencing),
            )?;
            require(!host.role.is_target() || !self.has_guard(Guard::SwitchoverWaitsForFencing))?;
        }
        if !self.has_guard(Guard::QuorumIsNoGrant) {
            return require(state.has_vote(node));
        }
        let is_repeated = state.ticket_of(node) == Some(Ticket::granted_to(node));
        let is_peer_heard = state.is_heard(other(node), host.record?.ticket);
        // The secondary reports over Corosync that the sync link is silent.
        let has_only_link_failed = host.role == Role::Primary
            && state.hosts[other(node)].role == Role::Replica
            && (!host.is_to_be_fenced || !self.has_guard(Guard::LinkLossNeedsNoFencing))
            && state.are_together();
        let is_due = is_repeated || !is_peer_heard || has_only_link_failed;
        require(is_due || !self.has_guard(Guard::WitnessWaitsForSilence))?;
        state.claim(node)
    }

    /// Records the next generation in `state.json`.
    pub(super) fn write(&self, state: &mut State, node: Node) -> Option<()> {
        let host = &mut state.hosts[node];
        let Step::Cleared(basis) = host.step else {
            return None;
        };
        if !host.role.has_copy() {
            // A resync has begun, so the engine would refuse.
            state.end_step(node);
            return Some(());
        }
        host.step = Step::Written(basis, host.durable);
        let durable = &mut host.durable;
        (durable.generation, durable.sync) = if host.role.is_target() {
            (host.generation + 1, Sync::Protected)
        } else {
            (durable.generation + 1, Sync::Solo)
        };
        if basis == Basis::Grant
            && host.role != Role::Primary
            && self.has_guard(Guard::OldPrimaryIsRefused)
        {
            durable.outdated_through = host.generation;
        }
        Some(())
    }

    /// Commands the engine. A primary refuses if its peer is responsive or has reconnected.
    pub(super) fn run(&self, state: &mut State, node: Node) -> Option<()> {
        let host = state.hosts[node];
        let Step::Written(basis, before) = host.step else {
            return None;
        };
        state.end_step(node);
        match host.role {
            Role::Primary if host.is_step_obsolete || state.is_link_alive() => {}
            Role::Primary => state.run_solo(node),
            Role::Replica => {
                state.run_solo(node);
                state.hosts[node].has_journal =
                    self.disk == Disk::Journaled && basis == Basis::Grant;
                state.is_misdirected = state.hosts[other(node)].role.runs_guest();
            }
            // The source keeps a replica, so the output waits for its acks.
            Role::Offered | Role::HandedOver => {
                let host = &mut state.hosts[node];
                (host.role, host.generation) = (Role::Primary, host.durable.generation);
            }
            // A resync has begun, so the engine refuses.
            Role::Empty => {
                state.hosts[node].durable = Durable {
                    sync: Sync::Outdated,
                    ..before
                };
            }
            Role::Stopped | Role::Solo => {}
        }
        Some(())
    }

    /// Only the announcement after the old primary's end has a lasting effect.
    pub(super) fn announce(&self, state: &mut State, node: Node) -> Option<()> {
        require(self.has_guard(Guard::AnnounceAfterFencing) && state.is_idle(node))?;
        require(state.releases(node) && !state.hosts[other(node)].role.runs_guest())?;
        state.is_misdirected = false;
        Some(())
    }

    /// The secondary answers the outdate request of a frozen primary.
    pub(super) fn acknowledge_outdate(state: &mut State, node: Node) -> Option<()> {
        let (host, peer) = (state.hosts[node], state.hosts[other(node)]);
        require(state.are_together() && state.is_idle(node) && !state.is_connected)?;
        require(peer.role == Role::Primary && !peer.is_to_be_fenced)?;
        require(matches!(host.role, Role::Empty | Role::Replica))?;
        require(host.generation <= peer.generation)?;
        state.outdate(node, peer.generation);
        Some(())
    }

    /// No fencing constraint follows a grant. The loser learns of it from the peer's node state attribute.
    pub(super) fn drop_stale_copy(&self, state: &mut State, node: Node) -> Option<()> {
        let host = state.hosts[node];
        require(state.is_idle(node) && host.role.has_copy() && host.binding().is_some())?;
        let is_careful = self.has_guard(Guard::TargetKeepsGuest);
        // A peer with a replica may only have prepared its generation.
        state.read_node_state(node, |peer| {
            peer.generation > host.generation && (peer.runs_guest || !peer.has_copy || !is_careful)
        })?;
        if host.role == Role::Primary {
            require(self.has_guard(Guard::StalePrimaryGivesUp) && !state.is_link_alive())?;

            state.end_engine(node);
        } else {
            require(self.has_guard(Guard::StaleReplicaIsDiscarded) && !state.is_connected)?;
            require(host.role == Role::Replica || !is_careful)?;
            state.outdate(node, host.generation);
        }
        Some(())
    }
}
