//! The frames of compare mode. The header names the checkpoint from which the follower runs.
//!
//! ```text
//!  primary                                             secondary
//!    │ … Commit (epoch e), Follow {unread input}  ──────▶ │  rolls the follower back to e
//!    │ Input*, Candidate*                         ──────▶ │  a candidate is sent only after e is released
//!    │ ◀──────  Matched {count}*, Unmatched {reason}?     │
//!    │ Begin … Commit (epoch e + 1)               ──────▶ │  ends the comparison
//! ```

use super::encoder::{ControlKind, Encoder};
use super::limits::MESSAGE_MAX_CHARS;
use crate::compare::Unmatched;

/// Parses the payload of `Follow` or `Matched`.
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
    /// Encodes `Follow` or `Matched`.
    pub fn count(&mut self, kind: ControlKind, generation: u64, epoch: u64, count: usize) {
        self.control(kind, generation, epoch, &(count as u64).to_le_bytes());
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
