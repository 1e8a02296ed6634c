//! Where a disk is stored, and which secrets open it. The specification names only the files of the secrets.

use std::fmt::{self, Display, Formatter};
use std::path::PathBuf;

use serde::Deserialize;

/// The storage location of a disk.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum DiskSource {
    /// A file, or a block device.
    Local {
        /// The path on this host.
        path: PathBuf,
    },
    /// An NBD export.
    Nbd {
        /// Its name or address.
        host: String,
        /// Its TCP port.
        port: u16,
        /// The export name.
        export: String,
    },
    /// A Ceph RBD image.
    Rbd(RbdSource),
    /// An iSCSI logical unit.
    Iscsi(IscsiSource),
}

/// A Ceph RBD image.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RbdSource {
    /// If there are none, the Ceph configuration names them.
    pub monitors: Vec<Server>,
    /// The pool of the image.
    pub pool: String,
    /// The namespace within the pool.
    pub namespace: Option<String>,
    /// The name of the image.
    pub image: String,
    /// A read-only snapshot of the image.
    pub snapshot: Option<String>,
    /// The Ceph configuration file.
    pub config: Option<PathBuf>,
    /// The Ceph user. Its secret file holds the key in base64.
    pub auth: Option<Credentials>,
}

/// An iSCSI logical unit.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IscsiSource {
    /// The address of the target.
    pub portal: Server,
    /// The iSCSI name of the target.
    pub target: String,
    /// The logical unit number.
    pub lun: u16,
    /// The iSCSI name with which this host logs in.
    pub initiator: String,
    /// The CHAP user.
    pub auth: Option<Credentials>,
}

/// A storage server.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Server {
    /// Its name or address.
    pub host: String,
    /// Its TCP port. For a Ceph monitor, 0 selects the default ports.
    pub port: u16,
}

/// A user of a storage server.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credentials {
    /// The user name.
    pub user: String,
    /// The file that holds the password or key.
    pub secret: PathBuf,
}

/// The LUKS encryption of an image.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Encryption {
    /// The file that holds the passphrase.
    pub secret: PathBuf,
}

/// A base image that replaces the one in the header of the image above it.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BaseImage {
    /// The storage location.
    pub source: DiskSource,
    /// The image format.
    pub format: DiskFormat,
    /// Set if the image is encrypted.
    pub encryption: Option<Encryption>,
    /// The image has no base, whatever its header names.
    #[serde(default)]
    pub ends_chain: bool,
}

/// The image format, named after QEMU's block driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DiskFormat {
    /// A raw image.
    Raw,
    /// A qcow2 image.
    Qcow2,
}

impl DiskSource {
    /// The names or addresses of the storage servers.
    pub fn hosts(&self) -> Vec<&str> {
        match self {
            Self::Local { .. } => Vec::new(),
            Self::Nbd { host, .. } => vec![host],
            Self::Rbd(rbd) => rbd.monitors.iter().map(|one| one.host.as_str()).collect(),
            Self::Iscsi(iscsi) => vec![&iscsi.portal.host],
        }
    }
}

fn authority(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

impl Display for Server {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str(&authority(&self.host, self.port))
    }
}

/// The name identifies the storage in the handshake and in overwrite permits. It must equal `nameOfSource` in the agent.
impl Display for DiskSource {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local { path } => write!(formatter, "{}", path.display()),
            Self::Nbd { host, port, export } => {
                write!(formatter, "nbd://{}/{export}", authority(host, *port))
            }
            Self::Rbd(rbd) => {
                let monitors: Vec<_> = rbd.monitors.iter().map(Server::to_string).collect();
                write!(formatter, "rbd://{}/{}/", monitors.join(","), rbd.pool)?;
                if let Some(namespace) = &rbd.namespace {
                    write!(formatter, "{namespace}/")?;
                }
                match &rbd.snapshot {
                    Some(snapshot) => write!(formatter, "{}@{snapshot}", rbd.image),
                    None => formatter.write_str(&rbd.image),
                }
            }
            Self::Iscsi(IscsiSource {
                portal,
                target,
                lun,
                ..
            }) => write!(formatter, "iscsi://{portal}/{target}/{lun}"),
        }
    }
}
