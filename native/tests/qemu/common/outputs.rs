//! Tracks replicated guest packets by epoch.

use std::collections::HashSet;

use kemari_engine::support::interfaces::{agent_bytes, frame_of};
use kemari_engine::wire::Packets;

use super::GUEST_MACS;

/// Outputs that a proxy has seen.
#[derive(Debug, Default)]
pub struct Outputs {
    waiting: Vec<(u64, Vec<u8>)>,
    acked: HashSet<Vec<u8>>,
}

impl Outputs {
    /// Records the payload of an `Outputs` frame.
    pub fn sent(&mut self, epoch: u64, payload: &[u8]) {
        let packets = Packets::decode(payload).expect("decode the Outputs frame");
        let packets = packets.filter(|packet| agent_bytes(packet).is_none());
        self.waiting
            .extend(packets.map(|packet| (epoch, ethernet(packet).to_vec())));
    }

    /// Records that the primary received the ack for all epochs up to `epoch`.
    pub fn acked(&mut self, epoch: u64) {
        let (acked, waiting) = std::mem::take(&mut self.waiting)
            .into_iter()
            .partition(|(of, _)| *of <= epoch);
        self.waiting = waiting;
        let acked: Vec<_> = acked;
        self.acked.extend(acked.into_iter().map(|(_, frame)| frame));
    }

    /// Frames that must not appear on the network. Excludes those identical to an acknowledged frame.
    pub fn withheld(&self) -> HashSet<Vec<u8>> {
        let frames = self.waiting.iter().map(|(_, frame)| frame);
        frames
            .filter(|frame| !self.acked.contains(*frame))
            .cloned()
            .collect()
    }
}

/// Strips the engine's packet header.
fn ethernet(packet: &[u8]) -> &[u8] {
    let (number, frame) = frame_of(packet).expect("a frame");
    assert_eq!(frame[6..12], GUEST_MACS[number], "a frame of the guest");
    frame
}
