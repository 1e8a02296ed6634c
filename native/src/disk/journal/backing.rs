//! Serves the guest's requests for one shared disk while a journal exists.

use std::io;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use super::record::{Record, aligned};
use super::state::{Journal, Phase, State};
use crate::disk::backend::backing::Backing;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;
use crate::disk::writeback::extents::{Content, Extents};

/// Stands in for the backend of a shared disk, so that no other part of the engine knows of the journal.
#[derive(Debug)]
pub struct JournaledDisk {
    pub journal: Arc<Journal>,
    /// The number of the disk in the journal.
    pub disk: usize,
    /// A chip ignores the size limit, because QEMU holds its global lock while it waits for one.
    pub is_chip: bool,
}

impl JournaledDisk {
    /// Waits while `waits` holds. Returns `None` if the request must go to the shared disk, because the journal is merged.
    fn admit(&self, waits: impl Fn(&State) -> bool) -> io::Result<Option<MutexGuard<'_, State>>> {
        let state = (self.journal).wait_while(|state| state.phase < Phase::Merged && waits(state));
        match state.phase {
            Phase::Closed => Err(io::ErrorKind::NotConnected.into()),
            Phase::Merged => Ok(None),
            _ => Ok(Some(state)),
        }
    }

    fn change(
        &self,
        range: Range<u64>,
        content: Content,
        through: impl FnOnce(&Store) -> io::Result<()>,
    ) -> io::Result<()> {
        let waits = |state: &State| {
            let reaches = |limit_bytes| !self.is_chip && state.log.bytes() as u64 >= limit_bytes;
            match state.phase {
                Phase::Waiting | Phase::Opening => reaches(state.limit_bytes),
                Phase::Merging => state.credit < 0 || reaches(state.max_bytes),
                _ => true,
            }
        };
        let Some(mut state) = self.admit(waits)? else {
            return through(&self.journal.stores()[self.disk]);
        };
        state.append(Record::Change(self.disk, range, content));
        cut_if_due(&mut state);
        Ok(())
    }
}

fn cut_if_due(state: &mut State) {
    if state.log.is_cut_due() {
        state.append(Record::Cut);
        state.credit -= if state.phase == Phase::Merging { 2 } else { 0 };
    }
}

impl Backing for JournaledDisk {
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let range = offset..offset + into.len() as u64;
        let is_unsettled = |state: &State| {
            let mut unsettled = self.journal.unsettled[self.disk].within(range.clone());
            state.phase < Phase::Merging
                && unsettled.any(|(part, _)| !state.log.overlay[self.disk].covers(part))
        };
        let mut written = Extents::default();
        if let Some(state) = self.admit(is_unsettled)? {
            let found = state.log.overlay[self.disk].within(range.clone());
            found.for_each(|(part, content)| written.put(part, content));
        }
        if !written.covers(range) {
            let mut below = Buffer::new(into.len());
            let stores = self.journal.stores();
            let store = stores.get(self.disk).ok_or(io::ErrorKind::NotConnected)?;
            store.read(offset, &mut below)?;
            into.copy_from_slice(&below);
        }
        written.overlay(offset, into);
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let range = offset..offset + data.len() as u64;
        self.change(range, aligned(data), |store| store.write(offset, data))
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        self.change(range.clone(), Content::Zeroes { unmap }, |store| {
            store.zero(range, unmap)
        })
    }

    fn discard(&self, range: Range<u64>) -> io::Result<()> {
        self.change(range.clone(), Content::Discarded, |store| {
            store.discard(range)
        })
    }

    fn flush(&self) -> io::Result<()> {
        let Some(mut state) = self.admit(|state| state.phase == Phase::Finishing)? else {
            return self.journal.stores()[self.disk].flush();
        };
        if state.log.is_unflushed(self.disk) {
            state.append(Record::Flush(self.disk));
            cut_if_due(&mut state);
        }
        drop(state);
        let synced = self.journal.retry(|| self.journal.sync());
        synced.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}
