//! The payload of `DiskWrites`: the guest's disk writes and flushes of one epoch, in order.
//!
//! ```text
//! entry*
//! entry  kind u8, disk u8, 0 u16, length u32, offset u64, then length bytes if kind is 1
//! kind   1 data, 2 write zeroes, 3 write zeroes with unmap, 4 flush (offset and length 0), 5 discard, 6 data with references
//! ```
//! An entry of kind 6 has one item for each block of 4 KiB: a [`Reference`], or the source `0xffffffff` and the block.
//!
//! The encoder splits long data and zero ranges into several entries.

use std::ops::Range;

use bytes::Bytes;
use thiserror::Error;

use super::cursor::Cursor;
use super::limits::{DISK_WRITES_PER_FRAME, PAGE_BYTES};
use super::references::{Reference, ReferenceError};
use super::resolver::{NO_SOURCE, Resolver};
use crate::disk::{Buffer, Content, Writes};

/// Size of an entry without its data, in bytes.
const ENTRY_BYTES: usize = 16;

const DATA: u8 = 1;
const ZEROES: u8 = 2;
const UNMAPPED: u8 = 3;
const FLUSH: u8 = 4;
const DISCARD: u8 = 5;
const REFERENCES: u8 = 6;

/// An invalid `DiskWrites` payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum DiskWritesError {
    /// The payload ends within an entry.
    #[error("disk write entry is truncated")]
    Truncated,
    /// An entry has an unknown kind.
    #[error("disk write entry has unknown kind {found}")]
    Kind {
        /// The received kind.
        found: u8,
    },
    /// A reference cannot be resolved.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The guest has no such disk.
    #[error("write refers to disk {found}, which the guest does not have")]
    Disk {
        /// The number found.
        found: u8,
    },
    /// The write is empty or extends beyond the disk.
    #[error("invalid write of {length} bytes at offset {offset} on disk {disk} ({bytes} bytes)")]
    OutOfBounds {
        /// Disk index.
        disk: u8,
        /// Start of the write, in bytes.
        offset: u64,
        /// Length of the write, in bytes.
        length: u32,
        /// Size of the disk, in bytes.
        bytes: u64,
    },
}

/// An entry to send. It shares its data with the write buffer.
#[derive(Debug)]
pub(super) struct EncodedEntry {
    pub(super) header: [u8; ENTRY_BYTES],
    pub(super) data: Bytes,
}

impl EncodedEntry {
    /// The entry's bytes in wire order.
    pub(super) fn parts(&self) -> [&[u8]; 2] {
        [&self.header, &self.data]
    }

    /// Replaces the blocks of a write for which `refer` returns a reference.
    pub(super) fn refer(&mut self, refer: impl FnOnce(&Bytes) -> Vec<Option<Reference>>) {
        let (blocks @ [_, ..], []) = self.data.as_chunks::<PAGE_BYTES>() else {
            return;
        };
        let references = refer(&self.data);
        if references.iter().all(Option::is_none) {
            return;
        }
        let mut items = Vec::new();
        for (block, reference) in blocks.iter().zip(references) {
            if let Some(reference) = reference {
                reference.encode(&mut items);
            } else {
                items.extend_from_slice(&NO_SOURCE.to_le_bytes());
                items.extend_from_slice(block);
            }
        }
        (self.header[0], self.data) = (REFERENCES, items.into());
    }
}

/// Encodes `writes` and calls `send` with the entries of each payload.
///
/// # Panics
/// If the guest has more than 256 disks.
pub(super) fn encode(writes: &Writes, mut send: impl FnMut(&mut [EncodedEntry])) {
    let (mut payload, mut payload_bytes) = (Vec::new(), 0);
    let mut entry = |kind, disk: usize, range: Range<u64>, data: Bytes| {
        if payload_bytes + ENTRY_BYTES + data.len() > DISK_WRITES_PER_FRAME {
            send(&mut payload);
            payload.clear();
            payload_bytes = 0;
        }
        let length = u32::try_from(range.end - range.start).expect("long ranges were split");
        let mut header = [0; ENTRY_BYTES];
        header[0] = kind;
        header[1] = u8::try_from(disk).expect("at most 256 disks");
        header[4..8].copy_from_slice(&length.to_le_bytes());
        header[8..].copy_from_slice(&range.start.to_le_bytes());
        payload_bytes += ENTRY_BYTES + data.len();
        payload.push(EncodedEntry { header, data });
    };
    for segment in writes.segments() {
        for (disk, part) in segment.disks.iter().enumerate() {
            for (range, content) in part.written.iter() {
                match content {
                    Content::Data(bytes) => {
                        let max_bytes = DISK_WRITES_PER_FRAME - ENTRY_BYTES;
                        let max_bytes = max_bytes - max_bytes % BLOCK_MAX_BYTES;
                        let mut from = range.start;
                        for piece in bytes.chunks(max_bytes) {
                            let end = from + piece.len() as u64;
                            entry(DATA, disk, from..end, bytes.slice_ref(piece));
                            from = end;
                        }
                    }
                    Content::Zeroes { .. } | Content::Discarded => {
                        let kind = match content {
                            Content::Discarded => DISCARD,
                            Content::Zeroes { unmap: false } => ZEROES,
                            _ => UNMAPPED,
                        };
                        for from in range.clone().step_by(ZEROES_MAX_BYTES) {
                            let end = range.end.min(from + ZEROES_MAX_BYTES as u64);
                            entry(kind, disk, from..end, Bytes::new());
                        }
                    }
                }
            }
        }
        for (disk, part) in segment.disks.iter().enumerate() {
            if part.flushed {
                entry(FLUSH, disk, 0..0, Bytes::new());
            }
        }
    }
    if !payload.is_empty() {
        send(&mut payload);
    }
}

/// Like [`encode`], but passes each payload as the receiver sees it.
#[cfg(test)]
pub(crate) fn encode_contiguous(writes: &Writes, mut send: impl FnMut(&[u8])) {
    encode(writes, |entries| {
        let parts: Vec<&[u8]> = entries.iter().flat_map(EncodedEntry::parts).collect();
        send(&parts.concat());
    });
}

/// Decodes a payload and appends it to `writes`. `disks` holds the size of each disk in bytes.
///
/// # Errors
/// [`DiskWritesError`] if the payload is malformed. `writes` may then contain part of it.
pub fn decode(payload: &[u8], disks: &[u64], writes: &mut Writes) -> Result<(), DiskWritesError> {
    decode_with(payload, disks, writes, None)
}

/// Like [`decode`]. Only a `resolver` admits references.
pub(super) fn decode_with(
    payload: &[u8],
    disks: &[u64],
    writes: &mut Writes,
    mut resolver: Option<Resolver<'_>>,
) -> Result<(), DiskWritesError> {
    // References must not let one frame take more memory than its data would.
    let mut referenced_bytes = 0;
    let mut cursor = Cursor::new(payload);
    while !cursor.rest().is_empty() {
        let entry = Entry::decode(&mut cursor).ok_or(DiskWritesError::Truncated)?;
        let disk = usize::from(entry.disk);
        let bytes = *disks
            .get(disk)
            .ok_or(DiskWritesError::Disk { found: entry.disk })?;
        let range = entry.range(bytes)?;
        match entry.kind {
            DATA => {
                let data = cursor
                    .take(entry.length as usize)
                    .ok_or(DiskWritesError::Truncated)?;
                // Copy into a buffer that the storage backend accepts. This also avoids retaining the whole frame.
                let mut own = Buffer::for_write(data.len());
                own.copy_from_slice(data);
                writes.write(disk, range.start, Bytes::from_owner(own));
            }
            REFERENCES => {
                let length = entry.length as usize;
                referenced_bytes += length;
                let is_valid =
                    length.is_multiple_of(PAGE_BYTES) && referenced_bytes <= DISK_WRITES_PER_FRAME;
                let resolver = resolver
                    .as_mut()
                    .filter(|_| is_valid)
                    .ok_or(ReferenceError::Invalid)?;
                writes.write(
                    disk,
                    range.start,
                    resolver.write(&mut cursor, length / PAGE_BYTES)?,
                );
            }
            ZEROES | UNMAPPED => writes.zero(disk, range, entry.kind == UNMAPPED),
            DISCARD => writes.put(disk, range, Content::Discarded),
            FLUSH => writes.flush(disk),
            found => return Err(DiskWritesError::Kind { found }),
        }
    }
    Ok(())
}

struct Entry {
    kind: u8,
    disk: u8,
    length: u32,
    offset: u64,
}

impl Entry {
    fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let [kind, disk] = cursor.take(2)? else {
            return None;
        };
        let _ = cursor.u16()?;
        Some(Self {
            kind: *kind,
            disk: *disk,
            length: cursor.u32()?,
            offset: cursor.u64()?,
        })
    }

    fn range(&self, bytes: u64) -> Result<Range<u64>, DiskWritesError> {
        let end = self.offset.checked_add(self.length.into());
        let end = end.filter(|&end| end <= bytes && (self.length > 0 || self.kind == FLUSH));
        let end = end.ok_or(DiskWritesError::OutOfBounds {
            disk: self.disk,
            offset: self.offset,
            length: self.length,
            bytes,
        })?;
        Ok(self.offset..end)
    }
}

/// Largest supported disk block size. Data is split at multiples of it.
const BLOCK_MAX_BYTES: usize = 64 << 10;
/// Longest zero range in one entry.
const ZEROES_MAX_BYTES: usize = 1 << 30;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const DISKS: [u64; 2] = [1 << 33, 4 << 20];

    #[derive(Debug, Clone)]
    enum Step {
        Write(usize, u64, usize, u8),
        Zero(usize, Range<u64>, bool),
        Flush(usize),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let disk = 0..DISKS.len();
        let step =
            prop_oneof![
                (disk.clone(), 0..2u64 << 20, 1..2usize << 20, any::<u8>())
                    .prop_map(|(disk, at, length, byte)| Step::Write(disk, at, length, byte)),
                (disk.clone(), 0..4u64 << 20, any::<bool>())
                    .prop_map(|(disk, at, unmap)| Step::Zero(disk, at..DISKS[disk], unmap)),
                disk.prop_map(Step::Flush),
            ];
        prop::collection::vec(step, 0..12)
    }

    fn written(steps: &[Step]) -> Writes {
        let mut writes = Writes::new(DISKS.len());
        for step in steps {
            match step.clone() {
                Step::Write(disk, at, length, byte) => {
                    let data = vec![byte; length];
                    writes.write(disk, at, data.into());
                }
                Step::Zero(disk, range, unmap) => writes.zero(disk, range, unmap),
                Step::Flush(disk) => writes.flush(disk),
            }
        }
        writes
    }

    /// Returns the disk contents and the flush flag after each segment.
    fn states(writes: &Writes, disk: usize) -> Vec<(Vec<u8>, bool)> {
        let mut state = vec![0xee; 4 << 20];
        let segments = writes.segments().iter();
        segments
            .map(|segment| {
                segment.disks[disk].written.overlay(0, &mut state);
                (state.clone(), segment.disks[disk].flushed)
            })
            .collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn writes_round_trip_in_order(steps in steps()) {
            let writes = written(&steps);
            let mut back = Writes::new(DISKS.len());
            let mut failed = None;
            encode_contiguous(&writes, |payload| {
                assert!(payload.len() <= DISK_WRITES_PER_FRAME);
                failed = failed.take().or(decode(payload, &DISKS, &mut back).err());
            });
            prop_assert_eq!(failed, None);
            for disk in 0..DISKS.len() {
                prop_assert!(states(&writes, disk) == states(&back, disk));
            }
        }

        #[test]
        fn random_input_does_not_panic(payload in prop::collection::vec(0..6u8, 0..200)) {
            let mut writes = Writes::new(DISKS.len());
            let _ = decode(&payload, &DISKS, &mut writes);
        }
    }

    #[test]
    fn invalid_entries_return_specific_errors() {
        let decode = |bytes: &[u8]| {
            let mut writes = Writes::new(1);
            decode(bytes, &[4096], &mut writes).expect_err("malformed")
        };
        let entry = |kind, disk, length: u32, offset: u64| {
            let mut bytes = vec![kind, disk, 0, 0];
            bytes.extend(length.to_le_bytes());
            bytes.extend(offset.to_le_bytes());
            bytes
        };
        assert_eq!(decode(&[DATA]), DiskWritesError::Truncated);
        assert_eq!(decode(&entry(DATA, 0, 512, 0)), DiskWritesError::Truncated);
        assert_eq!(
            decode(&entry(9, 0, 512, 0)),
            DiskWritesError::Kind { found: 9 }
        );
        assert_eq!(
            decode(&entry(FLUSH, 1, 0, 0)),
            DiskWritesError::Disk { found: 1 }
        );
        for (length, offset) in [(512, 4096), (8192, 0), (0, 0), (512, u64::MAX)] {
            let refused = decode(&entry(ZEROES, 0, length, offset));
            assert!(
                matches!(refused, DiskWritesError::OutOfBounds { .. }),
                "{refused}"
            );
        }
    }
}
