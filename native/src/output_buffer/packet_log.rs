//! An ordered list of packets in one reusable buffer.

use crate::sys::private_memory::release_spare;

/// Minimum size accounted per packet, equal to Ethernet's minimum frame. It makes a byte limit also bound the packet
/// count.
const PACKET_MIN_BYTES: usize = 64;

/// A list of packets.
#[derive(Debug, Default)]
pub struct PacketLog {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    charged: usize,
}

impl PacketLog {
    /// Preallocates for any sequence of packets with an accounted size of up to `bytes`.
    pub fn with_capacity(bytes: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(bytes),
            ends: Vec::with_capacity(bytes.div_ceil(PACKET_MIN_BYTES)),
            charged: 0,
        }
    }

    /// Grows or shrinks the allocation to that of [`Self::with_capacity`], and keeps the packets.
    pub fn set_capacity(&mut self, bytes: usize) {
        fn fit<T>(list: &mut Vec<T>, capacity: usize) {
            list.shrink_to(capacity);
            list.reserve_exact(capacity.saturating_sub(list.len()));
        }
        fit(&mut self.bytes, bytes);
        fit(&mut self.ends, bytes.div_ceil(PACKET_MIN_BYTES));
    }

    /// Returns the memory that the packets do not use, and keeps the allocation.
    pub fn release_unused(&mut self) {
        release_spare(&mut self.bytes);
        release_spare(&mut self.ends);
    }

    /// Adds a packet at the end.
    pub fn push(&mut self, packet: &[u8]) {
        self.bytes.extend_from_slice(packet);
        self.ends.push(self.bytes.len());
        self.charged += packet.len().max(PACKET_MIN_BYTES);
    }

    /// Moves all packets of `other` to the end of this list.
    pub fn append(&mut self, other: &mut Self) {
        let base = self.bytes.len();
        self.bytes.append(&mut other.bytes);
        self.ends.extend(other.ends.drain(..).map(|end| base + end));
        self.charged += std::mem::take(&mut other.charged);
    }

    /// Removes the first `count` packets.
    pub fn remove_first(&mut self, count: usize) {
        let removed = self.iter().take(count);
        self.charged -= (removed.map(|packet| packet.len().max(PACKET_MIN_BYTES))).sum::<usize>();
        let bytes = self.ends.drain(..count).next_back().unwrap_or(0);
        self.bytes.drain(..bytes);
        for end in &mut self.ends {
            *end -= bytes;
        }
    }

    /// Removes all packets and keeps the allocation.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
        self.charged = 0;
    }

    /// The size accounted against a limit, with short packets rounded up.
    pub fn charged(&self) -> usize {
        self.charged
    }

    /// Number of packets.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Total size of the packets.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Addresses and capacities of the allocations.
    #[cfg(test)]
    pub(super) fn memory(&self) -> [usize; 4] {
        let (bytes, ends) = (&self.bytes, &self.ends);
        [
            bytes.as_ptr().addr(),
            bytes.capacity(),
            ends.as_ptr().addr(),
            ends.capacity(),
        ]
    }

    /// The packets in order.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |&end| {
            let packet = &self.bytes[start..end];
            start = end;
            packet
        })
    }
}
