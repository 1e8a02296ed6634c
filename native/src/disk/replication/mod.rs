//! Keeps per-host disk replicas in sync with write-intent bitmaps.

pub mod batch;
pub mod bitmap;
pub mod bitmap_file;
pub mod boots;
pub mod capacity;
pub mod copies;
pub mod dirty_set;
mod history_file;
pub mod lineage;
pub mod offline;
pub mod overwrite;
pub mod permit;
pub mod reading;
pub mod receiving;
pub mod recognition;
pub mod recorder;
pub mod sample;
pub mod sending;
pub mod sync_points;
