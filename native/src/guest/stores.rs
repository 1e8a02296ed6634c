//! Sets up the storage backends of the guest's disks.

use std::io;
use std::iter;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use crate::disk::{
    Bitmap, Disks, Image, Location, Store, StoreError, Throttle, bitmap_for, has_unique_identity,
    record_closed_digest,
};
use crate::guest::blockdev::{self, Blockdev};
use crate::guest::error::{GuestError, call};
use crate::limits::{DISK_HOLD_BYTES, TPM_FILE_BYTES};
use crate::spec::{Disk, DiskBus, DiskFormat, DiskSource, Spec};
use crate::support::wake::Wake;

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
    let throttles = throttles(&spec.machine.disks);
    let found = disks.enumerate().map(|(number, (disk, marks))| {
        let store = find(spec, disk)?.with_throttle(throttles[number].clone());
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

/// Opens or creates the dirty bitmap of each replicated disk. Also tries each passphrase, which a secondary would otherwise
/// first use at its promotion.
///
/// # Errors
/// Fails if a disk is missing or cannot be unlocked, or if its bitmap cannot be read or created.
pub fn marks(spec: &Spec) -> Result<Vec<Option<Arc<Bitmap>>>, GuestError> {
    let disks = spec.machine.disks.iter();
    let marks = disks.map(|disk| {
        locate(spec, disk).verify_keys()?;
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

/// Lets the next start recognize a new image on a replicated disk. This reads the disks, so a failing engine must not call it.
pub fn record_closed_disks(spec: &Spec) {
    for disk in spec.machine.disks.iter().filter(|disk| is_resizable(disk)) {
        if let Some(bitmap) = &disk.marks
            && let Err(error) = record_closed_digest(&locate(spec, disk), bitmap)
        {
            tracing::warn!(%error, bitmap = %bitmap.display(), "failed to record the digest of a closed disk");
            // The engine has no time to wait for further disks.
            if error.kind() == io::ErrorKind::TimedOut {
                return;
            }
        }
    }
}

/// Whether `source` refers to the same storage on every host that can reach it.
fn is_same_everywhere(source: &DiskSource) -> io::Result<bool> {
    match source {
        DiskSource::Local { path } => has_unique_identity(path),
        remote => {
            let is_own = |host: &str| {
                host == "localhost"
                    || (host.parse()).is_ok_and(|address: IpAddr| address.is_loopback())
            };
            Ok(!remote.hosts().into_iter().any(is_own))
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
    let place = locate(spec, disk);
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

fn locate(spec: &Spec, disk: &Disk) -> Location {
    let file = match &disk.source {
        DiskSource::Local { path } => Some(path.clone()),
        _ => None,
    };
    match file {
        Some(path) if disk.format == DiskFormat::Raw && disk.encryption.is_none() => {
            Location::Raw(path)
        }
        file => {
            let Blockdev { node, secrets } = blockdev::of(disk);
            Location::Image(Image {
                name: disk.source.to_string(),
                file,
                rbd: match &disk.source {
                    DiskSource::Rbd(source) => Some(Box::new(source.clone())),
                    _ => None,
                },
                program: spec.machine.storage_daemon.clone(),
                preload: spec.preload.clone(),
                folder: spec.runtime_dir.clone(),
                node,
                secrets,
            })
        }
    }
}

/// Returns the throttle of each disk. The disks of a group get the same one.
fn throttles(disks: &[Disk]) -> Vec<Option<Arc<Throttle>>> {
    let limits: Vec<_> = disks.iter().map(|disk| disk.io_limits.as_ref()).collect();
    let own = limits.iter().map(|limits| {
        let limits = limits.filter(|limits| !limits.rates.is_empty())?;
        Some(Arc::new(Throttle::new(limits, Instant::now())))
    });
    let own: Vec<_> = own.collect();
    let group_of = |number: usize| limits[number]?.group.as_ref();
    let shared = |number: usize| {
        let is_member = |other: &usize| {
            *other == number || (group_of(number).is_some() && group_of(*other) == group_of(number))
        };
        let mut members = (0..disks.len()).filter(is_member);
        members.find_map(|member| own[member].clone())
    };
    (0..disks.len()).map(shared).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_disks_of_a_group_share_one_throttle() {
        let rates = json!([{"direction": "total", "unit": "iops", "per_s": 100}]);
        let disks = [
            json!({"group": "a", "rates": []}),
            json!({"rates": rates}),
            json!({"group": "a", "rates": rates}),
            Value::Null,
        ];
        let disks = disks.map(|limits| {
            let source = json!({"kind": "local", "path": "/a"});
            let disk =
                json!({"source": source, "format": "raw", "read_only": false, "io_limits": limits});
            serde_json::from_value(disk).expect("a disk")
        });
        let [Some(first), Some(alone), Some(third), None] = &throttles(&disks)[..] else {
            panic!("only the last disk is unlimited");
        };
        assert!(Arc::ptr_eq(first, third) && !Arc::ptr_eq(first, alone));
    }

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
