//! Finds the ranges of a shared disk that cannot be read while the old primary may write its last epoch.
//!
//! A raw disk has none beyond the epoch itself. In a qcow2 image, a write can move or free the whole cluster around it, and a
//! reader would follow its stale metadata.

use std::os::unix::fs::FileExt;

use crate::disk::backend::location::Location;
use crate::disk::backend::store::Store;
use crate::disk::changes::stamp::open;
use crate::disk::writeback::extents::{Content, Extents};

/// The largest cluster of qcow2 has 2 MiB.
const CLUSTER_BITS_MAX: u32 = 21;
/// The position of `cluster_bits` in the header (`docs/interop/qcow2` in QEMU).
const CLUSTER_BITS_OFFSET: u64 = 20;

/// Returns the ranges of `store` beside `written` whose reads must wait for the fencing.
pub fn beside(store: &Store, written: &Extents) -> Extents {
    let mut unsettled = Extents::default();
    let Some(cluster_bytes) = cluster_bytes(store.location()) else {
        return unsettled;
    };
    for (range, _) in written.iter() {
        let start = range.start - range.start % cluster_bytes;
        let end = range.end.next_multiple_of(cluster_bytes).min(store.bytes());
        for gap in written.gaps(start..end) {
            unsettled.put(gap, Content::Discarded);
        }
    }
    unsettled
}

/// Returns `None` for a raw disk. Assumes the largest clusters if the header is not in a file.
fn cluster_bytes(location: &Location) -> Option<u64> {
    if !matches!(location, Location::Image(image) if image.node["driver"] == "qcow2") {
        return None;
    }
    let mut field = [0; 4];
    let file = location.file().filter(|path| path.is_file()).and_then(open);
    let read = file.and_then(|file| file.read_exact_at(&mut field, CLUSTER_BITS_OFFSET).ok());
    let bits = read.map_or(CLUSTER_BITS_MAX, |()| u32::from_be_bytes(field));
    Some(1 << bits.min(CLUSTER_BITS_MAX))
}
