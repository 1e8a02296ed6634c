//! The payload of `Addresses`. It replaces the list that the secondary has.
//!
//! ```text
//! (interface u8, MAC address [u8; 6], VLAN u16)*    VLAN 0 stands for untagged frames
//! ```

use crate::network::SourceAddress;

const ENTRY_BYTES: usize = 9;

/// Encodes addresses with the numbers of their interfaces.
pub fn encode(addresses: &[(u8, SourceAddress)]) -> Vec<u8> {
    let mut payload = Vec::with_capacity(addresses.len() * ENTRY_BYTES);
    for (interface, SourceAddress { mac, vlan }) in addresses {
        payload.push(*interface);
        payload.extend(mac);
        payload.extend(vlan.unwrap_or(0).to_le_bytes());
    }
    payload
}

/// Returns `None` if an entry is truncated or its VLAN does not fit in a tag.
pub fn decode(payload: &[u8]) -> Option<Vec<(u8, SourceAddress)>> {
    let entries = payload.chunks(ENTRY_BYTES).map(|entry| {
        let [interface, mac @ .., low, high] = <[u8; ENTRY_BYTES]>::try_from(entry).ok()?;
        let number = u16::from_le_bytes([low, high]);
        let vlan = (number != 0).then_some(number);
        (number <= 0xfff).then_some((interface, SourceAddress { mac, vlan }))
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_fixed_and_invalid_entries_are_refused() {
        let mac = [2, 3, 4, 5, 6, 7];
        let list = [(0, None), (1, Some(258))].map(|(at, vlan)| (at, SourceAddress { mac, vlan }));
        let payload = [0, 2, 3, 4, 5, 6, 7, 0, 0, 1, 2, 3, 4, 5, 6, 7, 2, 1];
        assert_eq!(encode(&list), payload);
        assert_eq!(decode(&payload), Some(list.to_vec()));
        assert_eq!(decode(&payload[..17]), None);
        assert_eq!(decode(&[0xff; ENTRY_BYTES]), None);
    }
}
