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
    /// The number of `reads` that precede the current epoch.
    sealed_reads: usize,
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
            self.sealed_reads = self.sealed_reads.saturating_sub(1);
        }
        self.reads.extend(self.is_on.then_some(read));
        self.reads.len() == 1
    }

    /// Records a write. Returns true if it is the only one.
    pub fn add_write(&mut self, data: &Bytes) -> bool {
        self.writes.extend(self.is_on.then(|| data.clone()));
        self.writes.len() == 1
    }

    /// Drops the writes of an epoch that has ended, and seals its reads.
    pub fn end_epoch(&mut self) {
        self.writes.clear();
        self.sealed_reads = self.reads.len();
    }

    /// Removes the oldest reads, until they have reached `bytes`.
    pub fn take_reads(&mut self, bytes: u64) -> Vec<DiskRead> {
        let count = count_up_to(bytes, self.reads.iter());
        self.sealed_reads = self.sealed_reads.saturating_sub(count);
        self.reads.drain(..count).collect()
    }

    /// Removes the sealed reads. Returns the newest ones, until they have reached `bytes`.
    pub fn take_last_sealed_reads(&mut self, bytes: u64) -> Vec<DiskRead> {
        let sealed = std::mem::take(&mut self.sealed_reads);
        let count = count_up_to(bytes, self.reads.range(..sealed).rev());
        self.reads.drain(..sealed).skip(sealed - count).collect()
    }

    /// Removes up to `max_bytes` of the oldest write.
    pub fn take_write(&mut self, max_bytes: usize) -> Option<Bytes> {
        match self.writes.front_mut()? {
            long if long.len() > max_bytes => Some(long.split_to(max_bytes)),
            _ => self.writes.pop_front(),
        }
    }
}

/// How many of `reads` it takes to reach `bytes`.
fn count_up_to<'a>(bytes: u64, reads: impl Iterator<Item = &'a DiskRead>) -> usize {
    let mut sum = 0;
    let is_needed = |read: &&DiskRead| {
        let before = sum;
        sum += read.range.end - read.range.start;
        before < bytes
    };
    reads.take_while(is_needed).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(log: &mut BulkLog, numbers: Range<u64>) {
        for number in numbers {
            let range = number * 10..(number + 1) * 10;
            log.add_read(DiskRead { disk: 0, range });
        }
    }

    fn numbers(reads: &[DiskRead]) -> Vec<u64> {
        reads.iter().map(|read| read.range.start / 10).collect()
    }

    #[test]
    fn a_checkpoint_gets_the_last_reads_of_its_own_epoch() {
        let mut log = BulkLog::default();
        log.restart(true);
        add(&mut log, 0..8);
        assert_eq!(numbers(&log.take_reads(0)), [0; 0]);
        assert_eq!(numbers(&log.take_reads(15)), [0, 1]);
        log.end_epoch();
        add(&mut log, 8..10);
        assert_eq!(numbers(&log.take_last_sealed_reads(30)), [5, 6, 7]);
        assert_eq!(numbers(&log.take_last_sealed_reads(30)), [0; 0]);
        assert_eq!(numbers(&log.take_reads(100)), [8, 9]);
    }

    #[test]
    fn a_full_log_keeps_the_end_of_the_epoch() {
        let (mut log, max) = (BulkLog::default(), READS_MAX as u64);
        log.restart(true);
        add(&mut log, 0..max);
        log.end_epoch();
        add(&mut log, max..max + 5);
        assert_eq!(numbers(&log.take_last_sealed_reads(10)), [max - 1]);
    }
}
