//! Sends the guest's source addresses to the secondary, whose promotion announces them.
//!
//! The secondary also learns addresses from each checkpoint. This list adds those that were idle since its initial sync, and
//! removes those that have left the guest.

use std::time::Instant;

use super::Peer;
use crate::limits::GUEST_ADDRESSES_INTERVAL;
use crate::role::primary::{Engine, Ports};
use crate::wire::{ControlKind, addresses};

/// The last list on the current link.
pub(super) struct SentAddresses {
    payload: Vec<u8>,
    next_check: Instant,
}

impl<P: Ports> Peer<P> {
    /// Sends the list if the link is new or the list has changed.
    pub fn send_addresses(&mut self, engine: &Engine<P>, generation: u64) {
        let (now, sent) = (engine.now(), self.addresses_sent.as_ref());
        if self.link().is_none() || sent.is_some_and(|sent| now < sent.next_check) {
            return;
        }
        let payload = addresses::encode(&engine.egress.addresses());
        if sent.is_none_or(|sent| sent.payload != payload) {
            self.queue(ControlKind::Addresses, generation, 0, &payload);
        }
        let next_check = now + GUEST_ADDRESSES_INTERVAL;
        self.addresses_sent = Some(SentAddresses {
            payload,
            next_check,
        });
    }
}
