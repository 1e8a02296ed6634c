//! The frame header: 64 bytes, little-endian.
//!
//! ```text
//!  0  magic "KMRI"      4  version u16        6  kind u16          8  packing u32      12  payload_len u32
//! 16  generation u64   24  epoch u64         32  sequence u64     40  payload_checksum u64
//! 48  session u64      56  header_checksum u64, xxh3-64 of the bytes before it
//! ```
//! `compression` is 0, or a [`Codec`] number if the frame kind allows compression. `payload_len` and `payload_checksum` describe
//! the payload after compression.

use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use super::compression::{Codec, CompressionError};
use super::limits::{FRAME_VERSION, HEADER_BYTES, MAX_PAYLOAD};

const MAGIC: [u8; 4] = *b"KMRI";
const CHECKED_BYTES: usize = 56;

/// The type of a frame. Each description begins with the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u16)]
pub enum FrameKind {
    /// Primary: identifies the node and the guest, and carries the machine fingerprint.
    Hello = 1,
    /// Secondary: accepts the connection and describes its replica.
    Welcome = 2,
    /// Secondary: refuses the connection with a reason.
    Refuse = 3,
    /// Primary: starts an initial sync. The replica is invalid until the next complete transaction.
    SyncBegin = 4,
    /// Primary: initial sync pages, which the secondary applies without staging.
    SyncPages = 5,
    /// Primary: a transaction starts.
    Begin = 6,
    /// Primary: pages of the transaction.
    Pages = 7,
    /// Primary: a piece of the transaction's device state.
    DeviceState = 8,
    /// Primary: the epoch's outgoing packets, buffered until its ack.
    Outputs = 9,
    /// Primary: the transaction is complete; counts and digest.
    Commit = 10,
    /// Secondary: acknowledges a complete epoch.
    Ack = 12,
    /// Primary: transfers the stopped guest after the last checkpoint was acknowledged. For a role reversal, the payload is
    /// the target's new generation.
    Handover = 13,
    /// Secondary: acknowledges `Handover`.
    HandoverAck = 14,
    /// Secondary: declares its replica of this generation outdated or discarded.
    OutdateNotice = 15,
    /// Primary: the guest powered off, which ends its generation.
    End = 16,
    /// Secondary: acknowledges `End` and will not resume the guest.
    EndAck = 17,
    /// Primary: a copy of a packet that the guest received since the last checkpoint.
    Input = 18,
    /// Primary: page deltas against the previous epoch.
    Deltas = 19,
    /// Primary: a device state delta against the previous epoch.
    DeviceDelta = 20,
    /// Primary: the first frame, with the primary's session nonce.
    Call = 21,
    /// Secondary: its session nonce. Later frames must carry the session ID derived from both nonces.
    Challenge = 22,
    /// Either node: shows liveness on an idle link. A secondary that is applying a transaction sets its generation and
    /// epoch. A primary that wants a heartbeat in reply sets its generation, and that reply has epoch 1.
    /// Otherwise both are 0.
    Heartbeat = 23,
    /// Primary: a piece of device state for a test restore. It matches the initial sync pages sent so far.
    TrialState = 24,
    /// Primary: ends the device state and requests the test restore. No pages are sent until the result arrives.
    Trial = 25,
    /// Secondary: the result of the test restore.
    TrialResult = 26,
    /// Primary: the epoch's disk writes.
    DiskWrites = 27,
    /// Primary: asks the secondary to prepare for a switchover with role reversal. The payload is the target's new
    /// generation, as in `Handover`.
    Prepare = 28,
    /// Secondary: dirty tracking is active and will cover every write after the guest resumes.
    Prepared = 29,
    /// Secondary: the identity and dirty bitmap of one of its disk replicas.
    DiskMarks = 30,
    /// Primary: assigns new identities to the disk replicas. They are inconsistent until the next epoch arrives.
    DiskBegin = 31,
    /// Primary: disk resync data, outside any epoch.
    DiskCopy = 32,
    /// Secondary: the oldest outstanding resync batch is on stable storage.
    DiskCopied = 33,
    /// Secondary: this epoch's disk writes are on stable storage.
    DiskStored = 34,
    /// Secondary: asks for the running guest's definition, in reply to `Hello`.
    DefinitionRequest = 35,
    /// Primary: the guest's hardware and the digests of its boot files, as JSON.
    Definition = 36,
    /// Secondary: asks for the boot file whose digest is the payload.
    BootFileRequest = 37,
    /// Primary: a piece of the requested boot file.
    BootFile = 38,
    /// Primary: asks the secondary to prepare a drive change, as JSON. The epoch field numbers the request.
    DriveChange = 43,
    /// Secondary: an empty payload if it has prepared that request, and otherwise the reason why it has not.
    DriveChangeResult = 44,
    /// Primary: the following transactions come from the guest with the changed drive.
    DriveChangeCommit = 45,
    /// Primary: abandons the drive change.
    DriveChangeCancel = 46,
    /// Primary: the chunks of one disk that have changed since one backup, outside any epoch.
    DiskChanges = 47,
    /// Primary: the guest's further source addresses, outside any epoch.
    Addresses = 48,
    /// Primary: asks the secondary to run the follower from the preceding checkpoint.
    Follow = 50,
    /// Primary: an outgoing packet of the current epoch, for comparison with the follower's output.
    Candidate = 51,
    /// Secondary: the follower's state covers this many further candidates.
    Matched = 52,
    /// Secondary: no further candidate of this epoch will match. The payload is the reason, as JSON.
    Unmatched = 53,
    /// Primary: asks for the digests of a range of the replica's pages, between two transactions.
    ScrubRequest = 60,
    /// Secondary: those digests, after it has applied all earlier transactions.
    ScrubDigests = 61,
    /// Secondary: allows references on this connection, after its first transaction.
    ReferenceKey = 62,
    /// Primary: pages of the transaction that equal blocks which the secondary has.
    References = 63,
    /// Primary: blocks for the window, from disk writes of the open epoch.
    Blocks = 64,
    /// Primary: asks the secondary to read blocks from its disk replica into the window.
    ReadRequest = 65,
    /// Secondary: the digests of those blocks. The epoch field is the number of the first one.
    ReadDigests = 66,
    /// Either node: it has recorded a sync point. The epoch field is the point, and the payload is the number of the disk.
    SyncPoint = 67,
}

impl FrameKind {
    /// Whether this frame is part of a transaction and goes to an [`super::Assembler`].
    pub fn is_transaction(self) -> bool {
        matches!(
            self,
            Self::Begin
                | Self::Pages
                | Self::Deltas
                | Self::References
                | Self::DeviceState
                | Self::DeviceDelta
                | Self::DiskWrites
                | Self::Outputs
                | Self::Commit
        )
    }

    /// Whether the payload may be compressed. Only bulk frames qualify, so handshake frames never need decompression.
    pub fn may_be_compressed(self) -> bool {
        matches!(
            self,
            Self::SyncPages
                | Self::Pages
                | Self::Deltas
                | Self::DeviceState
                | Self::DeviceDelta
                | Self::DiskWrites
                | Self::DiskCopy
                | Self::Blocks
                | Self::Outputs
        )
    }

    pub(super) fn from_wire(found: u16) -> Option<Self> {
        Some(match found {
            1 => Self::Hello,
            2 => Self::Welcome,
            3 => Self::Refuse,
            4 => Self::SyncBegin,
            5 => Self::SyncPages,
            6 => Self::Begin,
            7 => Self::Pages,
            8 => Self::DeviceState,
            9 => Self::Outputs,
            10 => Self::Commit,
            12 => Self::Ack,
            13 => Self::Handover,
            14 => Self::HandoverAck,
            15 => Self::OutdateNotice,
            16 => Self::End,
            17 => Self::EndAck,
            18 => Self::Input,
            19 => Self::Deltas,
            20 => Self::DeviceDelta,
            21 => Self::Call,
            22 => Self::Challenge,
            23 => Self::Heartbeat,
            24 => Self::TrialState,
            25 => Self::Trial,
            26 => Self::TrialResult,
            27 => Self::DiskWrites,
            28 => Self::Prepare,
            29 => Self::Prepared,
            30 => Self::DiskMarks,
            31 => Self::DiskBegin,
            32 => Self::DiskCopy,
            33 => Self::DiskCopied,
            34 => Self::DiskStored,
            35 => Self::DefinitionRequest,
            36 => Self::Definition,
            37 => Self::BootFileRequest,
            38 => Self::BootFile,
            43 => Self::DriveChange,
            44 => Self::DriveChangeResult,
            45 => Self::DriveChangeCommit,
            46 => Self::DriveChangeCancel,
            47 => Self::DiskChanges,
            48 => Self::Addresses,
            50 => Self::Follow,
            51 => Self::Candidate,
            52 => Self::Matched,
            53 => Self::Unmatched,
            60 => Self::ScrubRequest,
            61 => Self::ScrubDigests,
            62 => Self::ReferenceKey,
            63 => Self::References,
            64 => Self::Blocks,
            65 => Self::ReadRequest,
            66 => Self::ReadDigests,
            67 => Self::SyncPoint,
            _ => return None,
        })
    }
}

/// An invalid frame. Every such error is fatal to the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum FrameError {
    /// The peer uses another protocol, or the stream has lost frame alignment.
    #[error("frame starts with {found:02x?}, expected {MAGIC:02x?} (\"KMRI\")")]
    Magic {
        /// The first four bytes.
        found: [u8; 4],
    },
    /// The peer uses a different protocol version.
    #[error(
        "the peer uses protocol version {found}, expected {FRAME_VERSION}: install the same Kemari version on both hosts"
    )]
    Version {
        /// The peer's version.
        found: u16,
    },
    /// The header was corrupted in transit.
    #[error("header checksum is {found:#018x}, expected {expected:#018x}")]
    HeaderChecksum {
        /// Computed from the bytes received.
        expected: u64,
        /// Read from the header.
        found: u64,
    },
    /// The frame kind is unknown.
    #[error("frame kind {found} is unknown to protocol version {FRAME_VERSION}")]
    Kind {
        /// The number found.
        found: u16,
    },
    /// The codec is unknown or not allowed for this frame kind.
    #[error("{kind:?} frame has unsupported compression codec {found}")]
    UnsupportedCodec {
        /// The frame's kind.
        kind: FrameKind,
        /// The number found.
        found: u32,
    },
    /// The payload exceeds the size limit.
    #[error("payload of {found} bytes, expected at most {MAX_PAYLOAD}")]
    PayloadTooLong {
        /// The length found, in bytes.
        found: u32,
    },
    /// The payload was corrupted in transit.
    #[error(
        "{kind:?} frame {sequence}: payload checksum is {found:#018x}, expected {expected:#018x}"
    )]
    PayloadChecksum {
        /// The frame's kind.
        kind: FrameKind,
        /// The sequence number.
        sequence: u64,
        /// Read from the header.
        expected: u64,
        /// Computed from the payload received.
        found: u64,
    },
    /// Decompression failed.
    #[error("failed to decompress the payload of {kind:?} frame {sequence}")]
    Decompression {
        /// The frame's kind.
        kind: FrameKind,
        /// The sequence number.
        sequence: u64,
        /// The underlying error.
        source: CompressionError,
    },
    /// A frame was lost, repeated or reordered.
    #[error("{kind:?} frame has sequence number {found}, expected {expected}")]
    Sequence {
        /// The frame's kind.
        kind: FrameKind,
        /// The expected sequence number.
        expected: u64,
        /// Read from the header.
        found: u64,
    },
    /// The session ID does not match this connection.
    #[error(
        "{kind:?} frame {sequence} belongs to another connection: it was replayed or misrouted"
    )]
    Session {
        /// The frame's kind.
        kind: FrameKind,
        /// The sequence number.
        sequence: u64,
    },
    /// A handshake frame has the wrong kind or nonce length.
    #[error("invalid handshake frame {found:?}, expected {expected:?} with a 16-byte nonce")]
    TransactionHeader {
        /// The expected kind.
        expected: FrameKind,
        /// The received kind.
        found: FrameKind,
    },
}

/// The variable fields of a frame header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The frame's kind.
    pub kind: FrameKind,
    /// The compression codec, or `None` if uncompressed.
    pub compression: Option<Codec>,
    /// Length of the payload on the wire, in bytes.
    pub payload_len: u32,
    /// The generation that the frame belongs to.
    pub generation: u64,
    /// The epoch that the frame belongs to.
    pub epoch: u64,
    /// Sequence number. Each direction of a connection counts from 0.
    pub sequence: u64,
    /// xxh3-64 of the payload on the wire.
    pub payload_checksum: u64,
    /// The connection that the frame belongs to ([`super::session()`]).
    pub session: u64,
}

impl Header {
    /// Builds an `Ack` header for tests.
    #[cfg(test)]
    pub(crate) fn forged_ack(generation: u64, epoch: u64) -> Self {
        Self {
            kind: FrameKind::Ack,
            compression: None,
            payload_len: 0,
            generation,
            epoch,
            sequence: 0,
            session: 0,
            payload_checksum: 0,
        }
    }

    /// Serializes the header. Only `wire` builds frames, so no other module can create an `Ack`.
    pub(crate) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0..4].copy_from_slice(&MAGIC);
        bytes[4..6].copy_from_slice(&FRAME_VERSION.to_le_bytes());
        bytes[6..8].copy_from_slice(&(self.kind as u16).to_le_bytes());
        let compression = self.compression.map_or(0, |codec| codec as u32);
        bytes[8..12].copy_from_slice(&compression.to_le_bytes());
        bytes[12..16].copy_from_slice(&self.payload_len.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.generation.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.epoch.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.sequence.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.payload_checksum.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.session.to_le_bytes());
        let checksum = xxh3_64(&bytes[..CHECKED_BYTES]);
        bytes[CHECKED_BYTES..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Reads and checks a header.
    ///
    /// # Errors
    /// [`FrameError`] if the header is invalid for this protocol version.
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, FrameError> {
        let magic = field::<4>(bytes, 0);
        if magic != MAGIC {
            return Err(FrameError::Magic { found: magic });
        }
        let version = u16::from_le_bytes(field(bytes, 4));
        if version != FRAME_VERSION {
            return Err(FrameError::Version { found: version });
        }
        let expected = xxh3_64(&bytes[..CHECKED_BYTES]);
        let found = u64::from_le_bytes(field(bytes, CHECKED_BYTES));
        if found != expected {
            return Err(FrameError::HeaderChecksum { expected, found });
        }
        let kind_number = u16::from_le_bytes(field(bytes, 6));
        let kind =
            FrameKind::from_wire(kind_number).ok_or(FrameError::Kind { found: kind_number })?;
        let compression = match u32::from_le_bytes(field(bytes, 8)) {
            0 => None,
            1 if kind.may_be_compressed() => Some(Codec::Lz4),
            2 if kind.may_be_compressed() => Some(Codec::Zstd),
            found => return Err(FrameError::UnsupportedCodec { kind, found }),
        };
        let payload_len = u32::from_le_bytes(field(bytes, 12));
        if payload_len as usize > MAX_PAYLOAD {
            return Err(FrameError::PayloadTooLong { found: payload_len });
        }
        Ok(Self {
            kind,
            compression,
            payload_len,
            generation: u64::from_le_bytes(field(bytes, 16)),
            epoch: u64::from_le_bytes(field(bytes, 24)),
            sequence: u64::from_le_bytes(field(bytes, 32)),
            payload_checksum: u64::from_le_bytes(field(bytes, 40)),
            session: u64::from_le_bytes(field(bytes, 48)),
        })
    }
}

fn field<const N: usize>(bytes: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut field = [0; N];
    field.copy_from_slice(&bytes[at..at + N]);
    field
}

/// A complete frame with verified checksums and sequence number.
#[derive(Debug, Clone, Copy)]
pub struct Frame<'a> {
    /// Its header.
    pub header: Header,
    /// The decompressed payload.
    pub payload: &'a [u8],
}

#[cfg(test)]
mod tests;
