//! Keeps the changes of `kemari media` across cold boots. The agent reads the record too (`src/state/changed-media.ts`).
//!
//! An entry applies only while the domain XML still names the medium that the entry replaces. An edit of the domain XML
//! therefore takes precedence.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::iso::open_iso;
use crate::sys::durable_file;

/// The changed drives, by target name.
type Record = BTreeMap<String, Entry>;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    /// See [`crate::spec::Cdrom::replaces`].
    replaces: String,
    medium: Option<PathBuf>,
}

/// Returns the configured `machine` with the media that a cold boot on this node would find.
pub(super) fn for_boot(machine: &Value) -> Value {
    let mut machine = with_recorded(machine);
    empty_missing(&mut machine);
    machine
}

/// Empties the drives whose image cannot be read. The agent refuses to start a guest that needs such an image to boot.
pub(super) fn empty_missing(machine: &mut Value) {
    let drives = machine.get_mut("cdroms").and_then(Value::as_array_mut);
    for drive in drives.into_iter().flatten() {
        let Some(image) = drive["medium"].as_str() else {
            continue;
        };
        if let Err(error) = check_image(Path::new(image)) {
            let name = text(&drive["name"]);
            tracing::warn!(drive = name, image, %error, "failed to read the CD-ROM image; the drive starts empty");
            empty(drive);
        }
    }
}

fn check_image(path: &Path) -> io::Result<()> {
    let kind = fs::metadata(path)?.file_type();
    if kind.is_file() || kind.is_block_device() {
        fs::File::open(path).map(drop)
    } else {
        Err(io::Error::other("it is not a file or a block device"))
    }
}

/// Empties a drive without making it a changed one. The image of the domain XML therefore returns at the next cold boot.
pub(super) fn empty(drive: &mut Value) {
    if let Some(fields) = drive.as_object_mut() {
        fields.insert("medium".to_owned(), Value::Null);
        fields.remove("format");
    }
}

/// Returns the configured `machine` with the recorded media. A recorded image that is no longer usable leaves its drive empty.
pub(super) fn with_recorded(machine: &Value) -> Value {
    let (mut machine, record) = (machine.clone(), read(machine));
    let drives = machine.get_mut("cdroms").and_then(Value::as_array_mut);
    for drive in drives.into_iter().flatten() {
        let entry = record.get(text(&drive["name"]));
        let Some(entry) = entry.filter(|entry| entry.replaces == text(&drive["medium"])) else {
            continue;
        };
        let medium = entry.medium.as_ref().filter(|path| open_iso(path).is_ok());
        if let (Some(path), None) = (&entry.medium, medium) {
            let (drive, image) = (text(&drive["name"]), path.display());
            tracing::warn!(drive, %image, "the inserted ISO image is missing or unreadable; the drive starts empty");
        }
        set(drive, medium, &entry.replaces);
    }
    machine
}

/// Changes the medium of drive `index` in the `running` machine. `configured` is the machine of the domain XML.
pub(super) fn change(
    running: &mut Value,
    index: usize,
    medium: Option<&PathBuf>,
    configured: &Value,
) {
    let drive = &mut running["cdroms"][index];
    let counterpart = drives(configured).find(|one| one["name"] == drive["name"]);
    let replaces = counterpart.map_or("", |one| text(&one["medium"]));
    set(drive, medium, replaces);
}

/// Durably records the changed media of the `running` machine.
pub(super) fn record(running: &Value) -> io::Result<()> {
    let changed = drives(running).filter_map(|drive| {
        let entry = Entry {
            replaces: drive["replaces"].as_str()?.to_owned(),
            medium: drive["medium"].as_str().map(PathBuf::from),
        };
        Some((text(&drive["name"]).to_owned(), entry))
    });
    write(running, &changed.collect())
}

/// Removes the entries that an edit of the `configured` machine has superseded. They would apply again if the edit were undone.
pub(super) fn prune(configured: &Value) -> io::Result<()> {
    let mut record = read(configured);
    record.retain(|name, entry| {
        drives(configured)
            .any(|drive| drive["name"] == *name && entry.replaces == text(&drive["medium"]))
    });
    write(configured, &record)
}

fn write(machine: &Value, record: &Record) -> io::Result<()> {
    match path_of(machine) {
        Some(path) if *record != read(machine) => {
            durable_file::replace(path, &serde_json::to_vec(record)?).map_err(|error| {
                let message = format!("failed to write {}: {error}", path.display());
                io::Error::new(error.kind(), message)
            })
        }
        _ => Ok(()),
    }
}

fn set(drive: &mut Value, medium: Option<&PathBuf>, replaces: &str) {
    if let Some(fields) = drive.as_object_mut() {
        fields.insert("medium".to_owned(), json!(medium));
        fields.insert("replaces".to_owned(), json!(replaces));
        fields.remove("format");
    }
}

/// A missing or damaged record is empty.
fn read(machine: &Value) -> Record {
    let bytes = path_of(machine).and_then(|path| fs::read(path).ok());
    let record = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    record.unwrap_or_default()
}

fn path_of(machine: &Value) -> Option<&Path> {
    machine["media_record"].as_str().map(Path::new)
}

fn drives(machine: &Value) -> impl Iterator<Item = &Value> {
    machine["cdroms"].as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_image_leaves_its_drive_empty_until_it_returns() {
        let folder = tempfile::tempdir().expect("a folder");
        let image = folder.path().join("a.qcow2");
        let drive = json!({"name": "sda", "medium": image, "format": "qcow2"});
        let configured =
            json!({"media_record": folder.path().join("media.json"), "cdroms": [drive]});
        let running = for_boot(&configured);
        assert_eq!(running["cdroms"], json!([{"name": "sda", "medium": null}]));
        record(&running).expect("record");
        fs::write(&image, "").expect("an image");
        assert_eq!(for_boot(&configured), configured);
    }

    #[test]
    fn a_recorded_medium_applies_until_the_domain_xml_changes_or_the_image_is_lost() {
        let folder = tempfile::tempdir().expect("a folder");
        let image = folder.path().join("b.iso");
        fs::write(&image, "\0".repeat(32_769) + "CD001").expect("an image");
        let configured = |medium: &str| {
            let drive = json!({"name": "sda", "medium": medium, "format": "qcow2"});
            json!({"media_record": folder.path().join("media.json"), "cdroms": [drive]})
        };
        let (original, edited) = (configured("/a.qcow2"), configured("/c.qcow2"));
        let mut running = with_recorded(&original);
        assert_eq!(running, original);
        change(&mut running, 0, Some(&image), &original);
        record(&running).expect("record");
        let expected = json!({"name": "sda", "medium": image, "replaces": "/a.qcow2"});
        assert_eq!(with_recorded(&original)["cdroms"][0], expected);
        assert_eq!(with_recorded(&edited), edited);
        fs::write(&image, "").expect("truncate");
        assert!(with_recorded(&original)["cdroms"][0]["medium"].is_null());
        prune(&edited).expect("prune");
        assert_eq!(with_recorded(&original), original);
    }
}
