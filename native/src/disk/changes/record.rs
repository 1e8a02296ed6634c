//! The change record in memory. Performs no I/O.
//!
//! ```text
//! DiskChanges  disk u8, entry
//! entry        backup ID 16 bytes, chunk set (see `ChunkSet::encode`)
//! ```

use std::ops::Range;

use uuid::Uuid;

use super::chunk_set::{ChunkSet, next_word};
use crate::disk::writeback::write_buffer::WriteBuffer;
use crate::disk::writeback::writes::Writes;
use crate::limits::BACKUPS_RECORDED;

/// The chunks of a disk that may differ from one backup. Each entry is valid by itself.
#[derive(Debug)]
struct Entry {
    id: Uuid,
    changed: ChunkSet,
    /// The value of [`ChangeRecord::revision`] when the entry was last added or used.
    revision: u64,
}

impl Entry {
    fn encode(&self, to: &mut Vec<u8>) {
        to.extend_from_slice(self.id.as_bytes());
        self.changed.encode(to);
    }
}

fn decode_entry(bytes: &mut &[u8]) -> Option<(Uuid, ChunkSet)> {
    let (id, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some((Uuid::from_bytes(*id), ChunkSet::decode(bytes)?))
}

#[derive(Debug, Default)]
struct DiskRecord {
    /// In ascending order of revision.
    entries: Vec<Entry>,
    /// The generation that saved the entries, until the guest boots.
    saved_by: Option<u64>,
}

/// The changes of all disks of a guest since each of its recent backups.
#[derive(Debug)]
pub struct ChangeRecord {
    disks: Vec<DiskRecord>,
    revision: u64,
    generation: u64,
}

impl ChangeRecord {
    /// Creates an empty record for `disks` disks.
    pub fn new(disks: usize) -> Self {
        Self {
            disks: (0..disks).map(|_| DiskRecord::default()).collect(),
            revision: 0,
            generation: 0,
        }
    }

    /// The backups of `disk` that have an entry.
    pub fn backups(&self, disk: usize) -> Vec<Uuid> {
        let entries = self.disks[disk].entries.iter();
        entries.map(|entry| entry.id).collect()
    }

    /// Whether `disk` has an entry.
    pub fn tracks(&self, disk: usize) -> bool {
        !self.disks[disk].entries.is_empty()
    }

    /// Adds or replaces the entry of the backup `id`. Evicts the least recently used entry if the record is full.
    pub fn add(&mut self, disk: usize, id: Uuid, changed: ChunkSet) {
        let entries = &mut self.disks[disk].entries;
        entries.retain(|entry| entry.id != id);
        if entries.len() == BACKUPS_RECORDED {
            entries.remove(0);
        }
        self.revision += 1;
        entries.push(Entry {
            id,
            changed,
            revision: self.revision,
        });
    }

    /// Returns the changes since the backup `id`. This counts as a use, so that failed backups do not evict their base.
    pub fn since(&mut self, disk: usize, id: Uuid) -> Option<ChunkSet> {
        let mut entries = self.disks[disk].entries.iter();
        let changed = entries.find(|entry| entry.id == id)?.changed.clone();
        self.add(disk, id, changed.clone());
        Some(changed)
    }

    /// Records writes, zeroed ranges and discards.
    pub fn mark(&mut self, writes: &Writes) {
        for segment in writes.segments() {
            for (record, part) in self.disks.iter_mut().zip(&segment.disks) {
                for entry in &mut record.entries {
                    for (range, _) in part.written.iter() {
                        entry.changed.insert(&range);
                    }
                }
            }
        }
    }

    /// Drops the entries of `disk`.
    pub fn forget(&mut self, disk: usize) {
        self.disks[disk] = DiskRecord::default();
    }

    /// Drops all entries.
    pub fn clear(&mut self) {
        self.disks.fill_with(DiskRecord::default);
    }

    /// Records that the guest runs in `generation`. Drops loaded entries unless the preceding generation saved them. Any
    /// generation in between may have written to the disk, on any host and under any release.
    pub fn begin_generation(&mut self, generation: u64) {
        self.generation = generation;
        for record in &mut self.disks {
            if (record.saved_by.take()).is_some_and(|by| by.checked_add(1) != Some(generation)) {
                record.entries.clear();
            }
        }
    }

    /// Returns a `DiskChanges` payload for each entry that is newer than the revision `sent`, and advances `sent`.
    ///
    /// The payloads include the writes in `buffer`, because the secondary may already have committed those.
    pub fn export(&self, sent: &mut u64, buffer: &WriteBuffer) -> Vec<Vec<u8>> {
        const WHOLE_DISK: Range<u64> = 0..u64::MAX;
        let mut payloads = Vec::new();
        for (record, disk) in self.disks.iter().zip(0..=u8::MAX) {
            for entry in record.entries.iter().filter(|entry| entry.revision > *sent) {
                let mut changed = entry.changed.clone();
                for (range, _) in buffer.find(disk.into(), &WHOLE_DISK).iter() {
                    changed.insert(&range);
                }
                let mut payload = vec![disk];
                Entry { changed, ..*entry }.encode(&mut payload);
                payloads.push(payload);
            }
        }
        *sent = self.revision;
        payloads
    }

    /// Adds the entry in a `DiskChanges` payload from the primary of `generation`. Returns `None` if it is invalid.
    pub fn import(&mut self, generation: u64, payload: &[u8]) -> Option<()> {
        let (disk, mut rest) = payload.split_first()?;
        let (disk, (id, changed)) = (usize::from(*disk), decode_entry(&mut rest)?);
        (disk < self.disks.len() && rest.is_empty()).then(|| {
            self.generation = generation;
            self.add(disk, id, changed);
        })
    }

    /// Encodes the generation and the entries of `disk`. Returns `None` if it has no entries.
    pub(in crate::disk) fn save(&self, disk: usize) -> Option<Vec<u8>> {
        let DiskRecord { entries, saved_by } = &self.disks[disk];
        let mut saved = saved_by.unwrap_or(self.generation).to_le_bytes().to_vec();
        for entry in entries {
            entry.encode(&mut saved);
        }
        self.tracks(disk).then_some(saved)
    }

    /// Adds the valid entries in a result of [`ChangeRecord::save`].
    pub(in crate::disk) fn load(&mut self, disk: usize, mut saved: &[u8]) {
        self.disks[disk].saved_by = next_word(&mut saved);
        while let Some((id, changed)) = decode_entry(&mut saved) {
            self.add(disk, id, changed);
        }
    }
}
