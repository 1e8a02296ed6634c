//! Builds TCP packets for the unit tests and the simulator.

/// Offset of the IPv4 header: after the interface number, the virtio header and the Ethernet header.
pub(crate) const IP_AT: usize = 1 + 10 + 14;
pub(crate) const TCP_AT: usize = IP_AT + 20;
pub(crate) const PAYLOAD_AT: usize = TCP_AT + 32;

/// A segment with a timestamp option.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Tcp<'a> {
    pub(crate) port: u16,
    pub(crate) sequence: u32,
    pub(crate) ack: u32,
    pub(crate) flags: u8,
    pub(crate) timestamp: u32,
    pub(crate) payload: &'a [u8],
}

impl<'a> Tcp<'a> {
    pub(crate) fn data(sequence: u32, payload: &'a [u8]) -> Self {
        Self {
            port: 80,
            sequence,
            ack: 0,
            flags: 0x10,
            timestamp: 0,
            payload,
        }
    }

    pub(crate) fn packet(self) -> Vec<u8> {
        let length = u16::try_from(PAYLOAD_AT - IP_AT + self.payload.len()).expect("one packet");
        let mut packet = vec![0; IP_AT - 2];
        packet.extend([8, 0, 0x45, 0]);
        packet.extend(length.to_be_bytes());
        packet.extend([0, 0, 0x40, 0, 64, 6, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2]);
        packet.extend(self.port.to_be_bytes());
        packet.extend([0xc0, 0]);
        packet.extend(self.sequence.to_be_bytes());
        packet.extend(self.ack.to_be_bytes());
        packet.extend([0x80, self.flags, 0xff, 0xff, 0, 0, 0, 0, 1, 1, 8, 10]);
        packet.extend(self.timestamp.to_be_bytes());
        packet.extend([0; 4]);
        packet.extend(self.payload);
        packet
    }
}
