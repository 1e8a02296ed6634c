//! The source addresses that a guest uses on one interface, such as those of containers behind a bridge in the guest.

use std::collections::BTreeMap;
use std::time::Instant;

use crate::limits::{GUEST_ADDRESS_AGE, GUEST_ADDRESS_ECHO, GUEST_ADDRESSES_MAX};

/// What a switch learns from a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceAddress {
    /// The sender's MAC address.
    pub mac: [u8; 6],
    /// The VLAN in the frame's tag.
    pub vlan: Option<u16>,
}

/// Each address with the time of its last use.
#[derive(Debug, Default)]
pub(super) struct AddressTable(BTreeMap<SourceAddress, Instant>);

impl AddressTable {
    /// Records a frame from the guest. A full table drops the address that has been idle for the longest time.
    pub fn learn(&mut self, address: SourceAddress, now: Instant) {
        self.0.insert(address, now);
        if self.0.len() > GUEST_ADDRESSES_MAX
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|(_, used)| **used)
        {
            self.0.remove(&oldest);
        }
    }

    /// Records a frame from the network. Its sender has left the guest, unless the frame may be a copy of the guest's own.
    pub fn note_inbound(&mut self, address: SourceAddress, now: Instant) {
        if (self.0.get(&address)).is_some_and(|&used| now >= used + GUEST_ADDRESS_ECHO) {
            self.0.remove(&address);
        }
    }

    pub fn contains(&self, address: SourceAddress) -> bool {
        self.0.contains_key(&address)
    }

    /// Treats all addresses as used at `now`.
    pub fn refresh(&mut self, now: Instant) {
        self.0.values_mut().for_each(|used| *used = now);
    }

    /// Drops the addresses that the switches have forgotten, and returns the others.
    pub fn current(&mut self, now: Instant) -> Vec<SourceAddress> {
        self.0.retain(|_, used| now < *used + GUEST_ADDRESS_AGE);
        self.0.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn address(number: usize) -> SourceAddress {
        let [low, high, ..] = number.to_le_bytes();
        let mac = [2, 0, 0, 0, high, low];
        SourceAddress { mac, vlan: None }
    }

    #[test]
    fn a_full_table_drops_the_least_recently_used_address() {
        let (mut table, mut now) = (AddressTable::default(), Instant::now());
        for number in (0..GUEST_ADDRESSES_MAX).chain([0, GUEST_ADDRESSES_MAX]) {
            now += Duration::from_millis(1);
            table.learn(address(number), now);
        }
        assert_eq!(table.current(now).len(), GUEST_ADDRESSES_MAX);
        assert!(!table.contains(address(1)));
    }

    #[test]
    fn an_address_expires_after_its_last_use_or_announcement() {
        let (mut table, start) = (AddressTable::default(), Instant::now());
        table.learn(address(1), start);
        table.refresh(start + GUEST_ADDRESS_AGE / 2);
        assert_eq!(table.current(start + GUEST_ADDRESS_AGE), [address(1)]);
        assert_eq!(table.current(start + GUEST_ADDRESS_AGE * 2), []);
    }

    #[test]
    fn an_echo_or_a_frame_on_another_vlan_does_not_remove_an_address() {
        let (mut table, start) = (AddressTable::default(), Instant::now());
        let (own, later) = (address(1), start + GUEST_ADDRESS_ECHO);
        table.learn(own, start);
        table.note_inbound(own, start);
        table.note_inbound(
            SourceAddress {
                vlan: Some(5),
                ..own
            },
            later,
        );
        assert!(table.contains(own));
        table.note_inbound(own, later);
        assert!(!table.contains(own));
    }
}
