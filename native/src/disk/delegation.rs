//! Makes an NFS server recall the primary's delegations while the primary can still return them.
//!
//! A dead client's delegation blocks other clients until its lease expires, which takes 90 s on Linux. The primary's host
//! can get one whenever a process there opens the image without `O_DIRECT`. `qemu-img info` does that, and so does the engine
//! for its image lock and for the image's stamp. An NFS 4.0 client cannot decline a delegation even with that flag. The client
//! keeps the delegation while the engine has the image open.
//!
//! The secondary therefore opens each image for writing at intervals, and writes nothing. That conflicts with every
//! delegation. After one conflict, Linux grants no further delegation while the file stays open (`fs/nfsd/nfs4state.c`).
//! The secondary does not keep the image open, because a process cannot exit while a close waits for a hung server.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread;

use rustix::fs::{NFS_SUPER_MAGIC, OFlags, statfs};

use super::backend::store::Store;
use super::shared::Shared;
use crate::limits::DELEGATION_RECALL_INTERVAL;

/// Starts a thread for each writable shared disk on NFS. Nothing waits for these threads, because an open can hang.
///
/// # Errors
/// If a thread cannot be spawned.
pub(super) fn start_recalls(shared: &Arc<Shared>) -> io::Result<()> {
    for (number, store) in shared.stores.iter().enumerate() {
        if let Some(image) = shared_nfs_image(store) {
            let shared = Arc::downgrade(shared);
            let recalls = thread::Builder::new().name("nfs-recall".to_owned());
            recalls.spawn(move || recall_while_closed(&shared, number, &image))?;
        }
    }
    Ok(())
}

fn shared_nfs_image(store: &Store) -> Option<PathBuf> {
    let is_shared = store.marks().is_none() && !store.export().read_only;
    let image = store.location().file().filter(|_| is_shared)?;
    (statfs(image).ok()?.f_type == NFS_SUPER_MAGIC).then(|| image.to_owned())
}

/// Runs until the disks are dropped.
fn recall_while_closed(shared: &Weak<Shared>, number: usize, image: &Path) {
    while let Some(is_open) = (shared.upgrade()).map(|shared| shared.stores[number].is_open()) {
        if !is_open {
            let direct = OFlags::DIRECT.bits().cast_signed();
            // The agent's disk check reports an image that cannot be opened.
            drop(File::options().write(true).custom_flags(direct).open(image));
        }
        thread::sleep(DELEGATION_RECALL_INTERVAL);
    }
}
