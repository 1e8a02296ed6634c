//! Session IDs bind frames to one connection. Each node sends a random nonce, and all later frames carry a hash of both. The
//! receiver therefore rejects frames replayed from another connection.

use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use super::frame::{Frame, FrameError, FrameKind};

/// The session ID of `Call`, `Challenge`, and a `Refuse` sent before the session exists.
pub const NO_SESSION: u64 = 0;

/// One node's session nonce: the payload of `Call` or `Challenge`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Nonce([u8; 16]);

impl Nonce {
    /// Generates a fresh nonce.
    pub fn random() -> Self {
        Self(Uuid::new_v4().into_bytes())
    }

    /// The payload.
    pub fn payload(&self) -> &[u8] {
        &self.0
    }

    /// Reads the payload of a frame that must be of this kind.
    ///
    /// # Errors
    /// [`FrameError::TransactionHeader`].
    pub fn from_frame(frame: &Frame<'_>, kind: FrameKind) -> Result<Self, FrameError> {
        let nonce = (frame.header.kind == kind)
            .then(|| frame.payload.try_into().ok())
            .flatten();
        nonce.map(Self).ok_or(FrameError::TransactionHeader {
            expected: kind,
            found: frame.header.kind,
        })
    }
}

/// Derives the session ID from both nonces.
pub fn session(call: Nonce, challenge: Nonce) -> u64 {
    let mut both = [0; 32];
    both[..16].copy_from_slice(&call.0);
    both[16..].copy_from_slice(&challenge.0);
    xxh3_64(&both)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_id_depends_on_both_nonces() {
        let [call, challenge, other] = [Nonce([1; 16]), Nonce([2; 16]), Nonce([3; 16])];
        let ours = session(call, challenge);
        assert_eq!(ours, session(call, challenge));
        for another in [
            session(call, other),
            session(other, challenge),
            session(challenge, call),
            NO_SESSION,
        ] {
            assert_ne!(another, ours);
        }
        assert_ne!(Nonce::random(), Nonce::random());
    }
}
