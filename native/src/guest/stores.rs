//! Sets up the storage backends of the guest's disks.

use std::fs;
use std::io;
use std::iter;
use std::net::IpAddr;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::disk::{
    Bitmap, Disks, Image, Location, Store, StoreError, bitmap_for, has_unique_identity,
};
use crate::guest::error::{GuestError, call};
use crate::limits::{DISK_HOLD_BYTES, TPM_FILE_BYTES};
use crate::spec::{Disk, DiskBus, DiskFormat, DiskSource, Spec};
use crate::wake::Wake;

/// QEMU's limit for all flash chips of an x86 machine.
const FLASH_MAX_BYTES: u64 = 8 << 20;

/// Creates the guest's disks without opening their stores. `marks` are the dirty bitmaps of the replicated ones.
pub(super) fn disks(
    spec: &Spec,
    marks: &[Option<Arc<Bitmap>>],
    wake: Wake,
) -> Result<Disks, GuestError> {
    let disks = Disks::new(stores(spec, marks)?, DISK_HOLD_BYTES, wake)
        .map_err(call("starting a thread"))?;
    for (number, disk) in spec.machine.disks.iter().enumerate() {
        if disk.bus.is_chip() {
            disks.use_as_chip(number);
        }
    }
    Ok(disks)
}

/// Whether `disk` holds the UEFI variables.
pub(super) fn is_flash(disk: &Disk) -> bool {
    disk.bus == DiskBus::Pflash
}

/// Whether the guest's size of `disk` may differ from that of its storage.
pub(super) fn is_resizable(disk: &Disk) -> bool {
    !disk.read_only && !disk.bus.is_chip()
}

fn stores(spec: &Spec, marks: &[Option<Arc<Bitmap>>]) -> Result<Vec<Store>, GuestError> {
    let marks = marks.iter().cloned().chain(iter::repeat(None));
    let disks = spec.machine.disks.iter().zip(marks);
    let found = disks.enumerate().map(|(number, (disk, marks))| {
        let store = find(spec, disk)?;
        let store = match marks {
            Some(marks) => store.with_bitmap(marks),
            None => store,
        };
        match spec.machine.disk_bytes.get(number) {
            Some(&bytes) if is_resizable(disk) => store.with_size(bytes, disk.marks.is_some()),
            _ => Ok(store),
        }
    });
    Ok(found.collect::<Result<_, StoreError>>()?)
}

/// Opens or creates the dirty bitmap of each replicated disk.
///
/// # Errors
/// Fails if a disk is missing or its bitmap cannot be read or created.
pub fn marks(spec: &Spec) -> Result<Vec<Option<Arc<Bitmap>>>, GuestError> {
    let disks = spec.machine.disks.iter();
    let marks = disks.map(|disk| {
        let Some(path) = &disk.marks else {
            return Ok(None);
        };
        let store = find(spec, disk)?;
        let known = store.known(&spec.machine.uuid.to_string())?;
        let marks = bitmap_for(&store, path, &known)?;
        Ok(Some(Arc::new(marks)))
    });
    marks.collect()
}

/// Whether `source` refers to the same storage on every host that can reach it.
fn is_same_everywhere(source: &DiskSource) -> io::Result<bool> {
    match source {
        DiskSource::Local { path } => has_unique_identity(path),
        DiskSource::Nbd { host, .. } => {
            let is_own = host == "localhost"
                || (host.parse()).is_ok_and(|address: IpAddr| address.is_loopback());
            Ok(!is_own)
        }
    }
}

fn find(spec: &Spec, disk: &Disk) -> Result<Store, StoreError> {
    let is_assumed = disk.assumed_shared && !disk.read_only && disk.marks.is_none();
    // `Store::find` below reports a missing disk.
    if is_assumed && matches!(is_same_everywhere(&disk.source), Ok(false)) {
        let store = disk.source.to_string();
        return Err(StoreError::SharingUnverified { store });
    }
    let place = match (&disk.source, disk.format) {
        (DiskSource::Local { path }, DiskFormat::Raw) => Location::Raw(path.clone()),
        _ => Location::Image(Image {
            name: disk.source.to_string(),
            file: match &disk.source {
                DiskSource::Local { path } => Some(path.clone()),
                DiskSource::Nbd { .. } => None,
            },
            program: spec.machine.storage_daemon.clone(),
            preload: spec.preload.clone(),
            folder: spec.runtime_dir.clone(),
            node: node(disk),
        }),
    };
    let store = Store::find(place, disk.read_only)?.with_error_policy(disk.error_policy);
    if is_flash(disk) && store.bytes() > FLASH_MAX_BYTES {
        let (store, bytes) = (store.name(), store.bytes());
        return Err(StoreError::FlashSize { store, bytes });
    }
    if disk.bus.is_tpm() && store.bytes() != TPM_FILE_BYTES as u64 {
        let (store, bytes) = (store.name(), store.bytes());
        return Err(StoreError::TpmSize { store, bytes });
    }
    // The agent fills a new file from a template or from libvirt's state, and keeps a copy of a used one.
    let is_file = matches!(&disk.source, DiskSource::Local { path } if path.is_file());
    Ok(if disk.bus.is_chip() && is_file {
        store.expendable()
    } else {
        store
    })
}

/// Returns the disk's QEMU blockdev options.
fn node(disk: &Disk) -> Value {
    let below = match &disk.source {
        DiskSource::Local { path } => local(path),
        DiskSource::Nbd { host, port, export } => json!({
            "driver": "nbd",
            "server": {"type": "inet", "host": host, "port": port.to_string()},
            "export": export,
        }),
    };
    let driver = match disk.format {
        DiskFormat::Raw => "raw",
        DiskFormat::Qcow2 => "qcow2",
    };
    json!({"driver": driver, "discard": "unmap", "file": below})
}

fn local(path: &Path) -> Value {
    let is_device = fs::metadata(path).is_ok_and(|found| found.file_type().is_block_device());
    json!({
        "driver": if is_device { "host_device" } else { "file" },
        "filename": path,
        "cache": {"direct": true},
        "discard": "unmap",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_nbd_server_is_not_assumed_to_be_shared() {
        let is_same = |host: &str| {
            let source = DiskSource::Nbd {
                host: host.to_owned(),
                port: 10809,
                export: String::new(),
            };
            is_same_everywhere(&source).expect("NBD sources need no file access")
        };
        let own = ["127.0.0.1", "127.0.1.1", "::1", "localhost"].map(is_same);
        assert_eq!(own, [false; 4]);
        assert!(is_same("10.77.2.9") && is_same("san.example.org"));
    }
}
