//! Stamps that identify the origin of packets and device states.

use crate::output_buffer::test_packets::PAYLOAD_AT;

/// A logical time within a timeline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Moment {
    pub(super) timeline: u64,
    pub(super) number: u64,
}

/// Size of an encoded stamp.
pub(super) const STAMP_BYTES: usize = 32;

/// The header of every simulated packet and device state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    pub(super) at: Moment,
    /// A hash chain over all earlier guest actions.
    pub(super) chain: u64,
    /// Number of the capture; 0 in a packet.
    pub(super) capture: u64,
}

impl Stamp {
    pub(super) fn encode(self, bytes: usize) -> Vec<u8> {
        let fields = [self.at.timeline, self.at.number, self.chain, self.capture];
        let mut encoded: Vec<u8> = fields.into_iter().flat_map(u64::to_le_bytes).collect();
        // The padding is derived from the stamp, so `decode` detects corruption anywhere.
        let mut state = self.chain ^ self.capture;
        while encoded.len() < bytes {
            state = mix(state, encoded.len() as u64);
            encoded.extend_from_slice(&state.to_le_bytes());
        }
        encoded.truncate(bytes.max(STAMP_BYTES));
        encoded
    }

    /// Decodes a packet, which is a stamp or a TCP segment that contains one.
    pub(super) fn of_packet(packet: &[u8]) -> Option<Self> {
        Self::decode(packet).or_else(|| Self::decode(packet.get(PAYLOAD_AT..)?))
    }

    /// Replaces the stamp of `packet`, and keeps its length and its headers.
    pub(super) fn replace_in(self, packet: &mut [u8]) {
        let at = Self::decode(packet).map_or(PAYLOAD_AT, |_| 0);
        let encoded = self.encode(packet.len() - at);
        packet[at..].copy_from_slice(&encoded);
    }

    /// Returns `None` if any byte is corrupt.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (fields, _) = bytes.get(..STAMP_BYTES)?.as_chunks::<8>();
        let field = |at: usize| u64::from_le_bytes(fields[at]);
        let at = Moment {
            timeline: field(0),
            number: field(1),
        };
        let stamp = Self {
            at,
            chain: field(2),
            capture: field(3),
        };
        (stamp.encode(bytes.len()) == bytes).then_some(stamp)
    }
}

/// Hashes two numbers into one.
pub(super) fn mix(state: u64, with: u64) -> u64 {
    let mixed = (state ^ with.rotate_left(17)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}
