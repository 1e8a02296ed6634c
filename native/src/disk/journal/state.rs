//! The state that the guest's requests and the merge share.

use std::mem;
use std::path::{Path, PathBuf};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};

use serde::{Deserialize, Serialize};

use super::error::JournalError;
use super::file::{self, JournalFile};
use super::log::{Log, first_batch};
use super::record::Record;
use super::{origin, unsettled};
use crate::disk::backend::store::Store;
use crate::disk::writeback::extents::Extents;
use crate::disk::writeback::writes::Writes;
use crate::limits::DISK_RETRY_INTERVAL;
use crate::support::report;

/// Where a new journal goes, and how much it may hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JournalSettings {
    /// A file on local storage.
    pub path: PathBuf,
    /// From this size on, the guest's writes wait for the fencing. The journal can grow to twice this size during the merge.
    pub limit_bytes: u64,
}

impl JournalSettings {
    pub(super) fn max_bytes(&self) -> u64 {
        self.limit_bytes.saturating_mul(2)
    }
}

/// See the diagram in `mod.rs`. Every phase can change to `Closed`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Waiting,
    Opening,
    Merging,
    Finishing,
    Merged,
    Closed,
}

#[derive(Debug)]
pub(super) struct State {
    pub phase: Phase,
    pub log: Log,
    /// From this size on, the guest's writes wait for the merge to begin.
    pub limit_bytes: u64,
    /// From this size on, they wait for it to end.
    pub max_bytes: u64,
    /// The records that the file has not received.
    unsynced: Vec<Record>,
    /// During the merge, the guest may add one batch for every two merged ones. The merge therefore catches up.
    pub credit: isize,
    pub error: Option<String>,
}

impl State {
    pub fn append(&mut self, record: Record) {
        self.unsynced.push(record.clone());
        self.log.note(record);
    }
}

/// A failover journal and the shared disks below it.
#[derive(Debug)]
pub struct Journal {
    pub(super) path: PathBuf,
    /// Read-only until the merge begins.
    pub(super) stores: RwLock<Vec<Store>>,
    /// See `unsettled.rs`.
    pub(super) unsettled: Vec<Extents>,
    /// Lock it before `state`.
    file: Mutex<JournalFile>,
    state: Mutex<State>,
    pub(super) changed: Condvar,
}

impl Journal {
    /// Durably stores the part of `epoch` for the guest's disks `numbers`. `stores` are those disks, opened read-only.
    pub fn create(
        settings: &JournalSettings,
        stores: Vec<Store>,
        numbers: &[usize],
        epoch: &Writes,
    ) -> Result<Self, JournalError> {
        let disks = stores
            .iter()
            .map(|store| Record::Disk(origin::record(store)));
        let records: Vec<_> = disks.chain(first_batch(epoch, numbers)).collect();
        let file = JournalFile::create(&settings.path, settings.max_bytes(), &records)?;
        let mut log = Log::default();
        for record in records {
            log.note(record);
        }
        Ok(Self::new(settings.clone(), stores, file, log))
    }

    /// Loads the journal at `path` for a merge. Also returns the numbers of its disks in `guest_stores`.
    pub fn load(
        path: &Path,
        guest_stores: &[Store],
    ) -> Result<Option<(Self, Vec<usize>)>, JournalError> {
        let Some((file, log)) = JournalFile::load(path)? else {
            return Ok(None);
        };
        // The merge itself changes the stamps.
        let checks_stamps = log.begun.is_none() && !file::permit_of(path).exists();
        let numbers = log.disks.iter().map(|was| {
            let (store, path) = (was.name.clone(), path.to_owned());
            let is_it =
                |one: &Store| one.is_shared() && one.name() == store && one.bytes() >= was.bytes;
            let Some(number) = guest_stores.iter().position(is_it) else {
                return Err(JournalError::DiskMissing { store, path });
            };
            if checks_stamps && origin::is_modified(&guest_stores[number], was, &path) {
                return Err(JournalError::DiskModified { store, path });
            }
            Ok(number)
        });
        let numbers = numbers.collect::<Result<_, _>>()?;
        let settings = JournalSettings {
            path: path.into(),
            limit_bytes: log.bytes() as u64,
        };
        Ok(Some((Self::new(settings, Vec::new(), file, log), numbers)))
    }

    fn new(settings: JournalSettings, stores: Vec<Store>, file: JournalFile, log: Log) -> Self {
        let written = stores.iter().zip(&log.overlay);
        Self {
            unsettled: written
                .map(|(store, written)| unsettled::beside(store, written))
                .collect(),
            stores: RwLock::new(stores),
            file: Mutex::new(file),
            state: Mutex::new(State {
                phase: Phase::Waiting,
                log,
                limit_bytes: settings.limit_bytes,
                max_bytes: settings.max_bytes(),
                unsynced: Vec::new(),
                credit: 0,
                error: None,
            }),
            changed: Condvar::new(),
            path: settings.path,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn wait_while(
        &self,
        condition: impl FnMut(&mut State) -> bool,
    ) -> MutexGuard<'_, State> {
        (self.changed.wait_while(self.lock(), condition)).unwrap_or_else(PoisonError::into_inner)
    }

    /// The shared disks, in the journal's order.
    pub fn stores(&self) -> RwLockReadGuard<'_, Vec<Store>> {
        self.stores.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether some reads of `disk` wait for the fencing.
    pub fn delays_reads(&self, disk: usize) -> bool {
        !self.unsettled[disk].is_empty()
    }

    /// A phase never goes back. Returns whether it has changed.
    pub(super) fn advance(&self, phase: Phase) -> bool {
        let mut state = self.lock();
        let is_later = phase > state.phase;
        state.phase = state.phase.max(phase);
        self.changed.notify_all();
        is_later
    }

    /// Makes all appended records durable.
    pub(super) fn sync(&self) -> Result<(), JournalError> {
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let records = mem::take(&mut self.lock().unsynced);
        file.sync(&records)
    }

    /// Repeats `work` until it succeeds, because an error must not reach the guest. Returns `None` if the journal is closed first.
    pub(super) fn retry<T>(&self, mut work: impl FnMut() -> Result<T, JournalError>) -> Option<T> {
        let mut has_failed = false;
        loop {
            let outcome = work();
            let mut state = self.lock();
            match outcome {
                Ok(done) => {
                    state.error.take_if(|_| has_failed);
                    return Some(done);
                }
                Err(error) => {
                    let error = report::chain(&error);
                    if !mem::replace(&mut has_failed, true) {
                        tracing::warn!("{error}; retrying until it succeeds");
                    }
                    state.error = Some(error);
                }
            }
            let is_open = |state: &mut State| state.phase != Phase::Closed;
            let waited = (self.changed).wait_timeout_while(state, DISK_RETRY_INTERVAL, is_open);
            if !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out() {
                return None;
            }
        }
    }

    /// Fails all further requests, and ends a merge after its current batch. The file stays.
    pub fn close(&self) {
        self.advance(Phase::Closed);
        // The guest has not flushed these writes, so it can do without them.
        let _ = self.sync();
    }

    /// Deletes the journal of a guest that has not resumed. A later journal replaces a file that remains.
    pub fn abandon(&self) {
        let _ = file::delete(&self.path);
    }
}
