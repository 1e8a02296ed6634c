//! Keeps per-host disk replicas in sync with write-intent bitmaps.

pub mod bitmap;
pub mod bitmap_file;
pub mod copies;
pub mod dirty_set;
pub mod receiving;
pub mod sending;
