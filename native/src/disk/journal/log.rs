//! The contents of a journal in memory. The same records build them while the guest runs and after a crash.

use std::collections::VecDeque;
use std::mem;
use std::sync::Arc;

use super::record::{Origin, Record};
use crate::disk::writeback::extents::Extents;
use crate::disk::writeback::writes::Writes;
use crate::limits::{JOURNAL_BATCH_BYTES, JOURNAL_BATCH_FLUSHES};

/// The journal numbers its own disks from 0.
#[derive(Debug, Default)]
pub struct Log {
    pub disks: Vec<Origin>,
    /// The latest contents of all written ranges, by disk.
    pub overlay: Vec<Extents>,
    /// The batch whose merge has begun last. It may be partly on the shared disks.
    pub begun: Option<Arc<Writes>>,
    /// The batches that follow it.
    pub closed: VecDeque<Arc<Writes>>,
    pub open: Writes,
    /// The size of all closed batches, including the merged ones.
    closed_bytes: usize,
}

impl Log {
    /// Whether a record from a file can follow the earlier ones.
    pub fn accepts(&self, record: &Record) -> bool {
        match record {
            Record::Disk(_) => {
                self.open.is_empty() && self.closed.is_empty() && self.begun.is_none()
            }
            Record::Change(disk, range, _) => {
                (self.disks.get(*disk)).is_some_and(|origin| range.end <= origin.bytes)
            }
            Record::Flush(disk) => *disk < self.disks.len(),
            Record::Cut => true,
            Record::Merging => !self.closed.is_empty(),
        }
    }

    pub fn note(&mut self, record: Record) {
        match record {
            Record::Disk(origin) => {
                self.disks.push(origin);
                self.overlay.push(Extents::default());
                self.open = Writes::new(self.disks.len());
            }
            Record::Change(disk, range, content) => {
                self.overlay[disk].put(range.clone(), content.clone());
                self.open.put(disk, range, content);
            }
            Record::Flush(disk) => self.open.flush(disk),
            Record::Cut => {
                let batch = mem::replace(&mut self.open, Writes::new(self.disks.len()));
                self.closed_bytes += batch.charged();
                self.closed.push_back(Arc::new(batch));
            }
            Record::Merging => self.begun = self.closed.pop_front(),
        }
    }

    /// An upper bound on the memory of the writes, and on their size in the file.
    pub fn bytes(&self) -> usize {
        self.closed_bytes + self.open.charged()
    }

    /// Whether a flush of `disk` would order anything. The merge flushes all disks after each batch.
    pub fn is_unflushed(&self, disk: usize) -> bool {
        self.open.ends_with_flush_of(disk) == Some(false)
    }

    pub fn is_cut_due(&self) -> bool {
        self.open.load().flushes >= JOURNAL_BATCH_FLUSHES
            || self.open.charged() >= JOURNAL_BATCH_BYTES
    }
}

/// The records that put the part of `epoch` for the guest's disks `numbers` into the first batch.
pub fn first_batch(epoch: &Writes, numbers: &[usize]) -> Vec<Record> {
    let mut records = Vec::new();
    for segment in epoch.segments() {
        for (disk, number) in numbers.iter().enumerate() {
            let written = segment.disks[*number].written.iter();
            records.extend(
                written.map(|(range, content)| Record::Change(disk, range, content.clone())),
            );
        }
        // The segments must stay those of the old primary, or its position could not be found.
        records.extend((0..numbers.len()).map(Record::Flush));
    }
    records.push(Record::Cut);
    records
}
