//! Records in `DISK.capacity` that the storage of a replicated disk is larger than the guest's disk on purpose.
//!
//! The bitmap header holds the size that the guest sees. Larger storage normally means that the operator has grown the disk
//! while the VM was stopped, so the disk takes the new size. That must not happen after an interrupted `kemari resize`, or on
//! a volume that has spare room.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::sys::durable_file;

/// Durably records that the storage for the bitmap at `bitmap` has `bytes`, or is about to.
pub fn record(bitmap: &Path, bytes: u64) -> io::Result<()> {
    if is_recorded(bitmap, bytes) {
        return Ok(());
    }
    durable_file::replace(&path_of(bitmap), format!("{bytes}\n").as_bytes())
}

/// Whether [`record`] has announced storage of this size.
pub fn is_recorded(bitmap: &Path, bytes: u64) -> bool {
    fs::read_to_string(path_of(bitmap)).is_ok_and(|text| text.trim().parse() == Ok(bytes))
}

fn path_of(bitmap: &Path) -> PathBuf {
    bitmap.with_extension("capacity")
}
