//! Permit types that enforce invariants I1 to I3. Their fields are private, so only these constructors can create them.

use crate::wire::{FrameKind, Header};

/// The transaction whose ack is awaited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Awaited {
    /// Its generation.
    pub generation: u64,
    /// Its epoch.
    pub epoch: u64,
}

/// The secondary holds all of this epoch (I1).
#[derive(Debug, PartialEq, Eq)]
pub struct Acked {
    epoch: u64,
}

impl Acked {
    /// The only constructor: from an ack frame that names exactly the awaited transaction.
    pub fn from_frame(header: &Header, awaited: Awaited) -> Option<Self> {
        let matches = header.kind == FrameKind::Ack
            && header.generation == awaited.generation
            && header.epoch == awaited.epoch;
        matches.then_some(Self {
            epoch: awaited.epoch,
        })
    }

    /// The acknowledged epoch.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }
}

/// The follower on the secondary has produced the oldest packets of the current epoch too (I1).
#[derive(Debug, PartialEq, Eq)]
pub struct Matched {
    packets: usize,
}

impl Matched {
    /// The only constructor: from a frame that reports `packets` of the `offered` ones, for the follower that runs from `base`.
    pub fn from_frame(
        header: &Header,
        packets: usize,
        base: Awaited,
        offered: usize,
    ) -> Option<Self> {
        let matches = header.kind == FrameKind::Matched
            && (header.generation, header.epoch) == (base.generation, base.epoch)
            && (1..=offered).contains(&packets);
        matches.then_some(Self { packets })
    }

    /// The number of packets.
    pub fn packets(&self) -> usize {
        self.packets
    }
}

/// No peer will resume this generation, as shown by an outdate notice or the supervisor's confirmation (I2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerOutdated {
    generation: u64,
}

impl PeerOutdated {
    /// Accepts an outdate notice for the current `generation`.
    pub fn from_frame(header: &Header, generation: u64) -> Option<Self> {
        (header.kind == FrameKind::OutdateNotice && header.generation == generation)
            .then_some(Self { generation })
    }

    /// Accepts the supervisor's confirmation, which covers the first `proven` connections. A later connection
    /// invalidates it, because that may have created another replica.
    pub fn from_proof(proven: u64, connections: u64, generation: u64) -> Option<Self> {
        (proven == connections).then_some(Self { generation })
    }

    /// The outdated generation.
    pub fn generation(&self) -> u64 {
        self.generation
    }
}

/// The cluster promoted this engine in a new generation. The former primary is confirmed stopped (I3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promoted {
    generation: u64,
}

impl Promoted {
    /// Creates the permit for a promote command from the supervisor.
    pub fn ordered(generation: u64) -> Self {
        Self { generation }
    }
}

/// This engine runs the only copy of the guest, in a generation that it was allowed to begin.
#[derive(Debug, PartialEq, Eq)]
pub struct Solo {
    generation: u64,
}

impl Solo {
    /// A guest that was just booted: no replica of this generation exists anywhere.
    pub fn cold_start(generation: u64) -> Self {
        Self { generation }
    }

    /// A promoted guest of which no peer holds a replica.
    pub fn promoted(promotion: Promoted) -> Self {
        Self {
            generation: promotion.generation,
        }
    }

    /// The secondary is outdated or gone, and the supervisor has durably begun `generation`.
    ///
    /// The new generation must be higher than the outdated one.
    ///
    /// # Errors
    /// Returns the unused `proof` if it is not.
    pub fn peer_outdated(proof: PeerOutdated, generation: u64) -> Result<Self, PeerOutdated> {
        if generation > proof.generation {
            Ok(Self { generation })
        } else {
            Err(proof)
        }
    }

    /// The generation that this permit covers.
    pub fn generation(&self) -> u64 {
        self.generation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(kind: FrameKind, generation: u64, epoch: u64) -> Header {
        Header {
            kind,
            compression: None,
            payload_len: 0,
            generation,
            epoch,
            sequence: 0,
            payload_checksum: 0,
            session: 0,
        }
    }

    #[test]
    fn only_the_ack_of_the_awaited_transaction_is_a_permit() {
        let awaited = Awaited {
            generation: 2,
            epoch: 7,
        };
        assert!(Acked::from_frame(&header(FrameKind::Ack, 2, 7), awaited).is_some());
        for wrong in [
            (FrameKind::Ack, 2, 6),
            (FrameKind::Ack, 2, 8),
            (FrameKind::Ack, 1, 7),
            (FrameKind::Commit, 2, 7),
        ] {
            assert_eq!(
                Acked::from_frame(&header(wrong.0, wrong.1, wrong.2), awaited),
                None,
                "{wrong:?}"
            );
        }
    }

    #[test]
    fn only_offered_packets_of_the_current_follower_can_match() {
        let base = Awaited {
            generation: 2,
            epoch: 7,
        };
        let permit = |kind, generation, epoch, packets| {
            Matched::from_frame(&header(kind, generation, epoch), packets, base, 3)
        };
        assert!(permit(FrameKind::Matched, 2, 7, 3).is_some());
        assert_eq!(permit(FrameKind::Matched, 2, 7, 4), None);
        assert_eq!(permit(FrameKind::Matched, 2, 7, 0), None);
        assert_eq!(permit(FrameKind::Matched, 2, 6, 1), None);
        assert_eq!(permit(FrameKind::Matched, 1, 7, 1), None);
        assert_eq!(permit(FrameKind::Ack, 2, 7, 1), None);
    }

    #[test]
    fn solo_requires_a_matching_outdate_notice_and_a_newer_generation() {
        assert_eq!(
            PeerOutdated::from_frame(&header(FrameKind::OutdateNotice, 1, 0), 2),
            None
        );
        let proof =
            PeerOutdated::from_frame(&header(FrameKind::OutdateNotice, 2, 0), 2).expect("proof");
        assert!(Solo::peer_outdated(proof, 2).is_err());
        assert_eq!(Solo::peer_outdated(proof, 3).expect("solo").generation(), 3);
    }

    #[test]
    fn a_new_connection_invalidates_the_confirmation() {
        assert!(PeerOutdated::from_proof(3, 3, 2).is_some());
        assert_eq!(PeerOutdated::from_proof(3, 4, 2), None);
        assert_eq!(PeerOutdated::from_proof(4, 3, 2), None);
    }
}
