//! The recovery of a journal, the cold boot, and the operator's commands that override their checks.

use super::guard::Guard;
use super::state::{Guest, Host, Node, State, Ticket};
use super::{Cluster, require};

impl Cluster {
    /// The generation R of the host's journal, if the journal counts.
    fn journal_of(&self, host: &Host) -> Option<u8> {
        let assumed = (!self.has_guard(Guard::KeyIsRequired)).then_some(host.file?.origin);
        host.key.or(assumed)
    }

    fn peers<'a>(
        &self,
        state: &'a State,
        node: Node,
    ) -> impl Iterator<Item = &'a Host> + Clone + use<'a> {
        let hosts = state.hosts[..self.nodes].iter().enumerate();
        hosts.filter_map(move |(other, host)| (other != node).then_some(host))
    }

    fn may_boot(&self, state: &State, node: Node) -> bool {
        let host = &state.hosts[node];
        let absent = self
            .peers(state, node)
            .filter(|peer| !peer.is_online())
            .count();
        let is_newest = state
            .online()
            .all(|peer| peer.generation <= host.generation);
        let is_banned =
            (state.visible_constraint()).is_some_and(|one| !state.hosts[one.owner].is_online());
        let is_proven = absent == 0 || (absent == 1 && host.ran_last);
        let is_cleared = is_newest && !is_banned && (is_proven || host.is_forced);
        state.is_at_rest()
            && (is_cleared || (is_newest && !self.has_guard(Guard::NoBootElsewhere)))
            && (self.journal_of(host).is_none() || !self.has_guard(Guard::ColdBootMerges))
    }

    /// `decideRecovery`. It needs neither an instance nor the right to boot.
    pub(super) fn recover(&self, state: &mut State, node: Node) -> Option<()> {
        let host = state.hosts[node];
        let origin = self
            .journal_of(&host)
            .filter(|_| host.guest == Guest::None)?;
        if self.has_guard(Guard::RecoveryChecksPeers) {
            self.delete_if_a_peer_is_later(state, node);
        }
        let has_state =
            (self.peers(state, node)).any(|peer| peer.is_online() && peer.generation >= origin);
        let is_current = (self.peers(state, node).all(Host::is_online)
            || !self.has_guard(Guard::EveryPeerIsAsked))
            && (has_state || !self.has_guard(Guard::OldPrimaryHasState));
        let is_claimed = self.has_guard(Guard::RecoveryChecksConstraint)
            && (state.visible_constraint())
                .is_some_and(|one| one.owner != node && one.generation > origin + 1);
        let has_stayed =
            host.stayed_since == Some(origin) && !self.peers(state, node).all(Host::is_online);
        if state.is_at_rest() && !is_claimed && (is_current || has_stayed || host.is_forced) {
            state.merge_file(node);
        }
        Some(())
    }

    fn delete_if_a_peer_is_later(&self, state: &mut State, node: Node) {
        if let Some(origin) = self.journal_of(&state.hosts[node])
            && (self.peers(state, node)).any(|peer| peer.is_online() && peer.generation > origin)
        {
            state.hosts[node].file = None;
        }
    }

    fn delete_if_the_constraint_is_later(&self, state: &mut State, node: Node) {
        let unused = u8::from(self.has_guard(Guard::UnusedConstraintIsIgnored));
        if let Some(origin) = self.journal_of(&state.hosts[node])
            && (state.visible_constraint())
                .is_some_and(|one| one.owner != node && one.generation > origin + unused)
        {
            state.hosts[node].file = None;
        }
    }

    /// Takes the next step of a cold boot: the constraint, or the new generation with the guest.
    pub(super) fn boot(&self, state: &mut State, node: Node) -> Option<()> {
        require(self.may_boot(state, node))?;
        let generation = state.hosts[node].generation + 1;
        if state
            .visible_constraint()
            .is_none_or(|one| one.owner != node)
        {
            state.claim(node, generation);
        } else {
            state.run_solo(node, generation);
        }
        Some(())
    }

    /// `decideUnusedConstraint`.
    pub(super) fn remove_unused_constraint(state: &mut State, node: Node) -> Option<()> {
        let constraint = state.visible_constraint().filter(|one| one.owner == node)?;
        let host = &state.hosts[node];
        require(host.guest == Guest::None && host.generation < constraint.generation)?;
        state.set_constraint(None);
        Some(())
    }

    pub(super) fn force_boot(&self, state: &mut State, node: Node) -> Option<()> {
        let own = state.hosts[node].generation;
        let is_outranked =
            (state.online()).any(|peer| peer.generation > own && self.journal_of(peer).is_some());
        require(
            state.is_at_rest() && (!is_outranked || !self.has_guard(Guard::ForceYieldsToJournal)),
        )?;
        Self::vouch(state, node);
        if self.has_guard(Guard::ForceChecksPeers) {
            self.delete_if_a_peer_is_later(state, node);
        }
        if self.has_guard(Guard::ForceChecksConstraint) {
            self.delete_if_the_constraint_is_later(state, node);
        }
        let generation = state.start_era();
        state.record(node, generation);
        state.claim(node, generation);
        state.hosts[node].is_forced = true;
        Some(())
    }

    /// The operator gives up the journal of an absent node, and answers for writes that nothing in reach shows.
    fn vouch(state: &mut State, node: Node) {
        state.pending = (state.pending).filter(|holder| state.hosts[*holder].is_online());
        if let Some(mut file) = state.hosts[node].file {
            file.is_vouched_for |= file.is_stale && !state.shows_writes_after(file);
            state.hosts[node].file = Some(file);
        }
    }

    pub(super) fn disarm(state: &mut State, node: Node) -> Option<()> {
        let (Ticket::Granted(peer) | Ticket::Used(peer)) = state.ticket else {
            return None;
        };
        require(state.hosts[node].guest == Guest::Primary && !state.hosts[peer].is_online())?;
        let generation = state.hosts[node].generation + 1;
        state.run_solo(node, generation);
        state.pending = None;
        Some(())
    }

    pub(super) fn restore(&self, state: &mut State, node: Node) -> Option<()> {
        require(state.is_at_rest())?;
        let generation = if self.peers(state, node).all(Host::is_online) {
            let claimed = state.constraint.map(|one| one.generation);
            state
                .online()
                .map(|host| host.generation)
                .chain(claimed)
                .max()?
                + 1
        } else {
            state.start_era()
        };
        state.hosts[node]
            .file
            .take_if(|_| self.has_guard(Guard::RestoreDeletes));
        state.record(node, generation);
        state.claim(node, generation);
        state.write_disk(node, None);
        state.pending = None;
        Some(())
    }
}
