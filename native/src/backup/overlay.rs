//! Opens the qcow2 image of an incremental backup. QEMU fills the rest of a partly written cluster from the earlier backups.

use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::disk::{Image, Location, OtherHolders, Store, StoreError};

/// Describes the incremental backup of one disk.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Overlay {
    /// The disk number.
    pub(super) disk: usize,
    /// The ID of the base backup in the change record.
    pub(super) base_id: Uuid,
    /// The `blockdev-add` options of the base backup. They replace the backing file in the header.
    backing: Value,
    storage_daemon: PathBuf,
    preload: PathBuf,
    /// A private directory for sockets.
    folder: PathBuf,
}

impl Overlay {
    /// Starts a storage daemon that writes to the overlay at `path`.
    pub(super) fn open(&self, path: &Path) -> Result<Store, StoreError> {
        let image = Image {
            name: path.display().to_string(),
            file: Some(path.to_owned()),
            rbd: None,
            program: self.storage_daemon.clone(),
            preload: self.preload.clone(),
            folder: self.folder.clone(),
            secrets: Vec::new(),
            node: json!({
                "driver": "qcow2",
                "discard": "unmap",
                "file": {"driver": "file", "filename": path},
                "backing": self.backing,
            }),
        };
        let store = Store::find(Location::Image(image), false)?;
        store.open(OtherHolders::Live)?;
        Ok(store)
    }
}
