//! The base of a resync: the RAM of an outdated replica, which its engine keeps.
//!
//! Dirty tracking continues in solo mode. The pending and dirty pages therefore still cover every difference from that RAM
//! (I5), and an initial sync to that engine needs to send only those. Any other initial sync sends all pages.

use std::time::Instant;

use uuid::Uuid;

use super::Peer;
use crate::limits::BASE_HOLDER_WAIT;
use crate::role::primary::{Engine, Ports};
use crate::support::fault::{Fault, is_injected};
use crate::wire::{ReplicaHeld, Welcome};

/// What the primary knows about a replica on another node.
#[derive(Debug, Clone, Copy)]
pub(super) struct KnownReplica {
    /// The engine that holds it.
    pub(super) holder: Uuid,
    pub(super) generation: u64,
    pub(super) acked_epoch: u64,
}

impl KnownReplica {
    /// Whether `held` is this replica. `holder` reports it to the engine `primary`.
    pub(super) fn is(&self, held: &ReplicaHeld, holder: Uuid, primary: Uuid) -> bool {
        // The secondary is up to two epochs ahead if their acks were lost.
        let epochs = self.acked_epoch..=self.acked_epoch + 2;
        (self.holder, self.generation, primary) == (holder, held.generation, held.primary_engine_id)
            && epochs.contains(&held.epoch)
    }
}

/// The replica that the primary gave up when it entered solo mode.
#[derive(Debug, Clone, Copy)]
pub(super) struct Base {
    replica: KnownReplica,
    /// Until this time, a failed connection attempt does not select a spare node.
    awaited_until: Instant,
}

impl Base {
    pub(super) fn is_awaited(&self, now: Instant) -> bool {
        now < self.awaited_until && !is_injected(Fault::DialSpareAtOnce)
    }
}

impl<P: Ports> Peer<P> {
    /// Gives up the replica of `generation`, and remembers it as a base. The link must be closed.
    pub fn keep_base(&mut self, generation: u64, acked_epoch: u64, now: Instant) {
        self.base = self.replica_holder.take().map(|holder| Base {
            replica: KnownReplica {
                holder,
                generation,
                acked_epoch,
            },
            awaited_until: now + BASE_HOLDER_WAIT,
        });
    }

    /// Whether the secondary offers the remembered base. Forgets the base, because the initial sync that follows changes the
    /// pending pages.
    pub fn take_base(&mut self, engine: &Engine<P>, welcome: &Welcome) -> bool {
        let Some(base) = self.base.take() else {
            return false;
        };
        if is_injected(Fault::ReuseBase) {
            self.base = Some(base);
        }
        let is_known = |held| base.replica.is(held, welcome.engine_id, engine.id);
        welcome.base.as_ref().is_some_and(is_known)
            || is_injected(Fault::AssumeBase) && base.replica.holder == welcome.engine_id
            || is_injected(Fault::AnyBase) && welcome.base.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_known_by_both_engines_its_generation_and_a_possible_epoch() {
        let [primary, holder, other] = [1, 2, 3].map(Uuid::from_u128);
        let known = KnownReplica {
            holder,
            generation: 4,
            acked_epoch: 10,
        };
        for (generation, epoch, sender, reporter, expected) in [
            (4, 10, primary, holder, true),
            (4, 12, primary, holder, true),
            (4, 9, primary, holder, false),
            (4, 13, primary, holder, false),
            (3, 10, primary, holder, false),
            (4, 10, other, holder, false),
            (4, 10, primary, other, false),
        ] {
            let held = ReplicaHeld {
                generation,
                epoch,
                primary_engine_id: sender,
            };
            assert_eq!(known.is(&held, reporter, primary), expected, "{held:?}");
        }
    }
}
