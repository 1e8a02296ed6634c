//! One of the guest's disks, as QEMU sees it.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use super::bulk_log::DiskRead;
use super::server::Medium;
use super::usage::Counters;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;
use crate::disk::nbd::{Export, Failure};
use crate::disk::shared::{GuestIoError, Mode, Shared};
use crate::disk::writeback::extents::Content;
use crate::disk::writeback::writes::Writes;
use crate::limits::{DISK_BULK_MIN_BYTES, DISK_RETRY_INTERVAL};
use crate::spec::IoDirection;

/// The names of the requests in messages.
const READ: &str = "read";
const WRITE: &str = "write";
const FLUSH: &str = "flush";

/// Handles QEMU's requests for one disk.
pub struct Device<'a> {
    shared: &'a Shared,
    number: usize,
    /// The size of the export, which is fixed for an NBD connection.
    bytes: u64,
}

impl<'a> Device<'a> {
    /// Creates the handler for disk `number`.
    pub fn new(shared: &'a Shared, number: usize) -> Self {
        let bytes = shared.stores[number].bytes();
        Self {
            shared,
            number,
            bytes,
        }
    }

    /// Exports the size that the disk is about to have.
    pub fn with_size(self, bytes: u64) -> Self {
        Self { bytes, ..self }
    }

    fn store(&self) -> &Store {
        &self.shared.stores[self.number]
    }

    fn counters(&self) -> &Counters {
        &self.shared.counters[self.number]
    }

    /// Waits until the disk's I/O limits admit a request. As in QEMU, flushes and discards are not limited.
    fn throttle(&self, direction: IoDirection, bytes: u64) {
        let Some(throttle) = self.store().throttle() else {
            return;
        };
        let wait = throttle.charge(direction, bytes, Instant::now());
        if !wait.is_zero() && !self.shared.await_io_limit(wait) {
            throttle.cap_debt(Instant::now());
        }
    }

    /// Lets the secondary read the same blocks at the same time.
    fn log_read(&self, range: Range<u64>) {
        let disk = self.number;
        if self.shared.lock().bulk.add_read(DiskRead { disk, range }) {
            self.shared.wake.signal();
        }
    }

    /// Offers a write for early sending. This precedes its delay, because a delayed write joins the current epoch at the pause.
    fn log_write(&self, data: &Bytes) {
        let mut state = self.shared.lock();
        if state.bulk.add_write(data) && state.storing.is_some() {
            self.shared.wake.signal();
        }
    }

    /// Buffers a change with `note`, or applies it with `through` in write-through mode.
    fn change(
        &self,
        note: impl FnOnce(&mut Writes),
        through: impl FnOnce(&Store) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let mut state = self.shared.admit_write();
        if state.has_ended {
            return Err(Failure::Shutdown);
        }
        if state.mode == Mode::Held {
            let was_wanted = state.wants_checkpoint();
            note(state.buffer.current());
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
        if done.is_err() {
            state.record_failed(self.number);
        } else if state.mirror.is_some() || state.changes.tracks(self.number) {
            let mut writes = Writes::new(self.shared.stores.len());
            note(&mut writes);
            state.record_released(Arc::new(writes));
        }
        drop(state);
        done.map_err(|error| self.report_error(WRITE, error))
    }

    /// Retries `request` while the backend is full, because a guest would treat `ENOSPC` as a disk failure. With `stops`,
    /// also retries after any other error, and asks for a pause of the guest.
    fn retry(
        &self,
        what: &'static str,
        stops: bool,
        mut request: impl FnMut() -> io::Result<()>,
    ) -> io::Result<()> {
        loop {
            let Err(source) = request() else {
                return Ok(());
            };
            let store = || self.store().name();
            let (refused, stopped) = match Failure::of_store(&source) {
                Failure::NoSpace if what == WRITE => (
                    GuestIoError::NoSpace {
                        store: store(),
                        source,
                    },
                    0,
                ),
                Failure::Io if stops => (
                    GuestIoError::Stopped {
                        store: store(),
                        what,
                        source,
                    },
                    1,
                ),
                _ => return Err(source),
            };
            let mut state = self.shared.lock();
            state.refused_at = Some(Instant::now());
            state.refused = Some(refused);
            state.stopped += stopped;
            drop(state);
            self.shared.wake.signal();
            self.shared.wait_for(DISK_RETRY_INTERVAL);
            let mut state = self.shared.lock();
            state.stopped -= stopped;
            if state.has_ended {
                return Err(io::ErrorKind::NotConnected.into());
            }
        }
    }

    fn retry_write(&self, write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
        self.retry(WRITE, self.store().error_policy().stop_on_write, write)
    }

    /// Reads from the backend. A failure waits if a failover to the other copy would hide it from the guest.
    fn read_store(&self, offset: u64, into: &mut Buffer) -> io::Result<()> {
        let store = self.store();
        store.read(offset, into).inspect_err(|error| {
            let is_copied = store.marks().is_some() && self.shared.lock().mode == Mode::Held;
            if is_copied && Failure::of_store(error) == Failure::Io {
                store.mark_unreadable(&(offset..offset + into.len() as u64));
                tracing::warn!(%error, offset, "failed to read the replicated disk {}", store.name());
                self.shared.await_failover();
            }
        })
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
        Export {
            bytes: self.bytes,
            ..self.store().export()
        }
    }

    fn is_instant(&self) -> bool {
        let state = self.shared.lock();
        let is_limited = self.store().throttle().is_some();
        state.mode == Mode::Held && !state.blocks_writes() && !state.delays_writes() && !is_limited
    }

    fn read(&self, offset: u64, into: &mut Buffer) -> Result<(), Failure> {
        self.throttle(IoDirection::Read, into.len() as u64);
        let range = offset..offset + into.len() as u64;
        // Buffered data is at least as recent as the data that the backend returns afterwards.
        let held = self.shared.lock().buffer.find(self.number, &range);
        if !held.covers(range.clone()) {
            if into.len() >= DISK_BULK_MIN_BYTES && self.store().marks().is_some() {
                self.log_read(range);
            }
            let stops = self.store().error_policy().stop_on_read;
            let read = self.retry(READ, stops, || self.read_store(offset, into));
            read.map_err(|error| self.report_error(READ, error))?;
        }
        held.overlay(offset, into);
        self.counters().reads.add(into.len() as u64);
        Ok(())
    }

    fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        self.throttle(IoDirection::Write, data.len() as u64);
        if data.len() >= DISK_BULK_MIN_BYTES {
            self.log_write(&data);
        }
        let kept = data.clone();
        self.change(
            |writes| writes.write(self.number, offset, kept),
            |store| self.retry_write(|| store.write(offset, &data)),
        )
        .inspect(|()| self.counters().writes.add(data.len() as u64))
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> Result<(), Failure> {
        self.throttle(IoDirection::Write, range.end - range.start);
        self.change(
            |writes| writes.zero(self.number, range.clone(), unmap),
            |store| self.retry_write(|| store.zero(range.clone(), unmap)),
        )
        .inspect(|()| self.counters().writes.add(range.end - range.start))
    }

    fn discard(&self, range: Range<u64>) -> Result<(), Failure> {
        self.change(
            |writes| writes.put(self.number, range.clone(), Content::Discarded),
            |store| self.retry_write(|| store.discard(range.clone())),
        )
    }

    fn flush(&self) -> Result<(), Failure> {
        let mut state = self.shared.lock();
        if !state.is_drained && state.pending_flush_errors.remove(&self.number) {
            state.record_failed(self.number);
            return Err(Failure::Io);
        }
        if state.drops_flush(self.number) {
            return Ok(());
        }
        state.flushed_at[self.number] = Instant::now();
        drop(state);
        // All I/O is direct, so a failed flush can be repeated.
        let stops = self.store().error_policy().stop_on_write;
        let flushed = self.change(
            |writes| writes.flush(self.number),
            |store| self.retry(FLUSH, stops, || store.flush()),
        );
        self.shared.delay_flush();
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
