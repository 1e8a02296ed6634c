//! One of the guest's disks, as QEMU sees it.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use super::server::Medium;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;
use crate::disk::nbd::{Export, Failure, is_full};
use crate::disk::shared::{GuestIoError, Mode, Shared, State};
use crate::disk::writeback::writes::Writes;
use crate::limits::DISK_RETRY_INTERVAL;

/// Handles QEMU's requests for one disk.
pub struct Device<'a> {
    shared: &'a Shared,
    number: usize,
}

impl<'a> Device<'a> {
    /// Creates the handler for disk `number`.
    pub fn new(shared: &'a Shared, number: usize) -> Self {
        Self { shared, number }
    }

    fn store(&self) -> &Store {
        &self.shared.stores[self.number]
    }

    /// Buffers a change with `note`, or applies it with `through` in write-through mode.
    fn change(
        &self,
        note: impl FnOnce(&mut Writes),
        through: impl FnOnce(&Store) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let mut state = self.shared.wait_while(State::blocks_writes);
        if state.has_ended {
            return Err(Failure::Shutdown);
        }
        if state.mode == Mode::Held {
            let was_wanted = state.wants_checkpoint();
            note(state.backlog.current());
            if state.wants_checkpoint() && !was_wanted {
                self.shared.wake.signal();
            }
            return Ok(());
        }
        state.through += 1;
        drop(state);
        let done = through(self.store());
        let mut state = self.shared.lock();
        state.through -= 1;
        if state.mirror.is_some() && done.is_ok() {
            let mut writes = Writes::new(self.shared.stores.len());
            note(&mut writes);
            state.record_released(Arc::new(writes));
        }
        drop(state);
        done.map_err(|error| self.report_error("write", error))
    }

    /// Retries `write` until the backend has free space. A guest would treat `ENOSPC` as a disk failure.
    fn retry_on_enospc(&self, write: impl Fn() -> io::Result<()>) -> io::Result<()> {
        loop {
            let source = match write() {
                Err(error) if is_full(&error) => error,
                done => return done,
            };
            let store = self.store().name();
            let mut state = self.shared.lock();
            state.refused_at = Some(Instant::now());
            state.refused = Some(GuestIoError::NoSpace { store, source });
            drop(state);
            self.shared.wait_for(DISK_RETRY_INTERVAL);
            if self.shared.lock().has_ended {
                return Err(io::ErrorKind::NotConnected.into());
            }
        }
    }

    /// Records a backend error and converts it to the error for the guest.
    fn report_error(&self, what: &'static str, source: io::Error) -> Failure {
        let failure = Failure::of_store(&source);
        if failure != Failure::Shutdown {
            let store = self.store().name();
            let refused = GuestIoError::Reported {
                store,
                what,
                source,
            };
            self.shared.lock().refused = Some(refused);
        }
        failure
    }
}

impl Medium for Device<'_> {
    fn export(&self) -> Export {
        self.store().export()
    }

    fn is_instant(&self) -> bool {
        let state = self.shared.lock();
        state.mode == Mode::Held && !state.blocks_writes()
    }

    fn read(&self, offset: u64, into: &mut Buffer) -> Result<(), Failure> {
        let range = offset..offset + into.len() as u64;
        // Buffered data is at least as recent as the data that the backend returns afterwards.
        let held = self.shared.lock().backlog.find(self.number, &range);
        if !held.covers(range) {
            self.store()
                .read(offset, into)
                .map_err(|error| self.report_error("read", error))?;
        }
        held.overlay(offset, into);
        Ok(())
    }

    fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        let kept = data.clone();
        self.change(
            |writes| writes.write(self.number, offset, kept),
            |store| self.retry_on_enospc(|| store.write(offset, &data)),
        )
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> Result<(), Failure> {
        self.change(
            |writes| writes.zero(self.number, range.clone(), unmap),
            |store| self.retry_on_enospc(|| store.zero(range.clone(), unmap)),
        )
    }

    fn flush(&self) -> Result<(), Failure> {
        let mut state = self.shared.lock();
        if !state.is_drained && state.pending_flush_errors.remove(&self.number) {
            return Err(Failure::Io);
        }
        drop(state);
        let flushed = self.change(|writes| writes.flush(self.number), Store::flush);
        // Only an I/O error loses data. After `ENOSPC`, the data is kept until space is available.
        if flushed == Err(Failure::Io) {
            let mut state = self.shared.lock();
            if state.is_drained {
                state.pending_flush_errors.insert(self.number);
            }
        }
        flushed
    }
}
