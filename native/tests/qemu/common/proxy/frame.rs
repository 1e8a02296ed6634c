//! Minimal frame parsing and traffic counters for the proxy.

use std::io::{self, Read};

use xxhash_rust::xxh3::xxh3_64;

/// Frame types that the proxy inspects (`native/src/wire/frame.rs`).
pub(super) const HELLO: u16 = 1;
pub(super) const SYNC_BEGIN: u16 = 4;
pub(super) const BEGIN: u16 = 6;
pub(super) const OUTPUTS: u16 = 9;
pub(super) const COMMIT: u16 = 10;
pub(super) const ACK: u16 = 12;
pub(super) const HANDOVER: u16 = 13;
pub(super) const HANDOVER_ACK: u16 = 14;
pub(super) const END: u16 = 16;
pub(super) const END_ACK: u16 = 17;
const DEVICE_STATE: u16 = 8;
const INPUT: u16 = 18;
const DEVICE_DELTA: u16 = 20;
pub(super) const HEARTBEAT: u16 = 23;
pub(super) const HEADER_BYTES: usize = 64;

/// One frame, header and payload.
pub(super) struct Frame {
    pub(super) bytes: Vec<u8>,
    pub(super) kind: u16,
    pub(super) epoch: u64,
}

impl Frame {
    pub(super) fn read(from: &mut impl Read) -> io::Result<Self> {
        let mut bytes = vec![0; HEADER_BYTES];
        from.read_exact(&mut bytes)?;
        let kind = u16::from_le_bytes(field(&bytes, 6));
        let length = u32::from_le_bytes(field(&bytes, 12));
        let epoch = u64::from_le_bytes(field(&bytes, 24));
        bytes.resize(HEADER_BYTES + length as usize, 0);
        from.read_exact(&mut bytes[HEADER_BYTES..])?;
        Ok(Self { bytes, kind, epoch })
    }

    /// Makes a `Hello` offer only the protocol versions from 11 to `version`.
    pub(super) fn limit_protocol(&mut self, version: u16) {
        let payload = self.bytes.split_off(HEADER_BYTES);
        let mut hello: serde_json::Value = serde_json::from_slice(&payload).expect("a Hello");
        hello["protocol"] = 11.into();
        hello["protocol_max"] = version.into();
        let payload = hello.to_string().into_bytes();
        let length = u32::try_from(payload.len()).expect("a frame is small");
        self.bytes[12..16].copy_from_slice(&length.to_le_bytes());
        self.bytes[40..48].copy_from_slice(&xxh3_64(&payload).to_le_bytes());
        let checksum = xxh3_64(&self.bytes[..56]);
        self.bytes[56..].copy_from_slice(&checksum.to_le_bytes());
        self.bytes.extend(payload);
    }

    /// Whether a heartbeat is a prompt or its answer. A late ack causes them, so their number depends on the machine's load.
    pub(super) fn is_prompt(&self) -> bool {
        let generation = u64::from_le_bytes(field(&self.bytes, 16));
        (generation == 0) != (self.epoch == 0)
    }

    /// Whether the payload is uncompressed.
    pub(super) fn is_plain(&self) -> bool {
        u32::from_le_bytes(field(&self.bytes, 8)) == 0
    }
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("within the header")
}

/// Counters of the traffic to the secondary.
#[derive(Debug, Clone, Copy, Default)]
pub struct Forwarded {
    /// Bytes of all frames.
    pub bytes: usize,
    /// Transactions.
    pub commits: usize,
    /// Total size of the mirrored inbound packets.
    pub input_bytes: usize,
    /// Compressed frames.
    pub compressed: usize,
    /// Transactions with a full device state.
    pub whole_device_states: usize,
    /// Transactions with a device state delta.
    pub changed_device_states: usize,
    /// Total size of those deltas.
    pub changed_device_bytes: usize,
}

impl Forwarded {
    pub(super) fn add(&mut self, frame: &Frame) {
        self.bytes += frame.bytes.len();
        self.compressed += usize::from(!frame.is_plain());
        match frame.kind {
            COMMIT => self.commits += 1,
            INPUT => self.input_bytes += frame.bytes.len() - HEADER_BYTES,
            DEVICE_STATE => self.whole_device_states += 1,
            DEVICE_DELTA => {
                self.changed_device_states += 1;
                self.changed_device_bytes += frame.bytes.len() - HEADER_BYTES;
            }
            _ => {}
        }
    }
}
