//! Buffers inbound frames between the primary's failure and the promotion. The promoted guest receives them immediately
//! instead of waiting for the senders' exponential back-off.
//!
//! Normally the network delivers the guest's frames only to the primary. When the primary is unresponsive, the
//! secondary flushes its bridge's forwarding database, so the bridge floods them to the local TAP device too. This
//! claims no address and does not affect a primary that is still alive.

use std::time::{Duration, Instant};

use crate::limits::{FDB_FLUSH_INTERVAL, INGRESS_BUFFER_AGE, MIRRORED_INPUTS_MAX_BYTES};
use crate::output_buffer::PacketLog;
use crate::support::interfaces::frame_of;

const BROADCAST: [u8; 6] = [0xff; 6];
/// MAC prefix of IPv6 solicited-node multicast groups (RFC 4291, RFC 2464).
const SOLICITED_NODE: [u8; 3] = [0x33, 0x33, 0xff];

/// Recent inbound frames for one guest.
#[derive(Debug)]
pub struct IngressBuffer {
    /// The guest's MAC addresses, by interface number.
    addresses: Vec<[u8; 6]>,
    silence: Duration,
    last_received_at: Instant,
    listening: bool,
    began_at: Option<Instant>,
    /// The current log and the previous one.
    frames: [PacketLog; 2],
    /// When the logs were last rotated.
    rotated_at: Instant,
}

impl IngressBuffer {
    /// Buffers frames for the MAC `addresses` once the primary has been unresponsive for `silence`.
    pub fn new(addresses: Vec<[u8; 6]>, silence: Duration, now: Instant) -> Self {
        Self {
            addresses,
            silence,
            last_received_at: now,
            listening: false,
            began_at: None,
            frames: Default::default(),
            rotated_at: now,
        }
    }

    /// Changes the time after which the primary counts as unresponsive.
    pub fn set_silence(&mut self, silence: Duration) {
        self.silence = silence;
    }

    /// Records traffic from the primary. Drops the buffered frames, because senders can retransmit to the primary.
    pub fn record_traffic(&mut self, now: Instant) {
        self.last_received_at = now;
        if self.listening {
            self.listening = false;
            self.frames.iter_mut().for_each(PacketLog::clear);
        }
    }

    /// Time until buffering starts, or `None` if it is active.
    pub fn time_until_start(&self, now: Instant) -> Option<Duration> {
        let left = |span: Duration, since: Instant| {
            span.saturating_sub(now.saturating_duration_since(since))
        };
        let apart = self
            .began_at
            .map_or(Duration::ZERO, |at| left(FDB_FLUSH_INTERVAL, at));
        (!self.listening).then(|| left(self.silence, self.last_received_at).max(apart))
    }

    /// Starts buffering if it is due. Returns true only on that transition.
    pub fn start_if_due(&mut self, now: Instant) -> bool {
        let is_due = self.time_until_start(now) == Some(Duration::ZERO);
        if is_due {
            self.listening = true;
            (self.began_at, self.rotated_at) = (Some(now), now);
        }
        is_due
    }

    /// Buffers a packet if buffering is active and the packet is addressed to the guest.
    pub fn take(&mut self, packet: &[u8], now: Instant) {
        if !self.listening || !self.is_for_the_guest(packet) {
            return;
        }
        self.drop_old(now);
        if self.frames[0].bytes() + packet.len() > MIRRORED_INPUTS_MAX_BYTES / 2 {
            self.rotate(now);
        }
        self.frames[0].push(packet);
    }

    /// The buffered packets, oldest first.
    pub fn recent(&mut self, now: Instant) -> impl Iterator<Item = &[u8]> {
        self.drop_old(now);
        let [newest, earlier] = &self.frames;
        earlier.iter().chain(newest.iter())
    }

    fn is_for_the_guest(&self, packet: &[u8]) -> bool {
        let Some((number, frame)) = frame_of(packet) else {
            return false;
        };
        let Some(address) = self.addresses.get(number) else {
            return false;
        };
        // Ignore the guest's own broadcasts.
        frame.get(6..12) != Some(&address[..])
            && (frame.starts_with(address)
                || frame.starts_with(&BROADCAST)
                || frame.starts_with(&SOLICITED_NODE))
    }

    /// Expires old frames, because protocols tolerate duplicates only for a limited time.
    fn drop_old(&mut self, now: Instant) {
        let age = now.saturating_duration_since(self.rotated_at);
        if age >= 2 * INGRESS_BUFFER_AGE {
            self.rotate(now);
        }
        if age >= INGRESS_BUFFER_AGE {
            self.rotate(now);
        }
    }

    fn rotate(&mut self, now: Instant) {
        let [newest, earlier] = &mut self.frames;
        std::mem::swap(newest, earlier);
        newest.clear();
        self.rotated_at = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GUEST: [u8; 6] = [2, 0, 0, 0, 0, 1];

    fn frame(to: [u8; 6], number: u16) -> Vec<u8> {
        [
            &[1; 11][..],
            &to[..],
            &[2, 0, 0, 0, 0, 7],
            &number.to_le_bytes(),
            &[0; 1000],
        ]
        .concat()
    }

    #[test]
    fn the_guests_frames_are_kept_while_the_primary_is_silent() {
        let now = Instant::now();
        let mut buffer = IngressBuffer::new(vec![GUEST; 2], Duration::ZERO, now);
        buffer.take(&frame(GUEST, 0), now);
        assert_eq!(buffer.recent(now).count(), 0, "not silent yet");
        assert!(buffer.start_if_due(now) && !buffer.start_if_due(now));
        assert_eq!(buffer.time_until_start(now), None);
        buffer.take(&frame(GUEST, 1), now);
        buffer.take(&frame([2, 0, 0, 0, 0, 9], 2), now);
        buffer.take(&frame(BROADCAST, 3), now);
        buffer.take(&frame([0x33, 0x33, 0xff, 0, 0, 1], 4), now);
        buffer.take(&[&[0; 11], &BROADCAST[..], &GUEST, &[5; 60]].concat(), now);
        buffer.take(&[&[2; 11], &BROADCAST[..], &[6; 60]].concat(), now);
        buffer.take(&[0, 2, 0], now);
        buffer.take(&[], now);
        let kept: Vec<_> = buffer.recent(now).map(|frame| frame[23]).collect();
        assert_eq!(kept, [1, 3, 4]);
        buffer.record_traffic(now);
        assert_eq!(buffer.recent(now).count(), 0);
        assert!(!buffer.start_if_due(now), "buffering restarted too soon");
    }

    #[test]
    fn old_frames_expire() {
        let now = Instant::now();
        let mut buffer = IngressBuffer::new(vec![GUEST; 2], Duration::ZERO, now);
        assert!(buffer.start_if_due(now));
        buffer.take(&frame(GUEST, 1), now);
        let later = now + INGRESS_BUFFER_AGE;
        buffer.take(&frame(GUEST, 2), later);
        assert_eq!(buffer.recent(later).count(), 2);
        let later = later + INGRESS_BUFFER_AGE;
        assert_eq!(buffer.recent(later).count(), 1);
        assert_eq!(buffer.recent(later + INGRESS_BUFFER_AGE).count(), 0);
    }

    #[test]
    fn buffering_starts_only_after_the_silence_timeout() {
        let (now, hour) = (Instant::now(), Duration::from_secs(3600));
        let mut buffer = IngressBuffer::new(vec![GUEST; 2], hour, now);
        buffer.record_traffic(now);
        assert!(!buffer.start_if_due(now));
        assert_eq!(buffer.time_until_start(now + hour / 2), Some(hour / 2));
        assert!(buffer.start_if_due(now + hour));
    }

    #[test]
    fn the_last_frames_are_kept_in_order_and_in_bounds() {
        let now = Instant::now();
        let mut buffer = IngressBuffer::new(vec![GUEST; 2], Duration::ZERO, now);
        assert!(buffer.start_if_due(now));
        for number in 0..2000 {
            buffer.take(&frame(GUEST, number), now);
        }
        let numbers: Vec<u16> = buffer
            .recent(now)
            .map(|frame| u16::from_le_bytes([frame[23], frame[24]]))
            .collect();
        let first = numbers[0];
        assert_eq!(numbers, (first..2000).collect::<Vec<_>>());
        let bytes: usize = buffer.recent(now).map(<[u8]>::len).sum();
        assert!((MIRRORED_INPUTS_MAX_BYTES / 4..=MIRRORED_INPUTS_MAX_BYTES).contains(&bytes));
    }
}
