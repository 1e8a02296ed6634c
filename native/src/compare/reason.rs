//! Why output needs a checkpoint in compare mode.

use serde::{Deserialize, Serialize};

/// The cause of a forced checkpoint or of a fallback. The names are part of the protocol and of the status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// The two guests sent different bytes.
    Different,
    /// The guest opened or reset a TCP connection.
    Connection,
    /// The guest sent something other than plain TCP.
    NotTcp,
    /// The guest flushed a disk under `flush=strict`.
    Flush,
    /// The follower sent its output too late, or not at all.
    Slow,
    /// The traffic exceeds a buffer of the comparison.
    Overflow,
    /// The follower is still starting.
    Starting,
    /// The follower has failed.
    Failed,
    /// The secondary lacks the memory for a follower.
    Memory,
    /// The secondary has another `sync_mode`.
    PeerMode,
    /// The guest's hardware or the hypervisor cannot have a follower.
    Unsupported,
}

impl Reason {
    /// Whether the next checkpoint may remove the cause.
    pub fn is_cured_by_rollback(self) -> bool {
        use Reason::{Connection, Different, Flush, NotTcp, Overflow, Slow};
        matches!(
            self,
            Different | Connection | NotTcp | Flush | Slow | Overflow
        )
    }
}

/// The end of the comparison in an epoch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unmatched {
    /// The cause.
    pub reason: Reason,
    /// What failed and what to do, if the reason alone does not say it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

impl Unmatched {
    /// Adds `detail` to `reason`.
    pub fn because(reason: Reason, detail: impl Into<String>) -> Self {
        let detail = Some(detail.into());
        Self { reason, detail }
    }
}

impl From<Reason> for Unmatched {
    fn from(reason: Reason) -> Self {
        let detail = None;
        Self { reason, detail }
    }
}
