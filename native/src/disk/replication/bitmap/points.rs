//! Records the history of a bitmap: its [sync points](crate::disk::replication::sync_points), its boots and its standing.

use std::io;
use std::os::unix::fs::FileExt;
use std::sync::PoisonError;

use super::{Bitmap, BitmapError, of_path};
use crate::disk::replication::bitmap_file::history_offset;
use crate::disk::replication::boots::new_boot_id;
use crate::disk::replication::history_file::{History, Standing, encode_history};
use crate::disk::replication::lineage::lineage_of;
use crate::disk::replication::sample::Sampler;
use crate::disk::replication::sync_points::{PointExchange, SyncPoints};

impl Bitmap {
    /// The points on stable storage.
    pub fn points(&self) -> SyncPoints {
        self.lock().exchange.recorded()
    }

    /// Calls `step` with the state of the exchange. It must not block.
    pub fn with_exchange<T>(&self, step: impl FnOnce(&mut PointExchange) -> T) -> T {
        step(&mut self.lock().exchange)
    }

    /// Durably sets the points with which a resync begins. Forgets the retained bits, which the source has merged.
    ///
    /// # Errors
    /// A [`BitmapError`].
    pub fn begin_points(&self, points: SyncPoints) -> Result<(), BitmapError> {
        let _header = self.header.lock().unwrap_or_else(PoisonError::into_inner);
        self.record_use(&points)?;
        let state = &mut *self.lock();
        state.exchange = PointExchange::at_resync(points);
        state.wanted = state.marked();
        Ok(())
    }

    /// Durably records a cold boot. Call this before the guest runs.
    ///
    /// # Errors
    /// A [`BitmapError`].
    pub fn record_boot(&self) -> Result<(), BitmapError> {
        let _header = self.header.lock().unwrap_or_else(PoisonError::into_inner);
        let points = self.points().booted(new_boot_id());
        self.record_use(&points)?;
        self.lock().exchange.note_boot(points);
        Ok(())
    }

    /// Records `points`, and that this disk holds the guest's data from now on.
    fn record_use(&self, points: &SyncPoints) -> Result<(), BitmapError> {
        let standing = Standing {
            used_lineage: Some(lineage_of(self.copy().id)),
            is_rolled_back: false,
        };
        if (*points, standing) != (self.points(), self.standing()) {
            let written = self.write_history(&encode_history(points, standing));
            written.map_err(|source| of_path(&self.path, source))?;
            self.lock().standing = standing;
        }
        Ok(())
    }

    fn standing(&self) -> Standing {
        self.lock().standing
    }

    /// Replaces the history of a bitmap that was just loaded. A file of an earlier release thereby gets both sectors.
    /// The flush also covers a record that a killed engine has left in the page cache.
    pub(in super::super) fn set_history(&self, history: History) -> Result<(), BitmapError> {
        let written = self.write_history(&history.encode());
        written.map_err(|source| of_path(&self.path, source))?;
        let state = &mut *self.lock();
        (state.standing, state.sampler) = (history.standing, Sampler::new(history.sample));
        state.exchange = PointExchange::new(history.points);
        Ok(())
    }

    /// The history for the file of a disk with `bytes`.
    pub(super) fn history_within(&self, bytes: u64) -> History {
        let state = &mut *self.lock();
        let mut sample = state.sampler.begin_record(0);
        sample.retain(|entry| entry.range().end <= bytes);
        History {
            points: state.exchange.recorded(),
            standing: state.standing,
            sample,
        }
    }

    /// Records the points that the exchange is waiting for, if any. Blocks until they are flushed.
    ///
    /// # Errors
    /// A [`BitmapError`]. The exchange then repeats the point, and the bitmap keeps extra bits meanwhile.
    pub fn record_points(&self) -> Result<(), BitmapError> {
        let _header = self.header.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(points) = self.lock().exchange.recording() else {
            return Ok(());
        };
        let written = self.write_history(&encode_history(&points, self.standing()));
        let state = &mut *self.lock();
        state.exchange.end_recording(written.is_ok());
        state.wanted = state.marked();
        written.map_err(|source| of_path(&self.path, source))
    }

    fn write_history(&self, bytes: &[u8]) -> io::Result<()> {
        let file = self.file();
        file.write_all_at(bytes, history_offset(self.bytes()))?;
        file.sync_data()
    }
}
