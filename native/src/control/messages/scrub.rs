//! The status of the scrub.

use serde::{Deserialize, Serialize};

/// Progress of the comparison of the replica's RAM with the guest's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScrubStatus {
    /// Pages in one pass.
    pub pages: u64,
    /// Pages that the current pass has compared.
    pub compared_pages: u64,
    /// Whether the command `scrub` has started the current pass.
    pub commanded: bool,
    /// When the last pass over this replica ended, in Unix milliseconds.
    pub pass_ended_ms: Option<u64>,
}
