//! The promotion of a replica, the merge under a running guest, and the old primary's reactions.

use super::guard::Guard;
use super::state::{ERA_GENERATIONS, File, Guest, Node, Presence, Promotion, State, Ticket};
use super::{Cluster, require};

impl State {
    /// `mayHaveCopy` for all peers. Only a node with a guest can be lost.
    fn is_only_copy(&self, node: Node) -> bool {
        let mut hosts = self.hosts.iter().enumerate();
        hosts.all(|(other, host)| other == node || host.guest == Guest::None)
    }

    pub fn is_frozen_without_replica(&self, node: Node) -> bool {
        self.hosts[node].guest == Guest::Primary && self.is_only_copy(node)
    }

    /// A later era shows that the operator has already chosen another node.
    fn is_outranked(&self, generation: u8) -> bool {
        generation / ERA_GENERATIONS < self.eras
    }

    pub fn merge_file(&mut self, node: Node) -> Option<()> {
        let file = self.hosts[node].file.take()?;
        self.has_merged_stale_file |=
            file.is_stale && (!file.is_vouched_for || self.shows_writes_after(file));
        self.pending.take_if(|holder| *holder == node);
        self.write_disk(node, None);
        Some(())
    }

    pub fn run_solo(&mut self, node: Node, generation: u8) {
        self.record(node, generation);
        self.claim(node, generation);
        (self.hosts[node].guest, self.ticket) = (Guest::Solo, Ticket::Open);
    }
}

impl Cluster {
    /// Takes the next step of a promotion. It creates a journal if the primary is not fenced yet.
    pub(super) fn promote(&self, state: &mut State, node: Node) -> Option<()> {
        let Guest::Replica(generation, promotion) = state.hosts[node].guest else {
            return None;
        };
        let next = match promotion {
            Promotion::Idle if !state.is_only_copy(node) => {
                state.find(|host| host.presence == Presence::Lost)?;
                if state.ticket == Ticket::Open {
                    state.ticket = Ticket::Granted(node);
                }
                state.hosts[node].file = Some(File {
                    origin: generation,
                    ..File::default()
                });
                Promotion::Created
            }
            Promotion::Idle | Promotion::Created => {
                let has_journal = promotion == Promotion::Created;
                state.record(node, state.hosts[node].generation + 1);
                state.ticket = Ticket::Used(node);
                if has_journal && self.has_guard(Guard::KeyIsRecorded) {
                    state.hosts[node].key = Some(generation);
                } else if self.has_guard(Guard::PromotionClearsKey) {
                    state.hosts[node].key = None;
                }
                Promotion::Recorded { has_journal }
            }
            Promotion::Recorded { has_journal: true } => {
                state.hosts[node].guest = Guest::Journaled;
                state.hosts[node].stayed_since = Some(generation);
                state.pending = (!state.is_outranked(generation)).then_some(node);
                return Some(());
            }
            Promotion::Recorded { has_journal: false } => {
                state.hosts[node].guest = Guest::Solo;
                return Some(());
            }
        };
        state.hosts[node].guest = Guest::Replica(generation, next);
        Some(())
    }

    pub(super) fn merge(&self, state: &mut State, node: Node) -> Option<()> {
        require(state.hosts[node].guest == Guest::Journaled)?;
        require(state.is_only_copy(node) || !self.has_guard(Guard::MergeNeedsProof))?;
        state.hosts[node].guest = Guest::Solo;
        state.merge_file(node)
    }

    /// The initial sync from an unprotected guest to `node`.
    pub(super) fn receive(&self, state: &mut State, node: Node) -> Option<()> {
        let source = state.find(|host| match host.guest {
            Guest::Journaled => !self.has_guard(Guard::ReplicaWaitsForMerge),
            guest => guest == Guest::Solo,
        })?;
        require(state.is_only_copy(source) && source != node)?;
        let primary = &mut state.hosts[source];
        (primary.guest, primary.ran_last) = (Guest::Primary, false);
        let generation = primary.generation;
        let host = &mut state.hosts[node];
        host.guest = Guest::Replica(generation, Promotion::Idle);
        (host.ran_last, host.is_forced) = (false, false);
        host.generation = host.generation.max(generation);
        host.file
            .take_if(|_| self.has_guard(Guard::ReceivingDeletes));
        state.ticket = Ticket::Open;
        state.set_constraint(None);
        Some(())
    }

    /// A frozen primary places its constraint. It then continues if it gets the grant, or has its peer's consent.
    pub(super) fn enter_solo(state: &mut State, node: Node) -> Option<()> {
        require(state.is_frozen_without_replica(node))?;
        let generation = state.hosts[node].generation + 1;
        match state.ticket {
            Ticket::Open => state.run_solo(node, generation),
            Ticket::Granted(peer) if state.hosts[peer].is_online() => {
                state.run_solo(node, generation);
            }
            Ticket::Granted(_) | Ticket::Used(_) => state.claim(node, generation),
        }
        Some(())
    }

    /// The old primary sees the survivor's generation, and ends its guest.
    pub(super) fn give_up(state: &mut State, node: Node) -> Option<()> {
        require(matches!(state.ticket, Ticket::Used(peer) if state.hosts[peer].is_online()))?;
        require(state.hosts[node].guest == Guest::Primary)?;
        state.hosts[node].end_guest();
        Some(())
    }

    /// Every guest that can write to the shared disk does so at once.
    pub(super) fn run_guests(state: &mut State) {
        if let Some(node) = state.find(|host| host.guest == Guest::Solo) {
            state.write_disk(node, None);
        }
        let primary = state.find(|host| host.guest == Guest::Primary && host.is_online());
        let replica = state.find(|host| matches!(host.guest, Guest::Replica(_, Promotion::Idle)));
        if let (Some(node), Some(_)) = (primary, replica)
            && !matches!(state.ticket, Ticket::Used(_))
        {
            state.ticket = Ticket::Open;
            state.write_disk(node, replica);
        }
    }
}
