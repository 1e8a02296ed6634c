//! A `guest-shutdown` request to the guest agent, and its outcome.
//!
//! The command has no reply on success, so a preceding `guest-sync-delimited` shows whether the agent is listening. Both
//! commands are sent at once: the guest must also shut down while its output is suspended.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

/// How long the agent may take to reply.
pub(super) const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Resets the agent's JSON parser. It also precedes the reply to `guest-sync-delimited`.
const DELIMITER: u8 = 0xff;
/// Longer reply lines are truncated, and therefore ignored.
const LINE_MAX_BYTES: usize = 4096;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Sent,
    Accepted,
    Rejected,
}

#[derive(Debug)]
pub(super) struct Shutdown {
    id: u32,
    deadline: Instant,
    line: Vec<u8>,
    stage: Stage,
}

impl Shutdown {
    /// `id` distinguishes the reply from stale replies to earlier clients.
    pub(super) fn new(id: u32, now: Instant) -> Self {
        Self {
            id,
            deadline: now + REPLY_TIMEOUT,
            line: Vec::with_capacity(LINE_MAX_BYTES),
            stage: Stage::Sent,
        }
    }

    /// The bytes to send to the agent.
    pub(super) fn request(&self) -> Vec<u8> {
        let sync = json!({"execute": "guest-sync-delimited", "arguments": {"id": self.id}});
        let shutdown = json!({"execute": "guest-shutdown", "arguments": {"mode": "powerdown"}});
        [&[DELIMITER], format!("{sync}\n{shutdown}\n").as_bytes()].concat()
    }

    /// Consumes output of the agent.
    pub(super) fn read(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            match byte {
                DELIMITER => self.line.clear(),
                b'\n' => self.end_line(),
                _ if self.line.len() < LINE_MAX_BYTES => self.line.push(byte),
                _ => {}
            }
        }
    }

    fn end_line(&mut self) {
        let reply: Value = serde_json::from_slice(&self.line).unwrap_or_default();
        self.line.clear();
        match self.stage {
            Stage::Sent if reply["return"] == self.id => {
                tracing::info!("the guest agent accepted the shutdown request");
                self.stage = Stage::Accepted;
            }
            Stage::Accepted if reply["error"].is_object() => self.stage = Stage::Rejected,
            _ => {}
        }
    }

    pub(super) fn is_accepted(&self) -> bool {
        self.stage == Stage::Accepted
    }

    /// Why the request has failed, if it has.
    pub(super) fn failure(&self, now: Instant) -> Option<&'static str> {
        match self.stage {
            Stage::Sent if now >= self.deadline => Some("the guest agent did not reply in time"),
            Stage::Rejected => Some("the guest agent failed to execute guest-shutdown"),
            Stage::Sent | Stage::Accepted => None,
        }
    }
}
