//! The transaction header.

use super::cursor::Cursor;

/// Size of the payload of `Begin`, in bytes.
pub(super) const BEGIN_BYTES: usize = 25;

/// The payload of `Begin`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TransactionHeader {
    /// The last epoch whose output the primary has released.
    pub released_epoch: u64,
    /// When the guest was paused, by the primary's wall clock, in nanoseconds since the Unix epoch.
    pub captured_ns: u64,
    /// How far the guest's clocks lagged behind the primary's at that time, in nanoseconds.
    pub lag_ns: u64,
    /// The guest powered off or was forced off. It must not be resumed from this checkpoint.
    pub ended: bool,
}

impl TransactionHeader {
    pub(super) fn encode(&self) -> [u8; BEGIN_BYTES] {
        let mut bytes = [0; BEGIN_BYTES];
        bytes[0..8].copy_from_slice(&self.released_epoch.to_le_bytes());
        bytes[8..16].copy_from_slice(&self.captured_ns.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.lag_ns.to_le_bytes());
        bytes[24] = u8::from(self.ended);
        bytes
    }

    /// Returns `None` if the length is not [`BEGIN_BYTES`] or the `ended` flag is invalid.
    pub(super) fn decode(payload: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(payload);
        let opening = Self {
            released_epoch: cursor.u64()?,
            captured_ns: cursor.u64()?,
            lag_ns: cursor.u64()?,
            ended: match cursor.take(1)? {
                [0] => false,
                [1] => true,
                _ => return None,
            },
        };
        cursor.rest().is_empty().then_some(opening)
    }
}
