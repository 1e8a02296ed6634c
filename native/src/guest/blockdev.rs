//! Describes a disk and its base images to `qemu-storage-daemon`.

use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use serde_json::{Value, json};

use crate::spec::{BaseImage, Disk, DiskFormat, DiskSource, Encryption, IscsiSource, RbdSource};

/// The options of a disk's block node, and the secret objects that they refer to.
#[derive(Debug)]
pub(super) struct Blockdev {
    pub(super) node: Value,
    pub(super) secrets: Vec<Value>,
}

/// Returns the options for `disk`. They name the files of the secrets, which the daemon reads before it drops its privileges.
pub(super) fn of(disk: &Disk) -> Blockdev {
    let mut secrets = Secrets::default();
    let mut node = image(
        &disk.source,
        disk.format,
        disk.encryption.as_ref(),
        &mut secrets,
    );
    attach(&mut node, &disk.backing, &mut secrets);
    Blockdev {
        node,
        secrets: secrets.0,
    }
}

#[derive(Default)]
struct Secrets(Vec<Value>);

impl Secrets {
    /// Adds a secret object and returns its id.
    fn add(&mut self, file: &Path, format: &str) -> Value {
        let id = json!(format!("secret{}", self.0.len()));
        (self.0).push(json!({"qom-type": "secret", "id": id, "file": file, "format": format}));
        id
    }
}

fn attach(node: &mut Value, bases: &[BaseImage], secrets: &mut Secrets) {
    let Some((base, rest)) = bases.split_first() else {
        return;
    };
    let mut below = image(&base.source, base.format, base.encryption.as_ref(), secrets);
    if base.ends_chain && base.format == DiskFormat::Qcow2 {
        below["backing"] = Value::Null;
    }
    attach(&mut below, rest, secrets);
    node["backing"] = below;
}

fn image(
    source: &DiskSource,
    format: DiskFormat,
    encryption: Option<&Encryption>,
    secrets: &mut Secrets,
) -> Value {
    let key = encryption.map(|encryption| secrets.add(&encryption.secret, "raw"));
    let mut node = match (format, key) {
        (DiskFormat::Raw, None) => json!({"driver": "raw"}),
        (DiskFormat::Raw, Some(key)) => json!({"driver": "luks", "key-secret": key}),
        (DiskFormat::Qcow2, None) => json!({"driver": "qcow2"}),
        (DiskFormat::Qcow2, Some(key)) => {
            json!({"driver": "qcow2", "encrypt": {"format": "luks", "key-secret": key}})
        }
    };
    node["discard"] = json!("unmap");
    node["file"] = match source {
        DiskSource::Local { path } => uncached(local(path)),
        DiskSource::Nbd { host, port, export } => json!({
            "driver": "nbd",
            "server": {"type": "inet", "host": host, "port": port.to_string()},
            "export": export,
        }),
        DiskSource::Rbd(source) => uncached(rbd(source, secrets)),
        DiskSource::Iscsi(source) => uncached(iscsi(source, secrets)),
    };
    node
}

/// Turns off the page cache, librbd's cache and the iSCSI allocation cache. Another host's writes would invalidate them.
fn uncached(mut node: Value) -> Value {
    node["cache"] = json!({"direct": true});
    node["discard"] = json!("unmap");
    node
}

fn local(path: &Path) -> Value {
    let is_device = fs::metadata(path).is_ok_and(|found| found.file_type().is_block_device());
    json!({"driver": if is_device { "host_device" } else { "file" }, "filename": path})
}

fn rbd(source: &RbdSource, secrets: &mut Secrets) -> Value {
    let mut node = json!({"driver": "rbd", "pool": source.pool, "image": source.image});
    let monitors = source.monitors.iter();
    let monitors: Vec<Value> = monitors
        .map(|one| json!({"host": one.host, "port": one.port.to_string()}))
        .collect();
    for (name, value) in [
        ("server", json!((!monitors.is_empty()).then_some(monitors))),
        ("namespace", json!(source.namespace)),
        ("snapshot", json!(source.snapshot)),
        ("conf", json!(source.config)),
    ] {
        if !value.is_null() {
            node[name] = value;
        }
    }
    if let Some(auth) = &source.auth {
        node["user"] = json!(auth.user);
        node["key-secret"] = secrets.add(&auth.secret, "base64");
        node["auth-client-required"] = json!(["cephx", "none"]);
    }
    node
}

fn iscsi(source: &IscsiSource, secrets: &mut Secrets) -> Value {
    let mut node = json!({
        "driver": "iscsi",
        "transport": "tcp",
        "portal": source.portal.to_string(),
        "target": source.target,
        "lun": source.lun,
        "initiator-name": source.initiator,
    });
    if let Some(auth) = &source.auth {
        node["user"] = json!(auth.user);
        node["password-secret"] = secrets.add(&auth.secret, "raw");
    }
    node
}
