//! Requests from the supervisor.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use tracing::level_filters::LevelFilter;

use super::super::limits::CONTROL_VERSION;
use crate::checkpoint::TuningChange;
use crate::disk::JournalSettings;
use crate::spec::{LinkSettings, UserLimits};

/// How to promote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PromoteMode {
    /// Start the guest from its disk.
    Cold,
    /// Continue the guest from its replica.
    Hot,
}

/// A control command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Command {
    /// Return the engine's status.
    Status {},
    /// Subscribe to all future events.
    Subscribe {},
    /// Durably store the guest's last disk writes. This must finish before a new generation resumes from the replica.
    TakeOverDisks {
        /// The new generation.
        generation: u64,
        /// See [`Command::Promote`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        connections: Option<u64>,
        /// The old primary is not fenced, so the writes for shared disks go to this failover journal.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        journal: Option<JournalSettings>,
    },
    /// Write the failover journal to the shared disks, which no other host may write to any more. A running guest's merge
    /// continues after the reply. An empty secondary answers `disk-unavailable` until the journal is merged.
    MergeJournal {
        /// Where an earlier engine has left the journal. A primary merges its own.
        path: PathBuf,
    },
    /// Answer `disk-unavailable` if another process has an image lock that would fail a cold start. Takes no lock.
    CheckDiskLocks {},
    /// Raise the size limit of the failover journal in use. A lower value has no effect.
    SetJournalLimit {
        /// See [`JournalSettings`].
        limit_bytes: u64,
    },
    /// Run the guest.
    Promote {
        /// Cold start or resume from the replica.
        mode: PromoteMode,
        /// The new generation.
        generation: u64,
        /// The peer connection count that the supervisor last saw. The command fails if a peer has connected since.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        connections: Option<u64>,
    },
    /// Stop running the guest and preserve its state.
    Demote {
        /// How long to wait for a replica to be complete, milliseconds.
        timeout_ms: u64,
        /// The peer's new generation after a role reversal.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        swap_generation: Option<u64>,
    },
    /// Run unprotected. Requires an outdate notice from the secondary or a fencing confirmation from the supervisor.
    EnterSolo {
        /// The new generation.
        generation: u64,
        /// The supervisor confirms that no replica built up to this connection count can be promoted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        connections: Option<u64>,
    },
    /// Allow the pending initial sync. The persistent state no longer permits an independent cold start.
    AdmitReplica {
        /// The generation to replicate.
        generation: u64,
    },
    /// Discard the replica if its generation is outdated, and reject those generations from now on.
    Outdate {
        /// The highest outdated generation.
        through: u64,
    },
    /// Accept only a primary whose generation is in this range.
    AcceptGenerations {
        /// The lowest accepted generation.
        first: u64,
        /// The highest accepted generation.
        last: u64,
    },
    /// Reset the quantiles in `status`.
    RestartStatistics {},
    /// Change the replication settings.
    Configure {
        /// The settings to change. Omitted settings keep their values.
        tuning: TuningChange,
    },
    /// Replace the limits.
    SetLimits {
        /// The new limits.
        limits: UserLimits,
    },
    /// Replace the addresses and the transport of the sync link.
    SetLink {
        /// The new settings.
        link: LinkSettings,
    },
    /// Set the log level.
    LogLevel {
        /// The new level.
        level: LogLevel,
    },
    /// Ask the guest to power itself off.
    PressPowerButton {},
    /// Ask the guest agent to power the guest off. If that fails, press the power button.
    AgentShutdown {},
    /// Ask the guest to power itself off, and reset it when it has.
    RebootGuest {
        /// Ask through the guest agent instead of the power button.
        agent: bool,
    },
    /// Reset the guest at once.
    ResetGuest {},
    /// Close the link to a slow secondary, and give that node a replica again only when it has recovered.
    AvoidPeer {},
    /// End every effect of `avoid-peer`.
    AcceptPeers {},
    /// Announce the guest on its networks, as a promotion does.
    Announce {},
    /// Start a new pass of the scrub. The status shows its progress.
    Scrub {
        /// The rate of that pass. 0 means no limit.
        bytes_per_s: u64,
    },
    /// Grow a disk. The reply follows when both hosts have the new size.
    ResizeDisk {
        /// The target name of the disk.
        name: String,
        /// The new size.
        bytes: u64,
    },
    /// Change the medium of a CD-ROM drive. The reply follows when both hosts have the new medium.
    ChangeMedium {
        /// The target name of the drive.
        name: String,
        /// The ISO image, or `None` to eject the medium.
        path: Option<PathBuf>,
        /// Open a tray that the guest has locked.
        force: bool,
    },
    /// Empty a CD-ROM drive of an unprotected guest until the next cold boot, even if the guest has locked the tray.
    WithdrawMedium {
        /// The target name of the drive.
        name: String,
    },
    /// Terminate the guest as if it had powered off, so that no replica resumes it.
    EndGuest {},
    /// Query the guest's run state. A successful reply means that the guest is healthy.
    CheckGuest {},
    /// Stop QEMU and the engine.
    Stop {},
}

/// Log verbosity.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Failures.
    Error,
    /// Possible problems.
    Warn,
    /// Normal events.
    Info,
    /// Diagnostic detail.
    Debug,
    /// Everything.
    Trace,
}

impl From<LogLevel> for LevelFilter {
    fn from(level: LogLevel) -> Self {
        match level {
            LogLevel::Error => Self::ERROR,
            LogLevel::Warn => Self::WARN,
            LogLevel::Info => Self::INFO,
            LogLevel::Debug => Self::DEBUG,
            LogLevel::Trace => Self::TRACE,
        }
    }
}

/// A request: `{"v":1,"id":…,"command":…}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// Client-assigned id, echoed in the reply.
    pub id: u64,
    /// The command to execute.
    pub command: Command,
}

/// A request that failed to parse.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message}")]
pub struct BadRequest {
    /// The request id, or 0 if it could not be parsed.
    pub id: u64,
    /// The parse error.
    pub message: String,
}

impl Request {
    /// Reads one line.
    ///
    /// # Errors
    /// [`BadRequest`]: not JSON, another version, an unknown command, an unknown, missing or wrong field.
    pub fn parse(line: &[u8]) -> Result<Self, BadRequest> {
        let bad = |id, message| BadRequest { id, message };
        let mut value: serde_json::Value = serde_json::from_slice(line)
            .map_err(|error| bad(0, format!("line is not JSON: {error}")))?;
        let fields = value
            .as_object_mut()
            .ok_or_else(|| bad(0, "request is not a JSON object".to_owned()))?;
        let id = fields.remove("id");
        let number = id.as_ref().and_then(serde_json::Value::as_u64);
        match fields.remove("v") {
            Some(version) if version.as_u64() == Some(CONTROL_VERSION) => {}
            Some(version) => {
                let message = format!(
                    "version {version} is not supported: this engine speaks version {CONTROL_VERSION}"
                );
                return Err(bad(number.unwrap_or(0), message));
            }
            None => {
                let message =
                    format!("field \"v\" is missing: this engine speaks version {CONTROL_VERSION}");
                return Err(bad(number.unwrap_or(0), message));
            }
        }
        let Some(id) = number else {
            return Err(bad(
                0,
                "field \"id\" is missing or not a non-negative integer".to_owned(),
            ));
        };
        let command = serde_json::from_value(value)
            .map_err(|error| bad(id, format!("request is not valid: {error}")))?;
        Ok(Self { id, command })
    }
}

impl Serialize for Request {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Line<'a> {
            v: u64,
            id: u64,
            #[serde(flatten)]
            command: &'a Command,
        }
        Line {
            v: CONTROL_VERSION,
            id: self.id,
            command: &self.command,
        }
        .serialize(serializer)
    }
}
