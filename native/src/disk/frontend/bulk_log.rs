//! The guest's large disk requests, until the data thread has told the secondary about them. Performs no I/O.
//!
//! The log only saves link bytes and time. A lost entry means that a checkpoint carries the data.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

/// The oldest reads are dropped beyond this number, because their blocks would not stay in the window anyway.
const READS_MAX: usize = 2048;

/// A read from a replicated disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskRead {
    /// The number of the disk.
    pub disk: usize,
    /// The range in bytes.
    pub range: Range<u64>,
}

/// Records nothing until it is turned on.
#[derive(Debug, Default)]
pub struct BulkLog {
    is_on: bool,
    reads: VecDeque<DiskRead>,
    /// They share their data with the current epoch of the write buffer.
    writes: VecDeque<Bytes>,
}

impl BulkLog {
    /// Empties the log, and turns it on or off.
    pub fn restart(&mut self, is_on: bool) {
        *self = Self {
            is_on,
            ..Self::default()
        };
    }

    /// Records a read. Returns true if it is the only one.
    pub fn add_read(&mut self, read: DiskRead) -> bool {
        if self.reads.len() == READS_MAX {
            self.reads.pop_front();
        }
        self.reads.extend(self.is_on.then_some(read));
        self.reads.len() == 1
    }

    /// Records a write. Returns true if it is the only one.
    pub fn add_write(&mut self, data: &Bytes) -> bool {
        self.writes.extend(self.is_on.then(|| data.clone()));
        self.writes.len() == 1
    }

    /// Drops the writes of an epoch that has ended.
    pub fn end_epoch(&mut self) {
        self.writes.clear();
    }

    /// Removes all reads.
    pub fn take_reads(&mut self) -> Vec<DiskRead> {
        self.reads.drain(..).collect()
    }

    /// Removes up to `max_bytes` of the oldest write.
    pub fn take_write(&mut self, max_bytes: usize) -> Option<Bytes> {
        match self.writes.front_mut()? {
            long if long.len() > max_bytes => Some(long.split_to(max_bytes)),
            _ => self.writes.pop_front(),
        }
    }
}
