//! The definition of a running guest: its hardware and the files that it booted from.
//!
//! A definition belongs to the guest, not to a node. A secondary whose own configuration describes a different machine
//! fetches the primary's definition (`link/transfer.rs`). The local configuration applies again at the next cold boot.

mod allowed;
mod bind;
mod boot_file;
mod iso;
mod media;
mod pending;
mod registry;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use self::boot_file::{BOOT_FILE_MAX_BYTES, BootFile, descriptor_path};
pub use self::iso::open_iso;
pub use self::registry::Registry;
use crate::spec::{Machine, SpecError};

/// JSON pointers to the boot files in a machine.
const BOOT_FILES: [&str; 4] = ["/firmware", "/kernel", "/initrd", "/video/firmware"];

/// Why a definition cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DefinitionError {
    /// A local boot file cannot be copied.
    #[error("failed to read the boot file {path}")]
    Read {
        /// The file.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// The definition does not match the schema.
    #[error("failed to parse the definition")]
    Parse(#[from] serde_json::Error),
    /// A value is out of bounds.
    #[error(transparent)]
    Invalid(#[from] SpecError),
    /// The definition uses something that a peer may not configure.
    #[error("{0} is not accepted from a peer")]
    Forbidden(String),
    /// The local configuration has no back end for a device.
    #[error(
        "the domain XML on this node lacks {0}: add it and restart the instance, or cold boot the guest"
    )]
    Unbound(String),
    /// A boot file is not described or does not match its description.
    #[error("the boot file {0} is missing, too large or corrupt")]
    BootFile(String),
}

/// The payload of a `Definition` frame.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The `machine` object of a specification, with a digest in place of the path of each boot file.
    pub machine: Value,
    /// The size of each boot file in bytes, by digest.
    pub files: BTreeMap<String, u64>,
}

/// A machine together with its boot files. The paths in [`Definition::machine`] are valid while this value exists.
#[derive(Debug)]
pub struct Definition {
    description: Description,
    files: BTreeMap<String, Arc<BootFile>>,
}

impl Definition {
    /// Copies the boot files of the local configuration `machine`, so that a package update cannot change them.
    ///
    /// # Errors
    /// [`DefinitionError::Read`].
    pub fn snapshot(machine: &Value) -> Result<Self, DefinitionError> {
        let (mut machine, mut files) = (machine.clone(), Vec::new());
        for pointer in BOOT_FILES {
            if let Some(Value::String(name)) = machine.pointer_mut(pointer) {
                let path = Path::new(name);
                let file = BootFile::copy(path).map_err(|source| DefinitionError::Read {
                    path: path.to_owned(),
                    source,
                })?;
                file.digest().clone_into(name);
                files.push(Arc::new(file));
            }
        }
        Ok(Self::new(machine, files))
    }

    /// Completes a description from [`Registry::bind`] with the received `files`.
    ///
    /// # Errors
    /// Fails if a file does not match its digest, or if the firmware image refers to another file.
    pub fn assemble(
        bound: Description,
        files: Vec<Arc<BootFile>>,
    ) -> Result<Self, DefinitionError> {
        let definition = Self::new(bound.machine, files);
        let mut digests = bound.files.into_keys();
        if let Some(digest) = digests.find(|digest| definition.file(digest).is_none()) {
            return Err(DefinitionError::BootFile(digest));
        }
        let machine = &definition.description.machine;
        let firmware = machine["firmware"].as_str();
        let firmware = firmware.and_then(|digest| definition.file(digest));
        if machine["firmware_format"] == "qcow2"
            && !firmware.is_some_and(|image| image.is_standalone_qcow2())
        {
            let what = "a qcow2 firmware image with a backing or data file";
            return Err(DefinitionError::Forbidden(what.to_owned()));
        }
        Ok(definition)
    }

    fn new(machine: Value, files: Vec<Arc<BootFile>>) -> Self {
        let files = files.into_iter();
        let files: BTreeMap<_, _> = files.map(|file| (file.digest().to_owned(), file)).collect();
        let sizes = files.iter();
        let sizes = sizes.map(|(digest, file)| (digest.clone(), file.bytes()));
        let description = Description {
            machine,
            files: sizes.collect(),
        };
        Self { description, files }
    }

    /// Sets the sizes that the guest sees of its disks.
    #[must_use]
    pub fn with_disk_bytes(mut self, sizes: &[u64]) -> Self {
        self.description.machine["disk_bytes"] = json!(sizes);
        self
    }

    /// Sets the CPU features that a Xen guest sees.
    #[must_use]
    pub fn with_xen_features(mut self, words: &[u32]) -> Self {
        self.description.machine["xen_features"] = json!(words);
        self
    }

    /// Returns a copy whose machine `change` has modified. It shares the boot files.
    fn modified(&self, change: impl FnOnce(&mut Value)) -> Self {
        let mut description = self.description.clone();
        change(&mut description.machine);
        let files = self.files.clone();
        Self { description, files }
    }

    /// What the primary sends to a secondary.
    pub fn description(&self) -> &Description {
        &self.description
    }

    /// Looks up a boot file.
    pub fn file(&self, digest: &str) -> Option<&Arc<BootFile>> {
        self.files.get(digest)
    }

    /// The machine for starting QEMU.
    ///
    /// # Panics
    /// If the description was not validated by [`crate::spec::Spec::parse`].
    pub fn machine(&self) -> Machine {
        let mut machine = self.description.machine.clone();
        for pointer in BOOT_FILES {
            if let Some(field) = machine.pointer_mut(pointer)
                && let Some(file) = field.as_str().and_then(|digest| self.file(digest))
            {
                *field = json!(file.path());
            }
        }
        serde_json::from_value(machine).expect("the machine was validated")
    }
}

#[cfg(test)]
mod tests;
