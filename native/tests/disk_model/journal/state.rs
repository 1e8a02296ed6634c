//! The state of the shared disk, the journal and the two hosts.

use std::ops::Range;

use super::workload::{BLOCKS, Contents, Segment};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SharedDisk {
    pub cached: Contents,
    /// For each block, a bit set of the values that a power failure can leave.
    durable: [u8; BLOCKS],
}

impl SharedDisk {
    pub fn holding(cached: Contents) -> Self {
        let durable = cached.map(|value| 1 << value);
        Self { cached, durable }
    }

    pub fn write(&mut self, block: usize, value: u8) {
        self.cached[block] = value;
        self.durable[block] |= 1 << value;
    }

    pub fn flush(&mut self) {
        *self = Self::holding(self.cached);
    }

    /// All contents that a power failure can leave.
    pub fn outcomes(self) -> impl Iterator<Item = Contents> {
        let values =
            move |block: usize| (0..8).filter(move |at| self.durable[block] & 1 << at != 0);
        values(0).flat_map(move |first| values(1).map(move |second| [first, second]))
    }

    /// Writes `block` of the first segment of `due`. Without a block, flushes that segment once it is complete.
    pub fn store(&mut self, due: &mut Vec<Segment>, block: Option<usize>) -> Option<()> {
        let segment = due.first_mut()?;
        if let Some(block) = block {
            self.write(block, segment[block].take()?);
        } else {
            super::require(*segment == [None; BLOCKS])?;
            due.remove(0);
            self.flush();
        }
        Some(())
    }
}

/// What a prefix of the journal's records says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Log {
    /// The number of the guest's requests, including those of the last epoch.
    pub requests: usize,
    /// Bit `n` is set if a batch ends after `n` requests.
    pub cuts: u16,
    /// The number of `Merging` records.
    pub begun: usize,
}

impl Log {
    /// The requests of a closed batch.
    pub fn batch(self, number: usize) -> Option<Range<usize>> {
        let ends = (0..=self.requests).filter(|end| self.cuts & 1 << end != 0);
        let starts = std::iter::once(0).chain(ends.clone());
        starts.zip(ends).map(|(start, end)| start..end).nth(number)
    }

    pub fn cut(self) -> Self {
        let cuts = self.cuts | 1 << self.requests;
        Self { cuts, ..self }
    }
}

/// The progress of the batch whose merge has begun last.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Batch {
    /// Its `Merging` record is not synced yet.
    Recorded,
    /// A recovery has found its `Merging` record.
    Interrupted,
    /// Holds the segments that remain.
    Writing(Vec<Segment>),
    Merged,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Phase {
    Merging,
    /// The last batch is closed.
    Finishing,
    /// The file is removed, but its folder is not synced yet.
    Unlinked,
    Merged,
}

/// The survivor's engine.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Engine {
    /// A recovery has no guest.
    pub has_guest: bool,
    pub log: Log,
    pub phase: Phase,
    pub batch: Batch,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct State {
    pub disk: SharedDisk,
    /// The segments that the old primary has not written yet. `None` once it is fenced.
    pub late: Option<Vec<Segment>>,
    pub engine: Option<Engine>,
    /// The versions of the file that a power failure can leave, the synced one first. `None` is no file.
    pub file: Vec<Option<Log>>,
    /// The number of requests that the guest has issued.
    pub issued: usize,
    /// The number of requests up to the last confirmed flush.
    pub confirmed: usize,
    pub crashes: u8,
}

impl State {
    pub fn append(&mut self, log: Log) -> Option<()> {
        self.engine.as_mut()?.log = log;
        self.file.push(Some(log));
        Some(())
    }

    pub fn sync_file(&mut self) {
        self.file.drain(..self.file.len() - 1);
    }

    pub fn crash_engine(&mut self, version: usize) {
        self.file.truncate(version + 1);
        self.engine = None;
        self.crashes += 1;
    }

    /// A failure of the storage also ends the old primary's writes.
    pub fn cut_power(&mut self, version: usize, left: Option<Contents>) {
        self.crash_engine(version);
        self.sync_file();
        if let Some(contents) = left {
            (self.disk, self.late) = (SharedDisk::holding(contents), None);
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The old primary writes a block, or flushes.
    LateStore(Option<usize>),
    Fence,
    Issue,
    ConfirmFlush,
    Cut,
    RecordMerging,
    StartBatch,
    /// The merge writes a block, or flushes.
    Store(Option<usize>),
    Unlink,
    SyncFolder,
    /// The file keeps this version in the page cache.
    CrashEngine(usize),
    /// The file keeps this version. The storage may fail too, and is left with these contents.
    CutPower(usize, Option<Contents>),
    Recover,
}
