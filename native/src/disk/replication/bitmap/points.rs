//! Records the [sync points](crate::disk::replication::sync_points) of a bitmap.

use std::io;
use std::os::unix::fs::FileExt;
use std::sync::PoisonError;

use super::{Bitmap, BitmapError, chunks, of_path};
use crate::disk::replication::bitmap_file::{encode_points, points_offset};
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
        if points != self.points() {
            let written = self.write_points(points);
            written.map_err(|source| of_path(&self.path, source))?;
        }
        let state = &mut *self.lock();
        state.exchange = PointExchange::at_resync(points);
        state.wanted = state.marked();
        Ok(())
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
        let written = self.write_points(points);
        let state = &mut *self.lock();
        state.exchange.end_recording(written.is_ok());
        state.wanted = state.marked();
        written.map_err(|source| of_path(&self.path, source))
    }

    fn write_points(&self, points: SyncPoints) -> io::Result<()> {
        let (file, offset) = (self.file(), points_offset(chunks(self.bytes())));
        file.write_all_at(&encode_points(points), offset)?;
        file.sync_data()
    }
}
