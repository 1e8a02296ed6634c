//! The frames of compare mode. The header names the checkpoint from which the follower runs.
//!
//! ```text
//!  primary                                             secondary
//!    │ … Commit (epoch e), Follow                 ──────▶ │  rolls the follower back to e
//!    │ Input*, Candidate*                         ──────▶ │  a candidate is sent only after e is released
//!    │ ◀──────  Matched {count}*, Unmatched {reason}?     │
//!    │ Begin … Commit (epoch e + 1)               ──────▶ │  ends the comparison
//! ```

use super::encoder::{ControlKind, Encoder};
use super::limits::MESSAGE_MAX_CHARS;
use crate::compare::Unmatched;
use crate::disk::Load;

/// The payload of `Follow`: the three numbers of `disk_limit`, and one number for each interface. Each is a little-endian `u64`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Follow {
    /// The disk work after which the primary takes its next checkpoint.
    pub disk_limit: Load,
    /// For each interface, an upper bound of the input that the guest had not read at the checkpoint.
    pub unread_bytes: Vec<u64>,
}

impl Follow {
    /// Parses the payload.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        let (numbers, []) = payload.as_chunks() else {
            return None;
        };
        let mut numbers = numbers.iter().copied().map(u64::from_le_bytes);
        Some(Self {
            disk_limit: Load {
                flushes: numbers.next()?,
                data_bytes: numbers.next()?,
                cleared_bytes: numbers.next()?,
            },
            unread_bytes: numbers.collect(),
        })
    }

    fn encode(&self) -> Vec<u8> {
        let limit = self.disk_limit;
        let limits = [limit.flushes, limit.data_bytes, limit.cleared_bytes];
        let numbers = limits.iter().chain(&self.unread_bytes);
        numbers.flat_map(|number| number.to_le_bytes()).collect()
    }
}

/// Parses the payload of `Matched`.
pub fn decode_count(payload: &[u8]) -> Option<usize> {
    usize::try_from(u64::from_le_bytes(payload.try_into().ok()?)).ok()
}

/// Parses the payload of `Unmatched`.
pub fn decode_unmatched(payload: &[u8]) -> Option<Unmatched> {
    serde_json::from_slice(payload).ok().map(shortened)
}

fn shortened(mut unmatched: Unmatched) -> Unmatched {
    let shorten = |detail: String| detail.chars().take(MESSAGE_MAX_CHARS).collect();
    unmatched.detail = unmatched.detail.map(shorten);
    unmatched
}

impl Encoder<'_> {
    /// Encodes `Follow`.
    pub fn follow(&mut self, generation: u64, epoch: u64, follow: &Follow) {
        self.control(ControlKind::Follow, generation, epoch, &follow.encode());
    }

    /// Encodes `Matched`.
    pub fn matched(&mut self, generation: u64, epoch: u64, count: usize) {
        let payload = (count as u64).to_le_bytes();
        self.control(ControlKind::Matched, generation, epoch, &payload);
    }

    /// Encodes `Unmatched`.
    pub fn unmatched(&mut self, generation: u64, epoch: u64, unmatched: Unmatched) {
        let payload = serde_json::to_vec(&shortened(unmatched)).unwrap_or_default();
        self.control(ControlKind::Unmatched, generation, epoch, &payload);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::Reason;

    #[test]
    fn follow_has_a_disk_limit_and_a_number_for_each_interface() {
        let payload: Vec<u8> = (1..=5_u64).flat_map(u64::to_le_bytes).collect();
        let follow = Follow::decode(&payload).expect("a valid payload");
        let limit = follow.disk_limit;
        assert_eq!((limit.flushes, limit.cleared_bytes), (1, 3));
        assert_eq!(follow.unread_bytes, [4, 5]);
        assert_eq!(follow.encode(), payload);
        assert_eq!(Follow::decode(&payload[..16]), None);
        assert_eq!(Follow::decode(&payload[..39]), None);
    }

    #[test]
    fn payloads_are_parsed_strictly() {
        assert_eq!(decode_count(&7_u64.to_le_bytes()), Some(7));
        assert_eq!((decode_count(&[7]), decode_count(&[0; 9])), (None, None));
        let not_tcp = decode_unmatched(br#"{"reason":"not-tcp","later":1}"#);
        assert_eq!(not_tcp, Some(Reason::NotTcp.into()));
        assert_eq!(decode_unmatched(br#"{"reason":"bored"}"#), None);
        let long = format!(r#"{{"reason":"failed","detail":"{}"}}"#, "é".repeat(9000));
        let wanted = Unmatched::because(Reason::Failed, "é".repeat(MESSAGE_MAX_CHARS));
        assert_eq!(decode_unmatched(long.as_bytes()), Some(wanted));
    }
}
