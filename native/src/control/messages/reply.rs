//! Replies from the engine.

use serde::{Deserialize, Serialize};

use super::super::limits::CONTROL_VERSION;
use super::request::PromoteMode;
use super::status::Status;
use crate::checkpoint::Tuning;

/// The result of a demotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DemoteOutcome {
    /// The secondary holds the guest's final state.
    HandedOver,
    /// The secondary holds the final state, and the local RAM is now the replica (role reversal).
    Swapped,
    /// The guest is paused on this node, which has the only copy.
    Parked,
    /// The guest had powered off, so no state was kept.
    Discarded,
}

/// The reason why a command failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ErrorCode {
    /// The request is invalid.
    BadRequest,
    /// The engine's role or state does not allow the command.
    WrongRole,
    /// The replica is not complete.
    ReplicaIncomplete,
    /// The peer runs the guest.
    PeerIsPrimary,
    /// The generation is not newer than the current one.
    StaleGeneration,
    /// The peer has not confirmed that its replica is outdated.
    PeerNotOutdated,
    /// A disk is held by another host (possibly a failed one) or is unreachable at promotion. A retry may succeed.
    DiskUnavailable,
    /// The command timed out.
    Timeout,
    /// QEMU has stopped the guest permanently.
    GuestBroken,
    /// The engine or QEMU failed.
    EngineFailed,
}

/// The body of a successful reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "OkFields", try_from = "OkFields")]
pub enum OkBody {
    /// Done.
    Empty,
    /// The status.
    Status(Box<Status>),
    /// The guest runs.
    Promoted(PromoteMode),
    /// The guest does not run here any more.
    Demoted(DemoteOutcome),
    /// The effective settings.
    Configured(Tuning),
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OkFields {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    status: Option<Box<Status>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    promoted: Option<PromoteMode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    demoted: Option<DemoteOutcome>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    configured: Option<Tuning>,
}

impl From<OkBody> for OkFields {
    fn from(body: OkBody) -> Self {
        let empty = Self::default();
        match body {
            OkBody::Empty => empty,
            OkBody::Status(status) => Self {
                status: Some(status),
                ..empty
            },
            OkBody::Promoted(mode) => Self {
                promoted: Some(mode),
                ..empty
            },
            OkBody::Demoted(outcome) => Self {
                demoted: Some(outcome),
                ..empty
            },
            OkBody::Configured(tuning) => Self {
                configured: Some(tuning),
                ..empty
            },
        }
    }
}

impl TryFrom<OkFields> for OkBody {
    type Error = &'static str;

    fn try_from(fields: OkFields) -> Result<Self, Self::Error> {
        let OkFields {
            status,
            promoted,
            demoted,
            configured,
        } = fields;
        match (status, promoted, demoted, configured) {
            (None, None, None, None) => Ok(Self::Empty),
            (Some(status), None, None, None) => Ok(Self::Status(status)),
            (None, Some(mode), None, None) => Ok(Self::Promoted(mode)),
            (None, None, Some(outcome), None) => Ok(Self::Demoted(outcome)),
            (None, None, None, Some(tuning)) => Ok(Self::Configured(tuning)),
            _ => Err("a reply must contain at most one result"),
        }
    }
}

/// The body of an error reply.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ErrorBody {
    /// Machine-readable code.
    pub code: ErrorCode,
    /// Human-readable description.
    pub message: String,
}

/// The result of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// Success.
    Ok(OkBody),
    /// Failure.
    Error(ErrorBody),
}

/// A reply: `{"v":1,"id":…,"ok":{…}}` or `{"v":1,"id":…,"error":{…}}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reply {
    /// [`CONTROL_VERSION`].
    pub v: u64,
    /// The request id.
    pub id: u64,
    /// The result.
    #[serde(flatten)]
    pub outcome: Outcome,
}

impl Reply {
    /// Creates a reply with the current protocol version.
    pub fn new(id: u64, outcome: Outcome) -> Self {
        Self {
            v: CONTROL_VERSION,
            id,
            outcome,
        }
    }
}
