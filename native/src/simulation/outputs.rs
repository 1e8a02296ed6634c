//! Tracks which guest packets have been released.

use std::collections::HashMap;

use super::stamp::{Moment, Stamp};

/// A packet.
struct Sent {
    chain: u64,
    is_released: bool,
}

/// The packets of all timelines.
#[derive(Default)]
pub(super) struct Outputs {
    sent: HashMap<Moment, Sent>,
}

impl Outputs {
    /// A guest has sent a packet.
    pub(super) fn sent(&mut self, stamp: Stamp) {
        let sent = Sent {
            chain: stamp.chain,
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

    /// The oldest unreleased packet up to `latest` in the same timeline.
    pub(super) fn waiting(&self, latest: Moment) -> Option<Moment> {
        let of_timeline = self
            .sent
            .iter()
            .filter(|(at, _)| at.timeline == latest.timeline);
        of_timeline
            .filter(|(at, sent)| at.number <= latest.number && !sent.is_released)
            .map(|(at, _)| *at)
            .min_by_key(|at| at.number)
    }
}
