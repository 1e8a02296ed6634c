//! The secondary's supervisor: answering outdate requests, and handling constraints under which no output was released.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::state::{Engine, Node, Operation, OutdateAttribute, State, Sync, other};

impl Cluster {
    pub fn secondary_actions(&self, state: &State, node: Node, actions: &mut Vec<Action>) {
        let host = &state.hosts[node];
        if !state.is_supervised(node) || !Self::is_idle(state, node) || host.engine.is_primary() {
            return;
        }
        if host.outdate_request.is_some() {
            // The guest for which this node made the request no longer runs here.
            actions.push(Action::WithdrawRequest { node });
            return;
        }
        // Only a node that may have the last copy checks that the requester is alive.
        let is_heard = state.hosts[other(node)].powered
            || host.engine.complete().is_none()
            || !self.has_guard(Guard::RequesterIsAlive);
        if let Some(outdate_request) = Self::peer_request(state, node).filter(|_| is_heard) {
            self.answers(state, node, outdate_request.generation, actions);
        }
        if self.is_superseded(state, node) {
            actions.push(Action::RemoveConstraint { node });
        }
        let constraint = self.read(state, node).and_then(|cib| cib.constraint);
        if constraint.is_some_and(|constraint| constraint.is_restoring)
            && self.has_guard(Guard::RestoreKeepsConstraint)
        {
            return;
        }
        if self.has_guard(Guard::UnstartedIsRemoved) && self.is_unstarted(state, node) {
            actions.push(Action::RemoveConstraint { node });
        }
        if self.is_orphaned(state, node) {
            actions.push(Action::RemoveConstraint { node });
        }
        if self.may_take_over(state, node) {
            actions.push(Action::TakeOverConstraint { node });
        }
    }

    fn answers(&self, state: &State, node: Node, generation: u8, actions: &mut Vec<Action>) {
        let host = &state.hosts[node];
        let is_stale = host.engine.complete().is_some_and(|own| own > generation);
        if is_stale && self.has_guard(Guard::StaleRequestIsIgnored) {
            return;
        }
        let is_in_use = state.connected && host.engine.complete().is_some();
        let is_given = matches!(
            host.engine,
            Engine::HandedOver { .. } | Engine::Parked { .. }
        );
        let is_kept = [
            (is_in_use, Guard::OnlyWithoutLink),
            (is_given, Guard::TargetKeepsGuest),
        ];
        let may_begin = !is_kept
            .into_iter()
            .any(|(is_so, guard)| is_so && self.has_guard(guard));
        let is_dropped = host.engine == Engine::None || host.engine_outdated >= generation;
        let is_durable = host.persisted.outdated_through >= generation;
        let may_drop = if self.has_guard(Guard::DropBeforePersist) {
            may_begin
        } else {
            is_durable
        };
        if !is_dropped && may_drop {
            actions.push(Action::Outdate { node });
        }
        let may_write = is_dropped
            || !self.has_guard(Guard::DropBeforePersist)
            || !self.has_guard(Guard::DropBeforeAck);
        if !is_durable && may_begin && may_write {
            actions.push(Action::WriteOutdated { node });
        }
        let may_acknowledge = (is_durable || !self.has_guard(Guard::PersistBeforeAck))
            && (is_dropped || !self.has_guard(Guard::DropBeforeAck));
        if may_acknowledge
            && host.outdate_ack.is_none_or(|outdate_ack| {
                outdate_ack.generation != generation || !outdate_ack.nonce_is_current
            })
        {
            actions.push(Action::AcknowledgeOutdate { node });
        }
    }

    /// The peer's outdate request, if visible. A dead node's attributes stay visible until the cluster detects the loss.
    pub fn peer_request(state: &State, node: Node) -> Option<OutdateAttribute> {
        let requester = &state.hosts[other(node)];
        let is_seen = state.are_members() || (!requester.powered && state.is_in_cluster(node));
        requester.outdate_request.filter(|_| is_seen)
    }

    pub fn write_outdated(state: &mut State, node: Node) -> Option<()> {
        let outdate_request = Self::peer_request(state, node)?;
        let persisted = &mut state.hosts[node].persisted;
        persisted.outdated_through = outdate_request.generation;
        if persisted.generation <= outdate_request.generation {
            persisted.sync = Sync::Outdated;
        }
        Some(())
    }

    /// The engine drops any replica of the requested generation or an older one.
    pub fn outdate(state: &mut State, node: Node) -> Option<()> {
        let outdate_request = Self::peer_request(state, node)?;
        let host = &mut state.hosts[node];
        host.engine_outdated = outdate_request.generation;
        let generation = match host.engine {
            Engine::Receiving { generation } => Some(generation),
            engine => engine.complete(),
        };
        if generation.is_some_and(|generation| generation <= host.engine_outdated) {
            host.engine = Engine::Empty;
            state.lose_connection();
        }
        Some(())
    }

    pub fn may_take_over(&self, state: &State, node: Node) -> bool {
        let host = &state.hosts[node];
        let (Some(cib), Some(generation)) = (self.read(state, node), host.engine.complete()) else {
            return false;
        };
        let Some(constraint) = cib.constraint.filter(|constraint| constraint.owner != node) else {
            return false;
        };
        let is_next = constraint.generation == generation + 1
            || (constraint.generation > generation && !self.has_guard(Guard::TakeOverOfNextOnly));
        is_next
            && !state.connected
            && (host.persisted.outdated_through < generation
                || !self.has_guard(Guard::TakeOverIfNotOutdated))
            && (cib.fenced[other(node)] || !self.has_guard(Guard::TakeOverOfFencedOnly))
    }

    /// Whether the constraint's owner is online but lost its guest before it started that generation.
    fn is_unstarted(&self, state: &State, node: Node) -> bool {
        let Some((cib, constraint)) = self
            .read(state, node)
            .and_then(|cib| Some((cib, cib.constraint?)))
        else {
            return false;
        };
        let owner = &state.hosts[constraint.owner];
        // Only the owner knows whether it is about to cold-start. No node cold-starts while a replica exists.
        let is_known = constraint.owner == node || state.hosts[node].engine.complete().is_some();
        let is_down = match cib.operations[constraint.owner] {
            Operation::Stopped => true,
            Operation::Unpromoted => is_known || !self.has_guard(Guard::UnstartedRemovedByOwner),
            _ => false,
        };
        (constraint.owner == node || state.are_members())
            && is_down
            && !owner.engine.is_primary()
            && (owner.persisted.generation < constraint.generation
                || !self.has_guard(Guard::RemoveUnstartedOnly))
    }

    /// Whether `boot_elsewhere` is blocked by the constraint of a fenced or stopped peer whose guest is lost.
    fn is_orphaned(&self, state: &State, node: Node) -> bool {
        let has_copy = state.hosts[other(node)].has_copy();
        let constraint = self.read(state, node).and_then(|cib| cib.constraint);
        self.boots_elsewhere
            && state.hosts[node].engine == Engine::Empty
            && constraint.is_some_and(|constraint| constraint.owner != node)
            && self.proof_of_stop(state, node).is_some()
            && !(state.are_members() && has_copy)
    }

    pub fn acknowledge_outdate(state: &mut State, node: Node) {
        state.hosts[node].outdate_ack = Self::peer_request(state, node);
    }

    pub fn take_over_constraint(&self, state: &mut State, node: Node) -> Option<()> {
        let generation = self.read(state, node)?.constraint?.generation;
        self.place_constraint(state, node, generation)
    }
}
