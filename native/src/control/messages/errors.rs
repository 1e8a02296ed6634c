//! The errors in the status. Each subsystem keeps its own, so that a failing link does not hide a failing disk.

use serde::{Deserialize, Serialize};

use crate::support::report::Cause;

/// The source of an error. The subsystems whose errors stop the guest come first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subsystem {
    /// The guest itself.
    Guest,
    /// The guest's disks on this node.
    Disks,
    /// The sync link and the replica.
    Replication,
    /// The correction of the guest's clocks.
    Clocks,
}

/// The most recent error of one subsystem.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SubsystemError {
    /// Its source.
    pub subsystem: Subsystem,
    /// The message for people.
    pub message: String,
    /// The reason code, if the error has its own remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
}
