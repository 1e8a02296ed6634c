//! Tracks which guest packets have been released, and which of them a checkpoint may omit.

use std::collections::HashMap;

use super::stamp::{Moment, Stamp};

/// The simulator's value of [`crate::limits::Sizes::bulk_bytes`].
pub(super) const BULK_BYTES: usize = 600;

/// What a guest knows about one of its TCP segments. The oracle does not share the engine's parser.
#[derive(Debug, Clone, Copy)]
pub(super) struct TcpSegment {
    pub(super) port: u16,
    pub(super) flags: u8,
    pub(super) payload_bytes: usize,
}

impl TcpSegment {
    pub(super) const DATA: u8 = 0x10;
    pub(super) const FIN: u8 = 0x11;
    pub(super) const RESET: u8 = 0x14;
}

/// A packet.
struct Sent {
    chain: u64,
    segment: Option<TcpSegment>,
    is_released: bool,
}

/// The packets of all timelines.
#[derive(Default)]
pub(super) struct Outputs {
    sent: HashMap<Moment, Sent>,
}

impl Outputs {
    /// A guest has sent a packet.
    pub(super) fn sent(&mut self, stamp: Stamp, segment: Option<TcpSegment>) {
        let sent = Sent {
            chain: stamp.chain,
            segment,
            is_released: false,
        };
        self.sent.insert(stamp.at, sent);
    }

    /// Records a released packet. Returns false if no guest has sent it.
    pub(super) fn left(&mut self, stamp: Stamp) -> bool {
        match self.sent.get_mut(&stamp.at) {
            Some(sent) if sent.chain == stamp.chain => {
                sent.is_released = true;
                true
            }
            _ => false,
        }
    }

    /// The unreleased packets up to `latest` in the same timeline.
    fn unreleased(&self, latest: Moment) -> impl Iterator<Item = (&Moment, &Sent)> {
        self.sent.iter().filter(move |(at, sent)| {
            at.timeline == latest.timeline && at.number <= latest.number && !sent.is_released
        })
    }

    /// The oldest unreleased packet up to `latest` in the same timeline, apart from the `omissible` ones.
    pub(super) fn waiting(&self, latest: Moment, omissible: &[Moment]) -> Option<Moment> {
        (self.unreleased(latest).map(|(at, _)| *at))
            .filter(|at| !omissible.contains(at))
            .min_by_key(|at| at.number)
    }

    /// The packets that a checkpoint up to `latest` may omit. They are the plain data segments of each connection that has more
    /// than [`BULK_BYTES`] of unreleased payload and no unreleased reset.
    pub(super) fn omissible(&self, latest: Moment) -> Vec<Moment> {
        let segments: Vec<_> = (self.unreleased(latest))
            .filter_map(|(at, sent)| Some((*at, sent.segment?)))
            .collect();
        let is_bulk = |port| {
            let mut own = segments
                .iter()
                .map(|(_, it)| it)
                .filter(|it| it.port == port);
            own.clone().map(|it| it.payload_bytes).sum::<usize>() > BULK_BYTES
                && own.all(|it| it.flags != TcpSegment::RESET)
        };
        (segments.iter())
            .filter(|(_, it)| it.flags == TcpSegment::DATA && is_bulk(it.port))
            .map(|(at, _)| *at)
            .collect()
    }
}
