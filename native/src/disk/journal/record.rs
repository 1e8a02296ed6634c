//! The format of the journal.
//!
//! ```text
//! file    8 magic, record*
//! record  kind u8, disk u8, offset u64, length u64, payload, u64 xxh3 of the record, seeded with the previous checksum
//! ```
//! The journal ends before the first invalid record. The chained checksums exclude stale records behind a torn one.

use std::ops::Range;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::disk::backend::buffer::Buffer;
use crate::disk::writeback::extents::Content;

/// The last byte is the version.
pub const MAGIC: &[u8] = b"KEMARIj1";

/// `offset` is the size. The payload has `length` bytes: the stamp and the name.
const DISK: u8 = 1;
/// The payload has `length` bytes.
const DATA: u8 = 2;
const ZEROES: u8 = 3;
const UNMAPPED: u8 = 4;
const DISCARD: u8 = 5;
const FLUSH: u8 = 6;
const CUT: u8 = 7;
const MERGING: u8 = 8;

/// A shared disk at the time of the failover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// The backend name.
    pub name: String,
    pub bytes: u64,
    /// The stamp of an image file, or 0 if the backend has none.
    pub stamp: u128,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The next disk of the journal. These records precede all others.
    Disk(Origin),
    Change(usize, Range<u64>, Content),
    Flush(usize),
    /// Ends a batch.
    Cut,
    /// The merge of the next batch begins. All earlier batches are durable on the shared disks.
    Merging,
}

impl Record {
    /// Appends the record to `into`, and advances `checksum`.
    pub fn encode(&self, checksum: &mut u64, into: &mut Vec<u8>) {
        let described;
        let (kind, disk, offset, length, payload): (_, _, _, _, &[u8]) = match self {
            Self::Disk(Origin { name, bytes, stamp }) => {
                described = [&stamp.to_le_bytes(), name.as_bytes()].concat();
                (DISK, 0, *bytes, described.len() as u64, &described)
            }
            Self::Change(disk, range, content) => {
                let (kind, payload): (_, &[u8]) = match content {
                    Content::Data(data) => (DATA, data),
                    Content::Zeroes { unmap: false } => (ZEROES, &[]),
                    Content::Zeroes { unmap: true } => (UNMAPPED, &[]),
                    Content::Discarded => (DISCARD, &[]),
                };
                (kind, *disk, range.start, range.end - range.start, payload)
            }
            Self::Flush(disk) => (FLUSH, *disk, 0, 0, &[]),
            Self::Cut => (CUT, 0, 0, 0, &[]),
            Self::Merging => (MERGING, 0, 0, 0, &[]),
        };
        let start = into.len();
        into.extend([kind, u8::try_from(disk).expect("at most 256 disks")]);
        into.extend(offset.to_le_bytes());
        into.extend(length.to_le_bytes());
        into.extend_from_slice(payload);
        *checksum = xxh3_64_with_seed(&into[start..], *checksum);
        into.extend(checksum.to_le_bytes());
    }

    /// Takes the next record from `input`, and advances `checksum`. Returns `None` and changes nothing at the end.
    pub fn decode(checksum: &mut u64, input: &mut &[u8]) -> Option<Self> {
        let (&[kind, disk], rest) = input.split_first_chunk()?;
        let (offset, rest) = number(rest)?;
        let (length, rest) = number(rest)?;
        let payload_bytes = if kind == DISK || kind == DATA {
            length
        } else {
            0
        };
        let (payload, rest) = rest.split_at_checked(usize::try_from(payload_bytes).ok()?)?;
        let checked = &input[..input.len() - rest.len()];
        let (stored, rest) = number(rest)?;
        if stored != xxh3_64_with_seed(checked, *checksum) {
            return None;
        }
        let range = offset..offset.checked_add(length)?;
        let change = |content| Self::Change(disk.into(), range, content);
        let record = match kind {
            DISK => {
                let (stamp, name) = payload.split_first_chunk()?;
                Self::Disk(Origin {
                    name: str::from_utf8(name).ok()?.to_owned(),
                    bytes: offset,
                    stamp: u128::from_le_bytes(*stamp),
                })
            }
            DATA => change(aligned(payload)),
            ZEROES => change(Content::Zeroes { unmap: false }),
            UNMAPPED => change(Content::Zeroes { unmap: true }),
            DISCARD => change(Content::Discarded),
            FLUSH => Self::Flush(disk.into()),
            CUT => Self::Cut,
            MERGING => Self::Merging,
            _ => return None,
        };
        (*checksum, *input) = (stored, rest);
        Some(record)
    }
}

fn number(input: &[u8]) -> Option<(u64, &[u8])> {
    let (bytes, rest) = input.split_first_chunk()?;
    Some((u64::from_le_bytes(*bytes), rest))
}

/// Copies `data` into memory that a backend accepts.
pub fn aligned(data: &[u8]) -> Content {
    let mut own = Buffer::new(data.len());
    own.copy_from_slice(data);
    Content::Data(Bytes::from_owner(own))
}
