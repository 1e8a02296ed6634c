//! The output buffer: holds outgoing packets until their checkpoint is acknowledged.
//!
//! ```text
//!  push ─► open epoch ──seal──► sealed epoch ──Acked──► release/
//!               ▲                    │
//!               └──────unseal────────┘   the transaction failed, so its output joins the next epoch
//! ```

mod bulk;
mod packet_log;
pub(crate) mod segment;
#[cfg(test)]
pub(crate) mod test_packets;

pub use bulk::without_bulk_data;
pub use packet_log::PacketLog;

use crate::limits::{HOLD_HIGH_WATER_PERCENT, PACKET_MAX_BYTES};
use crate::support::fault::{Fault, is_injected};

/// Output of the current epoch and of the epochs in flight.
#[derive(Debug)]
pub struct OutputBuffer {
    open: PacketLog,
    sealed: PacketLog,
    sealed_epoch: Option<u64>,
    /// An earlier epoch that is also in flight, and its number of packets. They are the first ones in `sealed`.
    overlapped: Option<(u64, usize)>,
    bound_bytes: usize,
}

impl OutputBuffer {
    /// Creates a buffer for `bound_bytes` bytes, which the last packet may exceed. All memory is allocated here,
    /// because packets are also added during the checkpoint pause.
    pub fn new(bound_bytes: usize) -> Self {
        let most = bound_bytes + PACKET_MAX_BYTES;
        Self {
            open: PacketLog::with_capacity(most),
            sealed: PacketLog::with_capacity(most),
            sealed_epoch: None,
            overlapped: None,
            bound_bytes,
        }
    }

    /// Changes the limit. Buffered packets stay, even if they exceed it.
    pub fn resize(&mut self, bound_bytes: usize) {
        self.bound_bytes = bound_bytes;
        let most = bound_bytes.max(self.charged()) + PACKET_MAX_BYTES;
        self.open.set_capacity(most);
        self.sealed.set_capacity(most);
    }

    /// Returns the memory that the buffered packets do not use.
    pub fn release_unused(&mut self) {
        self.open.release_unused();
        self.sealed.release_unused();
    }

    /// Adds a packet to the current epoch. The caller must check [`Self::is_full`] first.
    pub fn push(&mut self, packet: &[u8]) {
        debug_assert!(!self.is_full(), "the output buffer is full");
        self.open.push(packet);
    }

    /// Whether the buffer is full. Further packets must stay in QEMU's socket.
    pub fn is_full(&self) -> bool {
        self.charged() >= self.bound_bytes
    }

    /// Whether the guest must be paused so that its queued packets still fit.
    pub fn is_above_high_water(&self) -> bool {
        self.charged() >= self.bound_bytes / 100 * HOLD_HIGH_WATER_PERCENT
    }

    fn charged(&self) -> usize {
        self.open.charged() + self.sealed.charged()
    }

    /// Packets held.
    pub fn packets(&self) -> usize {
        self.open.len() + self.sealed.len()
    }

    /// Bytes held.
    pub fn bytes(&self) -> usize {
        self.open.bytes() + self.sealed.bytes()
    }

    /// Ends the current epoch and assigns its output to `epoch`.
    ///
    /// # Panics
    /// If two epochs are sealed already.
    pub fn seal(&mut self, epoch: u64) {
        assert!(self.overlapped.is_none(), "two epochs are sealed already");
        if let Some(earlier) = self.sealed_epoch.replace(epoch) {
            self.overlapped = Some((earlier, self.sealed.len()));
            self.sealed.append(&mut self.open);
        } else {
            std::mem::swap(&mut self.open, &mut self.sealed);
        }
    }

    /// The outputs of the current epoch.
    pub fn open(&self) -> &PacketLog {
        &self.open
    }

    /// The outputs of all sealed epochs.
    pub fn sealed(&self) -> &PacketLog {
        &self.sealed
    }

    /// Merges the sealed epochs back into the current one after a failed transaction. Preserves packet order.
    pub fn unseal(&mut self) {
        self.overlapped = None;
        if self.sealed_epoch.take().is_some() {
            self.sealed.append(&mut self.open);
            std::mem::swap(&mut self.open, &mut self.sealed);
        }
    }

    /// Passes the output of `epoch`, the oldest sealed one, to `release` and clears it. Only `release/` calls this, with a permit.
    pub(crate) fn settle(&mut self, epoch: u64, release: impl FnMut(&[u8])) {
        let oldest = (self.overlapped.take())
            .or_else(|| Some((self.sealed_epoch.take()?, self.sealed.len())));
        let (_, mut count) = oldest
            .filter(|(sealed, _)| *sealed == epoch)
            .expect("an ack for another epoch");
        if is_injected(Fault::ReleaseBothEpochs) {
            count = self.sealed.len();
        }
        self.sealed.iter().take(count).for_each(release);
        self.sealed.remove_first(count);
    }

    /// Passes the first `count` packets of the current epoch to `release` and removes them. Only `release/` calls this.
    pub(crate) fn settle_oldest(&mut self, count: usize, release: impl FnMut(&[u8])) {
        assert!(self.sealed.is_empty(), "earlier output is still buffered");
        self.open.iter().take(count).for_each(release);
        self.open.remove_first(count);
    }

    /// Passes all buffered output to `release` and clears it.
    pub(crate) fn settle_all(&mut self, release: impl FnOnce(&PacketLog)) {
        self.unseal();
        release(&self.open);
        self.open.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn drained(hold: &mut OutputBuffer) -> Vec<Vec<u8>> {
        let mut seen = Vec::new();
        hold.settle_all(|log| seen.extend(log.iter().map(<[u8]>::to_vec)));
        seen
    }

    #[derive(Debug, Clone)]
    enum Step {
        Push(u8),
        Seal,
        Fail,
        Ack,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            any::<u8>().prop_map(Step::Push),
            Just(Step::Seal),
            Just(Step::Fail),
            Just(Step::Ack)
        ]
    }

    proptest! {
        /// Failed transactions must not lose, duplicate, reorder or prematurely release packets.
        #[test]
        fn outputs_leave_once_in_order_and_only_after_their_ack(steps in prop::collection::vec(step(), 0..60)) {
            let mut hold = OutputBuffer::new(1 << 20);
            let (mut pushed, mut released, mut epoch) = (Vec::new(), Vec::new(), 0);
            let mut sealed = std::collections::VecDeque::new();
            for step in steps {
                match step {
                    Step::Push(byte) => { hold.push(&[byte]); pushed.push(vec![byte]); }
                    Step::Seal if sealed.len() < 2 => { epoch += 1; hold.seal(epoch); sealed.push_back((epoch, pushed.len())); }
                    Step::Fail => { hold.unseal(); sealed.clear(); }
                    Step::Ack => if let Some((epoch, upto)) = sealed.pop_front() {
                        hold.settle(epoch, |packet| released.push(packet.to_vec()));
                        prop_assert_eq!(&released[..], &pushed[..upto]);
                    },
                    Step::Seal => {}
                }
                prop_assert_eq!(hold.packets(), pushed.len() - released.len());
            }
            released.extend(drained(&mut hold));
            prop_assert_eq!(released, pushed);
            prop_assert_eq!(hold.bytes(), 0);
        }
    }

    #[test]
    fn high_water_mark_is_reached_before_the_buffer_is_full() {
        let mut hold = OutputBuffer::new(65_536);
        hold.push(&vec![0; 33_000]);
        assert!(hold.is_above_high_water() && !hold.is_full());
        hold.push(&vec![0; 33_000]);
        assert!(hold.is_full());
    }

    #[test]
    fn resizing_keeps_the_buffered_packets() {
        let mut hold = OutputBuffer::new(1 << 20);
        hold.push(&vec![1; 40_000]);
        hold.seal(1);
        hold.push(&vec![2; 40_000]);
        hold.resize(65_536);
        assert!(hold.is_full());
        hold.resize(4 << 20);
        assert!(!hold.is_above_high_water());
        assert_eq!(drained(&mut hold), [vec![1; 40_000], vec![2; 40_000]]);
    }

    #[test]
    fn filling_the_buffer_never_reallocates() {
        for length in [0, 1, 14, 63, 64, 65, 1514, PACKET_MAX_BYTES] {
            let mut hold = OutputBuffer::new(65_536);
            let memory = |hold: &OutputBuffer| [hold.open.memory(), hold.sealed.memory()];
            let before = memory(&hold);
            for epoch in 1..20 {
                while !hold.is_full() {
                    hold.push(&vec![0; length]);
                    if epoch % 3 == 0 && hold.packets().is_multiple_of(7) {
                        hold.unseal();
                        hold.seal(epoch);
                    }
                }
                assert!(hold.bytes() < 65_536 + PACKET_MAX_BYTES, "{length}");
                let (now, then) = (memory(&hold), before);
                assert!(now == then || now == [then[1], then[0]], "{length}");
                hold.settle_all(|_| {});
            }
        }
    }

    #[test]
    #[should_panic(expected = "another epoch")]
    fn an_ack_for_another_epoch_releases_nothing() {
        let mut hold = OutputBuffer::new(65_536);
        hold.seal(7);
        hold.settle(8, |_| {});
    }
}
