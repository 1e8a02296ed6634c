//! The disks as the follower of compare mode sees them: the local disk replicas, and its own writes in memory.
//!
//! A rollback discards those writes. Only [`Overlay::attach`], at a promotion, lets them reach the backends (I6).
//!
//! The overlay has the same limits as the primary's write buffer. The follower runs on for seconds after its primary fails, and
//! its flushes cost nothing. A promotion must store them all before it releases output.

use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::device::Device;
use super::server::Medium;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;
use crate::disk::nbd::{Export, Failure};
use crate::disk::shared::{Mode, Shared};
use crate::disk::writeback::extents::{Content, Extents};
use crate::disk::writeback::pace::Load;
use crate::disk::writeback::writes::Writes;

/// The overlay holds this many of the primary's epochs. The primary's limit can grow during an epoch.
const EPOCHS_MAX: u64 = 4;
/// The primary's limit starts at one flush and grows fastest then.
const FLUSHES_MIN: u64 = 64;

/// The writes of a follower since its last rollback.
#[derive(Debug)]
pub struct Overlay {
    shared: Arc<Shared>,
    /// Writes block at this size.
    bound_bytes: usize,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug)]
struct State {
    /// `None` once the follower is the guest.
    writes: Option<Writes>,
    /// Lifts the limit while QEMU drains its I/O.
    is_drained: bool,
    /// Requests block at this much work, because a promotion holds all output until the disks have stored it.
    limit: Load,
    /// The first error that the follower has received from a disk replica.
    read_error: Option<String>,
}

impl Overlay {
    pub(in crate::disk) fn new(shared: &Arc<Shared>) -> Self {
        Self {
            bound_bytes: shared.lock().bound_bytes,
            state: Mutex::new(State {
                writes: Some(Writes::new(shared.stores.len())),
                is_drained: false,
                limit: Load::default(),
                read_error: None,
            }),
            changed: Condvar::new(),
            shared: Arc::clone(shared),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether all disk replicas are open.
    pub fn is_readable(&self) -> bool {
        self.shared.stores.iter().all(Store::is_open)
    }

    /// Describes the failed read, if the follower has seen an error that the primary's guest has not.
    pub fn read_error(&self) -> Option<String> {
        self.lock().read_error.clone()
    }

    /// Lifts the limits until [`Self::discard`], so that QEMU can stop.
    pub fn drain(&self) {
        self.lock().is_drained = true;
        self.changed.notify_all();
    }

    /// Drops all writes. The follower must be stopped. The primary's next epoch ends at the work `epoch_limit`.
    pub fn discard(&self, epoch_limit: Load) {
        let mut state = self.lock();
        state.is_drained = false;
        state.limit = Load {
            flushes: (epoch_limit.flushes.saturating_mul(EPOCHS_MAX)).max(FLUSHES_MIN),
            data_bytes: epoch_limit.data_bytes.saturating_mul(EPOCHS_MAX),
            cleared_bytes: epoch_limit.cleared_bytes.saturating_mul(EPOCHS_MAX),
        };
        if let Some(writes) = &mut state.writes {
            *writes = Writes::new(self.shared.stores.len());
        }
    }

    /// Makes the writes those of the current epoch, and passes all further requests to the disks. The follower must be stopped,
    /// and the disks must have been taken over.
    pub fn attach(&self) {
        let mut state = self.lock();
        if let Some(writes) = state.writes.take() {
            let mut disks = self.shared.lock();
            disks.mode = Mode::Held;
            disks.buffer.current().append(writes);
        }
    }

    /// The request handler for disk `number`, which exports `bytes`.
    pub(in crate::disk) fn device(&self, number: usize, bytes: u64) -> impl Medium + '_ {
        OverlaidDevice {
            overlay: self,
            number,
            attached: Device::new(&self.shared, number).with_size(bytes),
        }
    }

    /// Adds a change with `note`. Returns false without a change if the overlay is attached.
    fn add(&self, note: impl FnOnce(&mut Writes)) -> bool {
        let waits = |state: &mut State| {
            let is_full = |writes: &Writes| {
                writes.charged() >= self.bound_bytes || writes.load().reaches(state.limit)
            };
            !state.is_drained && state.writes.as_ref().is_some_and(is_full)
        };
        let state = self.changed.wait_while(self.lock(), waits);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        state.writes.as_mut().map(note).is_some()
    }
}

struct OverlaidDevice<'a> {
    overlay: &'a Overlay,
    number: usize,
    attached: Device<'a>,
}

impl Medium for OverlaidDevice<'_> {
    fn export(&self) -> Export {
        self.attached.export()
    }

    fn is_instant(&self) -> bool {
        let is_attached = self.overlay.lock().writes.is_none();
        is_attached && self.attached.is_instant()
    }

    fn read(&self, offset: u64, into: &mut Buffer) -> Result<(), Failure> {
        let (range, mut held) = (offset..offset + into.len() as u64, Extents::default());
        let find = |writes: &Writes| writes.find(self.number, &range, &mut held);
        let is_attached = self.overlay.lock().writes.as_ref().map(find).is_none();
        if is_attached {
            return self.attached.read(offset, into);
        }
        let store = &self.overlay.shared.stores[self.number];
        if !held.covers(range)
            && let Err(error) = store.read_in_background(offset, into)
        {
            let message = format!("failed to read {}: {error}", store.name());
            self.overlay.lock().read_error.get_or_insert(message);
            self.overlay.shared.wake.signal();
            return Err(Failure::of_store(&error));
        }
        held.overlay(offset, into);
        Ok(())
    }

    fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure> {
        if (self.overlay).add(|writes| writes.write(self.number, offset, data.clone())) {
            return Ok(());
        }
        self.attached.write(offset, data)
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> Result<(), Failure> {
        if (self.overlay).add(|writes| writes.zero(self.number, range.clone(), unmap)) {
            return Ok(());
        }
        self.attached.zero(range, unmap)
    }

    fn discard(&self, range: Range<u64>) -> Result<(), Failure> {
        if (self.overlay).add(|writes| writes.put(self.number, range.clone(), Content::Discarded)) {
            return Ok(());
        }
        self.attached.discard(range)
    }

    fn flush(&self) -> Result<(), Failure> {
        if self.overlay.add(|writes| writes.flush(self.number)) {
            return Ok(());
        }
        self.attached.flush()
    }
}

#[cfg(test)]
mod tests;
