//! The follower's input, which waits during a rollback.
//!
//! A lost packet is not unsafe, because output that acknowledges it cannot match. It costs a timeout.

use std::collections::VecDeque;
use std::mem;

use crate::support::interfaces::frame_of;

/// The limit of input that waits for the follower.
const WAITING_BYTES_MAX: u64 = 8 << 20;
/// The limit of earlier input that is kept for [`InputQueue::rewind`].
const HISTORY_BYTES_MAX: u64 = 1 << 20;
/// The least memory that a socket charges for a packet in addition to its data.
const PACKET_OVERHEAD_BYTES: u64 = 512;

/// Recent inbound packets, and the position up to which the follower has them.
#[derive(Debug, Default)]
pub struct InputQueue {
    history: VecDeque<Vec<u8>>,
    history_bytes: u64,
    waiting: VecDeque<Vec<u8>>,
    waiting_bytes: u64,
}

fn charge(packet: &[u8]) -> u64 {
    packet.len() as u64 + PACKET_OVERHEAD_BYTES
}

impl InputQueue {
    /// Appends a packet. Returns false and drops it if the queue is full.
    pub fn push(&mut self, packet: &[u8]) -> bool {
        let fits = self.waiting_bytes + charge(packet) <= WAITING_BYTES_MAX;
        if fits {
            self.waiting_bytes += charge(packet);
            self.waiting.push_back(packet.to_vec());
        }
        fits
    }

    /// The packets that the follower does not have yet.
    pub fn waiting(&self) -> impl Iterator<Item = &[u8]> {
        self.waiting.iter().map(Vec::as_slice)
    }

    /// Treats all waiting packets as delivered.
    pub fn mark_delivered(&mut self) {
        self.history.append(&mut self.waiting);
        self.history_bytes += mem::take(&mut self.waiting_bytes);
        while self.history_bytes > HISTORY_BYTES_MAX
            && let Some(oldest) = self.history.pop_front()
        {
            self.history_bytes -= charge(&oldest);
        }
    }

    /// Restarts at a checkpoint whose guest had not read the last `unread_bytes` of each interface's socket. Those figures
    /// include the socket's overhead, so the follower may receive a few packets twice.
    pub fn rewind(&mut self, unread_bytes: &[u64]) {
        self.mark_delivered();
        let mut unread_bytes = unread_bytes.to_vec();
        for packet in mem::take(&mut self.history).into_iter().rev() {
            let bytes = charge(&packet);
            let unread = frame_of(&packet).and_then(|(number, _)| unread_bytes.get_mut(number));
            let is_unread = unread.is_some_and(|unread| {
                let fits = *unread >= bytes;
                *unread = unread.saturating_sub(bytes);
                fits
            });
            if is_unread {
                self.history_bytes -= bytes;
                self.waiting_bytes += bytes;
                self.waiting.push_front(packet);
            } else {
                self.history.push_front(packet);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::interfaces::packet_of;

    /// What a socket charges for each packet of [`queue`].
    const CHARGE: u64 = 768;

    /// Packets 0 to 5, which alternate between two interfaces.
    fn queue() -> InputQueue {
        let mut queue = InputQueue::default();
        assert!((0..6).all(|number| queue.push(&packet_of(number % 2, &[number; 100]))));
        queue
    }

    fn waiting(queue: &InputQueue) -> Vec<u8> {
        queue.waiting().map(|packet| packet[1]).collect()
    }

    #[test]
    fn rewind_repeats_only_the_unread_packets() {
        let mut queue = queue();
        assert_eq!(waiting(&queue), [0, 1, 2, 3, 4, 5]);
        queue.rewind(&[2 * CHARGE, CHARGE]);
        assert_eq!(waiting(&queue), [2, 4, 5]);
        queue.rewind(&[0, 0]);
        assert!(waiting(&queue).is_empty());
    }

    #[test]
    fn interface_that_the_guest_does_not_read_repeats_nothing_on_the_other() {
        let mut queue = queue();
        for _ in 0..2 {
            queue.rewind(&[0, u64::MAX]);
            assert_eq!(waiting(&queue), [1, 3, 5]);
        }
    }

    #[test]
    fn waiting_packets_and_history_are_bounded() {
        let mut queue = InputQueue::default();
        let accepted = (0..1000).filter(|_| queue.push(&[0; 16_000])).count();
        assert_eq!(accepted as u64, WAITING_BYTES_MAX / 16_512);
        queue.rewind(&[u64::MAX]);
        assert_eq!(queue.waiting().count() as u64, HISTORY_BYTES_MAX / 16_512);
    }
}
