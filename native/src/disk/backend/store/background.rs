//! Reads that the guest does not wait for: those for references, for a follower, for a backup and for `kemari verify`.
//!
//! On a disk replica, such a read can hang without delaying a promotion. It holds the backend, but not the store's lock. A
//! promotion continues on that backend, and a close abandons it. A shared disk must wait, because only a clean close releases
//! the lock on its storage server.

use std::io;
use std::sync::{Arc, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::Store;
use crate::disk::backend::blocks::Blocks;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::location::Location;
use crate::disk::backend::read_errors::ReadFailures;
use crate::limits::BACKGROUND_READ_GRACE;

impl Store {
    /// Fills `into` with the data at `offset`. The read does not count as progress, which could hide a hung write.
    ///
    /// # Errors
    /// See [`Store::read`]. A disk replica also records the error.
    pub fn read_in_background(&self, offset: u64, into: &mut Buffer) -> io::Result<()> {
        if self.marks.is_none() {
            return self.with(|blocks| blocks.read_uncounted(offset, into));
        }
        let opened = self.opened.read().unwrap_or_else(PoisonError::into_inner);
        let blocks = opened.as_ref().map(|one| Arc::clone(&one.blocks));
        drop(opened);
        let blocks = blocks.ok_or(io::ErrorKind::NotConnected)?;
        blocks.read_uncounted(offset, into).inspect_err(|error| {
            if !self.is_daemon_error(error) {
                let range = offset..offset + into.len() as u64;
                self.read_errors.record(&self.name(), range, error);
            }
        })
    }

    /// Whether `error` means that the storage daemon has exited. That says nothing about the disk.
    fn is_daemon_error(&self, error: &io::Error) -> bool {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        matches!(self.place, Location::Image(_))
            && matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof)
    }

    /// Moves the errors since the last call into `failures`.
    pub fn report_read_errors(&self, failures: &mut ReadFailures) {
        self.read_errors.report(failures);
    }

    /// Makes the resync that is about to begin rewrite the ranges whose read has failed.
    ///
    /// An earlier mark would not last, because each epoch clears the bitmap. After a promotion, it would also make the resync to
    /// the other node read the bad sector.
    pub fn mark_failed_reads(&self) {
        let ranges = self.read_errors.take_ranges();
        // One update of the bitmap file covers all ranges.
        match self.mark_all(ranges.iter().cloned()) {
            Ok(()) => ranges.iter().for_each(|range| self.mark_unreadable(range)),
            Err(error) => {
                tracing::warn!(%error, "failed to mark the unreadable ranges of {}", self.name());
            }
        }
    }

    /// Whether a background read is using the open backend, and that backend still works.
    pub(super) fn is_read_in_background(&self) -> bool {
        let opened = self.opened.read().unwrap_or_else(PoisonError::into_inner);
        (opened.as_ref())
            .is_some_and(|one| Arc::strong_count(&one.blocks) > 1 && !one.blocks.has_lost_daemon())
    }
}

/// Ends a backend that the store no longer offers. It writes nothing afterwards, even if a background read still holds it.
pub(super) fn end(blocks: Arc<Blocks>) {
    let deadline = Instant::now() + BACKGROUND_READ_GRACE;
    while Arc::strong_count(&blocks) > 1 && Instant::now() < deadline {
        thread::sleep(Duration::from_millis(1));
    }
    if let Err(blocks) = Arc::try_unwrap(blocks) {
        blocks.abandon();
    }
}
