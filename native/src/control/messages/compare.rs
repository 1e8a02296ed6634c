//! The status of compare mode.

use serde::{Deserialize, Serialize};

use crate::compare::Reason;

/// The primary's report. The counters start when the node becomes the primary.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompareStatus {
    /// Whether output is being compared. Otherwise the primary behaves as in the mode `adaptive`.
    pub active: bool,
    /// Why the pair has fallen back to checkpoints.
    pub fallback: Option<Reason>,
    /// What failed and what to do.
    pub detail: Option<String>,
    /// Packets that were released without a checkpoint.
    pub matched_packets: u64,
    /// Packets of compared epochs that needed a checkpoint.
    pub unmatched_packets: u64,
    /// Checkpoints that such packets have caused.
    pub forced_checkpoints: u64,
}

/// The state of the secondary's follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FollowerState {
    /// QEMU starts, or its RAM is being filled.
    Starting,
    /// The primary uses checkpoints.
    Paused,
    /// The follower runs. A failover would resume the replica.
    Running,
    /// Output has matched since the last checkpoint. A failover would resume the follower.
    Ahead,
    /// The follower has failed, or did not start.
    Failed,
}
