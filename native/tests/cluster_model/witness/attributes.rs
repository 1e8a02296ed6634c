//! The private node attributes. The peer may read each of them late, and independently of the other.

use super::super::state::{NODES, Node, other};
use super::Pair;
use super::guard::Guard;
use super::state::{Stage, State};

/// A reader is at most this many values behind, including the current one.
const LAG_MAX: usize = 3;

/// The values of an attribute that the peer can still read, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct History<T>([Option<T>; LAG_MAX]);

impl<T: Copy + PartialEq> History<T> {
    pub const EMPTY: Self = Self([None; LAG_MAX]);

    pub fn values(&self) -> impl Iterator<Item = T> {
        self.0.into_iter().flatten()
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().flatten()
    }

    /// Returns the oldest wanted value, which leaves the most values for later reads.
    pub fn read(&mut self, is_wanted: impl Fn(T) -> bool) -> Option<T> {
        let index = self.values().position(is_wanted)?;
        self.skip(index);
        self.0[0]
    }

    fn skip(&mut self, count: usize) {
        self.0[..count].fill(None);
        self.0.rotate_left(count);
    }

    fn skip_to_latest(&mut self) {
        self.skip(self.values().count().saturating_sub(1));
    }

    /// Returns whether the value has changed.
    fn write(&mut self, value: T) -> bool {
        if self.values().last() == Some(value) {
            return false;
        }
        self.skip(usize::from(self.values().count() == LAG_MAX));
        self.0[self.values().count()] = Some(value);
        true
    }
}

/// The node state attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeState {
    /// The generation in `state.json`.
    pub generation: u8,
    pub has_copy: bool,
    pub runs_guest: bool,
}

/// The part of a record that the peer can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Published {
    pub ticket: u8,
    pub generation: u8,
    pub stage: Stage,
    /// This is an offer, and it names the reader's engine instance.
    pub names_reader: bool,
}

impl Pair {
    /// Attributes vanish when Corosync reports the loss. Until then, the last values stay visible.
    pub(super) fn publish(&self, state: &mut State) {
        for node in NODES {
            let is_delivered = state.links.cluster && state.is_running(node);
            let host = &mut state.hosts[node];
            if !state.are_members {
                (host.node_states, host.records) = (History::EMPTY, History::EMPTY);
            } else if is_delivered {
                host.node_states.write(NodeState {
                    generation: host.durable.generation,
                    has_copy: host.role.has_copy(),
                    runs_guest: host.role.runs_guest(),
                });
                let published = host.record.map(|record| Published {
                    ticket: record.ticket,
                    generation: record.generation,
                    stage: record.stage,
                    names_reader: record.stage == Stage::Offered && record.is_same_peer,
                });
                let is_changed = host.records.write(published);
                if is_changed
                    && (host.is_at(Stage::Offered) || host.is_at(Stage::Bound))
                    && self.has_guard(Guard::NodeStateIsPublishedFirst)
                {
                    host.node_states.skip_to_latest();
                }
            }
        }
    }

    pub(super) fn read_latest(state: &mut State, node: Node) -> Option<()> {
        super::require(state.is_idle(node))?;
        let peer = &mut state.hosts[other(node)];
        peer.node_states.skip_to_latest();
        peer.records.skip_to_latest();
        Some(())
    }
}

impl State {
    pub fn read_record(
        &mut self,
        reader: Node,
        is_wanted: impl Fn(Published) -> bool,
    ) -> Option<Published> {
        (self.hosts[other(reader)].records).read(|value| value.is_some_and(&is_wanted))?
    }

    pub fn read_node_state(
        &mut self,
        reader: Node,
        is_wanted: impl Fn(NodeState) -> bool,
    ) -> Option<NodeState> {
        self.hosts[other(reader)].node_states.read(is_wanted)
    }
}
