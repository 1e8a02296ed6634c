//! Faults and the operator's commands. A search limits their number.

use super::state::{Guest, Host, Node, Presence, Promotion, State};
use super::{Cluster, require};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// A primary leaves the membership, and keeps its guest.
    Isolate,
    InterruptPromotion,
    CrashEngine,
    /// The node fails and is fenced.
    CrashNode,
    /// The node loses `state.json` and its journal. It then looks like a spare node.
    LoseState,
    /// As `LoseState`, but the node also loses its copy of the CIB.
    Reinstall,
    ForceBoot,
    Disarm,
    Restore,
}

pub const ALL_EVENTS: &[Event] = &[
    Event::Isolate,
    Event::InterruptPromotion,
    Event::CrashEngine,
    Event::CrashNode,
    Event::ForceBoot,
    Event::Disarm,
    Event::Restore,
    Event::LoseState,
    Event::Reinstall,
];

pub const WITHOUT_STATE_LOSS: &[Event] = ALL_EVENTS.split_at(ALL_EVENTS.len() - 2).0;
pub const FAULTS: &[Event] = ALL_EVENTS.split_at(4).0;

impl Cluster {
    pub(super) fn inject(&self, state: &mut State, node: Node, event: Event) -> Option<()> {
        let has_replica = state.replica().is_some();
        let host = &mut state.hosts[node];
        require(host.is_online())?;
        match (event, host.guest) {
            (Event::Isolate, Guest::Primary) if has_replica => host.presence = Presence::Lost,
            (Event::InterruptPromotion, Guest::Replica(generation, step))
                if step != Promotion::Idle =>
            {
                host.guest = Guest::Replica(generation, Promotion::Idle);
            }
            (Event::CrashEngine, guest) if guest != Guest::None => host.end_guest(),
            (Event::CrashNode, _) => {
                host.end_guest();
                host.presence = Presence::Fenced;
                // One node of three has no quorum after a reboot, so it needs a peer in any case.
                host.is_forced &= self.nodes == 2;
            }
            (Event::LoseState | Event::Reinstall, Guest::None) if host.generation > 0 => {
                host.has_latest_cib &= event == Event::LoseState;
                Self::lose_state(state, node)?;
            }
            (Event::ForceBoot, _) => self.force_boot(state, node)?,
            (Event::Disarm, _) => Self::disarm(state, node)?,
            (Event::Restore, _) => self.restore(state, node)?,
            _ => return None,
        }
        state.events += 1;
        Some(())
    }

    /// Two such losses could erase every trace of a generation.
    fn lose_state(state: &mut State, node: Node) -> Option<()> {
        require(!std::mem::replace(&mut state.has_node_forgotten, true))?;
        state.hosts[node] = Host {
            has_latest_cib: state.hosts[node].has_latest_cib,
            ..Host::SPARE
        };
        state.pending.take_if(|holder| *holder == node);
        state.files().for_each(|file| file.known_to[node] = false);
        Some(())
    }
}
