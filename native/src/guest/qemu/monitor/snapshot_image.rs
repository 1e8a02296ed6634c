//! A qcow2 image in memory with one snapshot, whose VM state the engine overwrites in place.
//!
//! `snapshot-load` is QEMU's only public command that loads a device state more than once. It reads the state from such an image.
//! Source: QEMU's docs/interop/qcow2.txt.
//!
//! `-incoming` works only once, and `xen-load-devices-state` aborts QEMU 7.2 and 10.0. Under TCG, each load discards the
//! translated code, which delays the next reply by tens of milliseconds.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use crate::limits::DEVICE_STATE_MAX_BYTES;
use crate::sys::memory::{MemoryFile, SharedMapping};

/// The name of the snapshot.
pub(super) const TAG: &str = "checkpoint";

const CLUSTER_BITS: u32 = 16;
const CLUSTER_BYTES: usize = 1 << CLUSTER_BITS;
/// The contents of each cluster after the header.
const REFCOUNT_TABLE: usize = 1;
const REFCOUNT_BLOCK: usize = 2;
const ACTIVE_L1: usize = 3;
const SNAPSHOT_L1: usize = 4;
const SNAPSHOT_TABLE: usize = 5;
const L2: usize = 6;
const STATE: usize = 7;
const STATE_CLUSTERS: usize =
    (DEVICE_STATE_MAX_BYTES + EMPTY_DESCRIPTION.len()).div_ceil(CLUSTER_BYTES);
/// The virtual disk is one unallocated cluster. The VM state begins at the next L1 entry.
const L1_ENTRIES: u32 = 2;

/// Follows the state. QEMU would log a missing description at each load.
const EMPTY_DESCRIPTION: [u8; 5] = [6, 0, 0, 0, 0];

#[derive(Debug)]
pub(super) struct SnapshotImage {
    file: MemoryFile,
    contents: SharedMapping,
}

impl SnapshotImage {
    pub(super) fn create() -> io::Result<Self> {
        let bytes = (STATE + STATE_CLUSTERS) * CLUSTER_BYTES;
        let file = MemoryFile::create("kemari-snapshot", bytes)?;
        file.reserve()?;
        let mut contents = SharedMapping::new(&file)?;
        for (cluster, metadata) in metadata() {
            contents.copy_in(cluster * CLUSTER_BYTES, &metadata);
        }
        Ok(Self { file, contents })
    }

    /// Replaces the snapshot's VM state. No load may be in progress.
    pub(super) fn set_state(&mut self, device_state: &[u8]) {
        let at = STATE * CLUSTER_BYTES;
        self.contents.copy_in(at, device_state);
        (self.contents).copy_in(at + device_state.len(), &EMPTY_DESCRIPTION);
    }
}

impl AsFd for SnapshotImage {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// The size of `count` clusters, which is also the offset of cluster number `count`.
fn clusters(count: usize) -> [u8; 8] {
    ((count * CLUSTER_BYTES) as u64).to_be_bytes()
}

fn metadata() -> [(usize, Vec<u8>); 7] {
    // Both L1 tables refer to the L2 table and to the state.
    let refcounts =
        (0..STATE + STATE_CLUSTERS).flat_map(|cluster| [0, 1 + u8::from(cluster >= L2)]);
    let l1 = [[0; 8], clusters(L2)].concat();
    let l2 = (STATE..STATE + STATE_CLUSTERS).flat_map(clusters);
    [
        (0, header()),
        (REFCOUNT_TABLE, clusters(REFCOUNT_BLOCK).to_vec()),
        (REFCOUNT_BLOCK, refcounts.collect()),
        (ACTIVE_L1, l1.clone()),
        (SNAPSHOT_L1, l1),
        (SNAPSHOT_TABLE, snapshot()),
        (L2, l2.collect()),
    ]
}

fn header() -> Vec<u8> {
    let (version, refcount_order, header_bytes) = (3_u32, 4_u32, 104_u32);
    let (no_backing_file, no_encryption, no_features) = ([0; 12], [0; 4], [0; 24]);
    let one = 1_u32.to_be_bytes();
    let fields: [&[u8]; 15] = [
        b"QFI\xfb",
        &version.to_be_bytes(),
        &no_backing_file,
        &CLUSTER_BITS.to_be_bytes(),
        &clusters(1),
        &no_encryption,
        &L1_ENTRIES.to_be_bytes(),
        &clusters(ACTIVE_L1),
        &clusters(REFCOUNT_TABLE),
        &one,
        &one,
        &clusters(SNAPSHOT_TABLE),
        &no_features,
        &refcount_order.to_be_bytes(),
        &header_bytes.to_be_bytes(),
    ];
    fields.concat()
}

fn snapshot() -> Vec<u8> {
    let (id, no_times, extra_bytes) = ("1", [0; 16], 16_u32);
    let length = |text: &str| {
        u16::try_from(text.len())
            .expect("a short name")
            .to_be_bytes()
    };
    let state_bytes = clusters(STATE_CLUSTERS);
    let fields: [&[u8]; 11] = [
        &clusters(SNAPSHOT_L1),
        &L1_ENTRIES.to_be_bytes(),
        &length(id),
        &length(TAG),
        &no_times,
        &state_bytes[4..],
        &extra_bytes.to_be_bytes(),
        &state_bytes,
        &clusters(1),
        id.as_bytes(),
        TAG.as_bytes(),
    ];
    fields.concat()
}
