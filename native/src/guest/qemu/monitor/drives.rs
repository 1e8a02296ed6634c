//! The QMP commands that change a drive of a running guest. QEMU can open no file, so it receives descriptors.
//!
//! To grow a disk, the engine adds a second NBD node with the new size and moves the device to it. A raw node with a `size`
//! option would refuse `block_resize`. On the new node, that command only notifies the guest.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use super::Monitor;
use crate::guest::qemu::qmp::QmpError;
use crate::sys::descriptor;

/// The QOM path of a device without an ID. Its number and a bracket follow.
const ANONYMOUS: &str = "/machine/peripheral-anon/device[";

/// A second NBD node for a disk, with the new size. QEMU's NBD client cannot change the size of a connection.
#[derive(Debug)]
pub(crate) struct LargerNode {
    name: String,
    bytes: u64,
    /// The QOM path of the guest's device, and the node that it uses now.
    device: Value,
    previous: Value,
}

impl LargerNode {
    /// Connects QEMU to the export on `socket`. The guest does not notice that.
    pub(crate) fn add(
        monitor: &mut Monitor,
        disk: usize,
        socket: &UnixStream,
        bytes: u64,
    ) -> Result<Self, QmpError> {
        let first = format!("disk{disk}");
        let is_disk = |block: &Value| {
            let node = block["inserted"]["node-name"].as_str();
            node.and_then(|node| node.split('-').next()) == Some(&first)
        };
        let block = blocks(monitor)?.into_iter().find(is_disk);
        let block = block.ok_or_else(not_found)?;
        let node = Self {
            name: format!("{first}-{bytes}"),
            bytes,
            device: block["qdev"].clone(),
            previous: block["inserted"]["node-name"].clone(),
        };
        pass(monitor, "getfd", &json!({"fdname": "disk"}), socket.as_fd())?;
        let options = json!({
            "driver": "nbd", "node-name": node.name, "server": {"type": "fd", "str": "disk"},
            "cache": {"direct": true}, "discard": "unmap",
        });
        monitor.execute("blockdev-add", &options)?;
        // QEMU skips the flush of a node that was never written, although the previous node may need one. A resize counts
        // as a write.
        if let Err(error) = node.resize(monitor) {
            node.remove(monitor)?;
            return Err(error);
        }
        Ok(node)
    }

    /// Moves the guest's device to this node, and notifies the guest of the new size. QEMU drains the disk's I/O for that.
    pub(crate) fn attach(self, monitor: &mut Monitor) -> Result<(), QmpError> {
        let drive = json!({"path": self.device, "property": "drive", "value": self.name});
        monitor.execute("qom-set", &drive)?;
        self.resize(monitor)?;
        monitor.execute("blockdev-del", &json!({"node-name": self.previous}))?;
        Ok(())
    }

    /// Removes the unused node.
    pub(crate) fn remove(self, monitor: &mut Monitor) -> Result<(), QmpError> {
        monitor.execute("blockdev-del", &json!({"node-name": self.name}))?;
        Ok(())
    }

    fn resize(&self, monitor: &mut Monitor) -> Result<(), QmpError> {
        let arguments = json!({"node-name": self.name, "size": self.bytes});
        monitor.execute("block_resize", &arguments).map(drop)
    }
}

/// Replaces or removes the medium of CD-ROM drive `index`. Returns false if the guest has locked the tray. QEMU then asks the
/// guest to open it.
pub(crate) fn change_medium(
    monitor: &mut Monitor,
    index: usize,
    image: Option<&File>,
    force: bool,
) -> Result<bool, QmpError> {
    let drive = cdrom(monitor, index)?;
    let mut arguments = json!({"id": drive["qdev"], "force": force});
    let changed = match image {
        None => monitor.execute("eject", &arguments),
        Some(image) => {
            let is_device = image.metadata()?.file_type().is_block_device();
            let set = pass(monitor, "add-fd", &Value::Null, image.as_fd())?["fdset-id"].take();
            let file = json!({
                "driver": if is_device { "host_device" } else { "file" },
                "filename": format!("/dev/fdset/{set}"),
            });
            arguments["filename"] = json!(format!("json:{}", json!({"file": file})));
            arguments["format"] = json!("raw");
            arguments["read-only-mode"] = json!("read-only");
            let changed = monitor.execute("blockdev-change-medium", &arguments);
            // The medium keeps a duplicate of the descriptor.
            match monitor.execute("remove-fd", &json!({"fdset-id": set})) {
                Ok(_) | Err(QmpError::Refused { .. }) => changed,
                Err(error) => Err(error),
            }
        }
    };
    match changed {
        Err(QmpError::Refused { description, .. }) if description.contains("is locked") => {
            Ok(false)
        }
        changed => changed.map(|_| true),
    }
}

/// QEMU numbers the devices in the order of its arguments.
fn cdrom(monitor: &mut Monitor, index: usize) -> Result<Value, QmpError> {
    let number = |block: &Value| -> Option<usize> {
        let rest = block["qdev"].as_str()?.strip_prefix(ANONYMOUS)?;
        rest.strip_suffix(']')?.parse().ok()
    };
    // A removable USB disk has a tray too.
    let is_disk = |block: &Value| {
        let node = block["inserted"]["node-name"].as_str();
        node.is_some_and(|node| node.starts_with("disk"))
    };
    let mut drives = blocks(monitor)?;
    drives.retain(|block| !is_disk(block));
    drives.retain(|block| block.get("tray_open").is_some() && number(block).is_some());
    drives.sort_by_key(number);
    drives.into_iter().nth(index).ok_or_else(not_found)
}

fn blocks(monitor: &mut Monitor) -> Result<Vec<Value>, QmpError> {
    let reply = monitor.execute("query-block", &Value::Null)?;
    serde_json::from_value(reply).map_err(QmpError::Parse)
}

fn not_found() -> QmpError {
    QmpError::Refused {
        command: "query-block",
        description: "the drive is not listed".to_owned(),
    }
}

/// Runs a command that takes a descriptor. QEMU keeps the last descriptor that it has received, so white space can carry it.
pub(super) fn pass(
    monitor: &mut Monitor,
    command: &'static str,
    arguments: &Value,
    file: BorrowedFd<'_>,
) -> Result<Value, QmpError> {
    descriptor::send(&monitor.general, b" ", file)?;
    monitor.execute(command, arguments)
}
