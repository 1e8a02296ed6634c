//! The follower's input: delivered completely and in order, although the follower starts later than the primary's guest.
//!
//! A lost packet would not be unsafe, because output that acknowledges it cannot match. It would cost a timeout.

use std::collections::VecDeque;

/// The limit of input that the follower has not accepted.
const WAITING_BYTES_MAX: usize = 8 << 20;
/// The limit of earlier input that is kept for [`InputQueue::rewind`].
const HISTORY_BYTES_MAX: usize = 1 << 20;
/// The least memory that a socket charges for a packet in addition to its data.
const PACKET_OVERHEAD_BYTES: usize = 512;

/// Recent inbound packets, and the position up to which the follower has them.
#[derive(Debug, Default)]
pub struct InputQueue {
    packets: VecDeque<Vec<u8>>,
    delivered: usize,
    history_bytes: usize,
    waiting_bytes: usize,
}

fn charge(packet: &[u8]) -> usize {
    packet.len() + PACKET_OVERHEAD_BYTES
}

impl InputQueue {
    /// Appends a packet. Returns false and drops it if the queue is full.
    pub fn push(&mut self, packet: &[u8]) -> bool {
        let fits = self.waiting_bytes + charge(packet) <= WAITING_BYTES_MAX;
        if fits {
            self.waiting_bytes += charge(packet);
            self.packets.push_back(packet.to_vec());
        }
        fits
    }

    /// The packets that the follower does not have yet.
    pub fn waiting(&self) -> impl Iterator<Item = &[u8]> {
        self.packets.range(self.delivered..).map(Vec::as_slice)
    }

    /// Passes waiting packets to `deliver` until it returns false.
    ///
    /// # Errors
    /// The error of `deliver`.
    pub fn deliver<E>(
        &mut self,
        mut deliver: impl FnMut(&[u8]) -> Result<bool, E>,
    ) -> Result<(), E> {
        while let Some(packet) = self.packets.get(self.delivered)
            && deliver(packet)?
        {
            self.skip();
        }
        Ok(())
    }

    /// Treats all waiting packets as delivered.
    pub fn skip_all(&mut self) {
        while self.delivered < self.packets.len() {
            self.skip();
        }
    }

    fn skip(&mut self) {
        let bytes = charge(&self.packets[self.delivered]);
        self.waiting_bytes -= bytes;
        self.history_bytes += bytes;
        self.delivered += 1;
        while self.history_bytes > HISTORY_BYTES_MAX
            && let Some(oldest) = self.packets.pop_front()
        {
            self.history_bytes -= charge(&oldest);
            self.delivered -= 1;
        }
    }

    /// Restarts at a checkpoint whose guest had not read the last `unread_bytes` of its socket. That figure includes the
    /// socket's overhead, so the follower may receive a few packets twice.
    pub fn rewind(&mut self, unread_bytes: usize) {
        self.skip_all();
        while let Some(previous) = self.delivered.checked_sub(1) {
            let bytes = charge(&self.packets[previous]);
            if self.waiting_bytes + bytes > unread_bytes {
                break;
            }
            self.waiting_bytes += bytes;
            self.history_bytes -= bytes;
            self.delivered = previous;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use super::*;

    fn delivered(queue: &mut InputQueue, room: usize) -> Vec<u8> {
        let mut seen = Vec::new();
        let Ok(()) = queue.deliver(|packet| {
            let fits = seen.len() < room;
            seen.extend(packet.first().filter(|_| fits));
            Ok::<_, Infallible>(fits)
        });
        seen
    }

    #[test]
    fn full_socket_delays_packets_and_loses_none() {
        let mut queue = InputQueue::default();
        assert!((0..5).all(|number| queue.push(&[number; 100])));
        assert_eq!(delivered(&mut queue, 2), [0, 1]);
        assert_eq!(queue.waiting().count(), 3);
        assert_eq!(delivered(&mut queue, 9), [2, 3, 4]);
    }

    #[test]
    fn rewind_repeats_only_the_unread_packets() {
        let mut queue = InputQueue::default();
        assert!((0..5).all(|number| queue.push(&[number; 100])));
        delivered(&mut queue, 1);
        queue.rewind(2 * 768);
        assert_eq!(delivered(&mut queue, 9), [3, 4]);
        queue.rewind(0);
        assert!(delivered(&mut queue, 9).is_empty());
    }

    #[test]
    fn waiting_packets_and_history_are_bounded() {
        let mut queue = InputQueue::default();
        let accepted = (0..1000).filter(|_| queue.push(&[0; 16_000])).count();
        assert_eq!(accepted, WAITING_BYTES_MAX / 16_512);
        queue.rewind(usize::MAX);
        assert_eq!(queue.packets.len(), HISTORY_BYTES_MAX / 16_512);
    }
}
