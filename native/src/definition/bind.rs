//! Combines a peer's guest hardware with this node's back ends. Performs no I/O.
//!
//! The result starts as a copy of the local configuration. Only the keys listed here come from the peer. Executables, paths,
//! bridges and extra QEMU arguments therefore stay local. A peer's path serves only to find the matching local device.
//! The exception is an image that `kemari media` has inserted. The engine opens it only if it is an ISO image.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::{Value, json};

use super::{BOOT_FILE_MAX_BYTES, BOOT_FILES, DefinitionError, Description};

pub(super) const MACHINE_KEYS: [&str; 19] = [
    "type",
    "cpu",
    "required_cpu_features",
    "hpet",
    "memory_mib",
    "vcpus",
    "max_vcpus",
    "topology",
    "firmware",
    "firmware_format",
    "kernel",
    "initrd",
    "cmdline",
    "devices",
    "options",
    "on_watchdog",
    "on_crash",
    "rng",
    "xen",
];
const INTERFACE_KEYS: [&str; 4] = ["mac", "model", "virtio", "properties"];
const DISK_KEYS: [&str; 5] = ["serial", "boot_order", "bus", "virtio", "properties"];
const CDROM_KEYS: [&str; 3] = ["name", "bus", "properties"];
const VIDEO_KEYS: [&str; 3] = ["memory_mib", "firmware", "properties"];

/// Returns the machine that runs the peer's guest on this node. The caller must validate it.
pub(super) fn bind(local: &Value, peer: &Description) -> Result<Description, DefinitionError> {
    let theirs = &peer.machine;
    let mut machine = overlay(local, theirs, &MACHINE_KEYS);
    machine["interfaces"] = bind_each(local, theirs, "interfaces", interface)?;
    machine["disks"] = bind_each(local, theirs, "disks", disk)?;
    machine["cdroms"] = bind_each(local, theirs, "cdroms", cdrom)?;
    if theirs["video"].is_null() {
        (machine["video"], machine["vnc"]) = (Value::Null, Value::Null);
    } else {
        machine["video"] = overlay(&json!({}), &theirs["video"], &VIDEO_KEYS);
    }
    machine["guest_agent"] = match (&theirs["guest_agent"], &local["guest_agent"]) {
        (Value::Null, _) => Value::Null,
        (_, Value::Null) => return Err(unbound("the guest agent channel")),
        (theirs, ours) => overlay(ours, theirs, &["properties"]),
    };
    let mut files = BTreeMap::new();
    let digests = BOOT_FILES.map(|pointer| machine.pointer(pointer).and_then(Value::as_str));
    for digest in digests.into_iter().flatten() {
        match peer.files.get(digest) {
            Some(&bytes) if bytes <= BOOT_FILE_MAX_BYTES => files.insert(digest.to_owned(), bytes),
            _ => return Err(DefinitionError::BootFile(digest.to_owned())),
        };
    }
    Ok(Description { machine, files })
}

/// Copies `ours` and takes the listed keys from `theirs`.
fn overlay(ours: &Value, theirs: &Value, keys: &[&str]) -> Value {
    let mut fields = ours.as_object().cloned().unwrap_or_default();
    for &key in keys {
        match theirs.get(key) {
            Some(value) => fields.insert(key.to_owned(), value.clone()),
            None => fields.remove(key),
        };
    }
    Value::Object(fields)
}

/// One of the peer's devices, with both nodes' devices of that kind.
struct Device<'a> {
    index: usize,
    theirs: &'a Value,
    all_theirs: &'a [Value],
    all_ours: &'a [Value],
}

impl Device<'_> {
    /// Finds the local device with the same value of `key`. Paths may differ between nodes, so the fallback is the local
    /// device at the same position, unless it matches another of the peer's devices.
    fn counterpart(&self, key: &str) -> Option<&Value> {
        let mut all_ours = self.all_ours.iter();
        let same = all_ours.find(|ours| ours[key] == self.theirs[key]);
        let is_free = |ours: &&Value| {
            let mut all_theirs = self.all_theirs.iter();
            !ours[key].is_null() && all_theirs.all(|theirs| theirs[key] != ours[key])
        };
        same.or_else(|| self.all_ours.get(self.index).filter(is_free))
    }
}

fn bind_each(
    local: &Value,
    peer: &Value,
    kind: &str,
    bind_one: fn(&Device<'_>) -> Result<Value, DefinitionError>,
) -> Result<Value, DefinitionError> {
    let [all_ours, all_theirs] =
        [local, peer].map(|machine| machine[kind].as_array().map_or(&[][..], Vec::as_slice));
    let devices = all_theirs.iter().enumerate();
    devices
        .map(|(index, theirs)| {
            bind_one(&Device {
                index,
                theirs,
                all_theirs,
                all_ours,
            })
        })
        .collect()
}

/// The engine creates the TAP devices at startup, so an interface must keep its position. A filter and a macvtap device
/// are made for the configured MAC address, and would cut off a guest that has another.
fn interface(device: &Device<'_>) -> Result<Value, DefinitionError> {
    let theirs = device.theirs;
    let is_same = |ours: &&Value| {
        let takes_any_mac = ours["port"]["filter"].is_null() && ours["port"]["macvtap"].is_null();
        ours["mac"] == theirs["mac"] || (takes_any_mac && ours["bridge"] == theirs["bridge"])
    };
    let ours = device.all_ours.get(device.index).filter(is_same);
    let ours = ours.ok_or_else(|| {
        unbound(&format!(
            "the interface {} at position {}",
            theirs["mac"],
            device.index + 1
        ))
    })?;
    Ok(overlay(ours, theirs, &INTERFACE_KEYS))
}

/// A resync overwrites a replicated disk, so its target name must match. The dirty bitmap's file has that name.
fn disk(device: &Device<'_>) -> Result<Value, DefinitionError> {
    fn target(disk: &Value) -> Option<&str> {
        Path::new(disk["marks"].as_str()?).file_stem()?.to_str()
    }
    let theirs = device.theirs;
    let ours = if let Some(name) = target(theirs) {
        let mut all_ours = device.all_ours.iter();
        let ours = all_ours.find(|ours| target(ours) == Some(name));
        ours.ok_or_else(|| unbound(&format!("the replicated disk {name}")))?
    } else {
        let source = &theirs["source"];
        let name = source.get("path").unwrap_or(source);
        let ours = device.counterpart("source");
        ours.ok_or_else(|| unbound(&format!("the disk {name}")))?
    };
    Ok(overlay(ours, theirs, &DISK_KEYS))
}

fn cdrom(device: &Device<'_>) -> Result<Value, DefinitionError> {
    let theirs = device.theirs;
    let drive = if theirs["replaces"].is_string() {
        overlay(&json!({}), theirs, &["medium", "replaces"])
    } else if theirs["medium"].is_null() {
        json!({"medium": null})
    } else {
        let missing = || unbound(&format!("the CD-ROM image {}", theirs["medium"]));
        device.counterpart("medium").ok_or_else(missing)?.clone()
    };
    Ok(overlay(&drive, theirs, &CDROM_KEYS))
}

fn unbound(device: &str) -> DefinitionError {
    DefinitionError::Unbound(device.to_owned())
}
