//! The handshake that binds both nodes to a ticket and releases them from it.
//!
//! ```text
//! primary:    offered ─► armed ─► retired ─► released
//! secondary:  bound ───► armed ─► retired ─► released
//! ```

use super::super::state::{Node, other};
use super::action::Consent;
use super::attributes::Published;
use super::guard::Guard;
use super::state::{Record, Role, Stage, State, Ticket};
use super::{Pair, require};

impl Record {
    fn new(ticket: u8, generation: u8, stage: Stage) -> Self {
        Self {
            ticket,
            generation,
            stage,
            is_same_connection: true,
            is_same_peer: true,
            is_trusted: true,
        }
    }

    fn is_given_up_by(self, peer: Published) -> bool {
        peer.ticket != self.ticket || matches!(peer.stage, Stage::Retired | Stage::Released)
    }
}

impl State {
    fn may_take_ticket(&self, node: Node) -> bool {
        let host = &self.hosts[node];
        self.has_witness
            && self.is_idle(node)
            && self.has_protection()
            && self.reaches_witness(node)
            && (host.record.is_none() || host.is_at(Stage::Released))
    }

    /// The record, unless the node is using its ticket. `expire_record` removes the record of a used one.
    fn unused_record(&self, node: Node) -> Option<Record> {
        self.hosts[node].record.filter(|_| self.is_idle(node))
    }

    fn set_stage(&mut self, node: Node, stage: Stage) -> Option<()> {
        let record = self.hosts[node].record.as_mut()?;
        record.stage = stage;
        if stage == Stage::Released {
            *record = Record::new(record.ticket, record.generation, stage);
        }
        Some(())
    }
}

impl Pair {
    pub(super) fn offer(state: &mut State, node: Node) -> Option<()> {
        require(state.may_take_ticket(node) && state.is_protected(node))?;
        let (ticket, _) = (0..)
            .zip(state.named_tickets())
            .find(|(_, is_named)| !is_named)
            .expect("a ticket is free: raise TICKETS");
        state.tickets[usize::from(ticket)] = Ticket::Open;
        let host = &mut state.hosts[node];
        host.record = Some(Record::new(ticket, host.generation, Stage::Offered));
        Some(())
    }

    pub(super) fn bind(&self, state: &mut State, node: Node) -> Option<()> {
        require(state.may_take_ticket(node) && state.is_protected(other(node)))?;
        let host = state.hosts[node];
        let offer = state.read_record(node, |peer| {
            peer.stage == Stage::Offered
                && peer.generation == host.generation
                && host.record.is_none_or(|last| last.ticket != peer.ticket)
                && (peer.names_reader || !self.has_guard(Guard::OfferNamesEngine))
        })?;

        self.check_node_state(state, node)?;
        state.hosts[node].record = Some(Record::new(offer.ticket, offer.generation, Stage::Bound));
        Some(())
    }

    fn check_node_state(&self, state: &mut State, node: Node) -> Option<()> {
        if self.has_guard(Guard::ArmingChecksNodeState) {
            let generation = state.hosts[node].generation;
            state.read_node_state(node, |peer| peer.has_copy && peer.generation == generation)?;
        }
        Some(())
    }

    pub(super) fn arm(&self, state: &mut State, node: Node) -> Option<()> {
        let record = state.unused_record(node)?;
        require(self.is_same_connection(state, node, record))?;
        let (awaited, guard) = match record.stage {
            Stage::Offered => (Stage::Bound, Guard::SecondaryBindsFirst),
            Stage::Bound => (Stage::Armed, Guard::PrimaryArmsFirst),
            _ => return None,
        };
        if self.has_guard(guard) {
            require(awaited == Stage::Armed || state.is_heard(other(node), record.ticket))?;
            state.read_record(node, |peer| {
                (peer.ticket, peer.stage) == (record.ticket, awaited)
            })?;
        }
        self.check_node_state(state, node)?;
        state.set_stage(node, Stage::Armed)
    }

    /// A written generation would let this node cold-start although its peer has continued.
    fn may_consent(&self, state: &State, node: Node, record: Record) -> bool {
        state.hosts[node].durable.generation <= record.generation
            || !self.has_guard(Guard::WrittenGenerationBarsConsent)
    }

    pub(super) fn retire(&self, state: &mut State, node: Node) -> Option<()> {
        let record = state.unused_record(node)?;
        require(self.may_consent(state, node, record))?;
        let is_bound = match record.stage {
            Stage::Offered => !self.has_guard(Guard::OfferIsWithdrawn),
            Stage::Bound | Stage::Armed => self.has_guard(Guard::ReleaseNeedsConsent),
            Stage::Retired | Stage::Released => return None,
        };
        if !self.is_ticket_useless(state, node, record) {
            state.read_record(node, |peer| {
                peer.ticket == record.ticket && record.is_given_up_by(peer)
            })?;
        }
        let next = if is_bound {
            Stage::Retired
        } else {
            Stage::Released
        };
        state.set_stage(node, next)
    }

    fn is_ticket_useless(&self, state: &State, node: Node, record: Record) -> bool {
        let is_peer_unheard =
            record.stage != Stage::Offered && !state.is_heard(other(node), record.ticket);
        let has_failed = match state.ticket_of(node) {
            None | Some(Ticket::Unknown) => true,
            Some(ticket @ Ticket::Granted(_)) => {
                (state.is_link_alive() || ticket != Ticket::granted_to(node))
                    && self.has_guard(Guard::GrantedTicketIsRetired)
            }
            Some(Ticket::Open) => state.is_link_alive() && is_peer_unheard,
        };
        has_failed || !state.has_witness || !self.is_same_connection(state, node, record)
    }

    pub(super) fn is_same_connection(&self, state: &State, node: Node, record: Record) -> bool {
        let guard = if state.hosts[node].role == Role::Primary {
            Guard::PrimaryChecksConnection
        } else {
            Guard::SecondaryChecksConnection
        };
        record.is_same_connection || !self.has_guard(guard)
    }

    pub(super) fn release(&self, state: &mut State, node: Node, consent: Consent) -> Option<()> {
        let record = state.hosts[node].binding().and(state.unused_record(node))?;
        match consent {
            Consent::Record => {
                require(self.may_consent(state, node, record))?;
                state.read_record(node, |peer| {
                    record.is_given_up_by(peer)
                        && (peer.generation == record.generation
                            || !self.has_guard(Guard::ConsentNamesGeneration))
                })?;
            }
            Consent::NodeState => {
                require(self.has_guard(Guard::NodeStateReleases))?;
                state.read_node_state(node, |peer| {
                    !peer.has_copy
                        && (peer.generation == record.generation
                            || !self.has_guard(Guard::ConsentNamesGeneration))
                })?;
            }
            Consent::NewEngine => require(
                self.has_guard(Guard::NewEngineReleases)
                    && state.is_protected(node)
                    && !record.is_same_peer,
            )?,
        }
        state.set_stage(node, Stage::Released)
    }

    /// Ends a record whose copy is gone or has entered a later generation.
    pub(super) fn expire_record(&self, state: &mut State, node: Node) -> Option<()> {
        let host = state.hosts[node];
        let record = host.record?;
        if host.role.has_copy() {
            if host.generation != record.generation {
                state.hosts[node].record = None;
            }
        } else if host.durable.generation == record.generation
            || !self.has_guard(Guard::UsedTicketIsKept)
        {
            // The supervisor can miss a resync that rebuilds the replica in the same engine.
            require(!state.is_connected)?;
            state.set_stage(node, Stage::Released)?;
        } else {
            state.hosts[node].record = None;
        }
        Some(())
    }
}
