//! Refuses peer connections with rate-limited logging. The peer always receives the reason.

use super::{Engine, PeerCaller, Ports};
use crate::link::log_limiter::LogLimiter;
use crate::wire::{RefuseCode, limits::MESSAGE_MAX_CHARS};

/// Logged refusals by code and node, so that alternating peers are also rate-limited.
#[derive(Debug, Default)]
pub(super) struct Refusals(LogLimiter<(RefuseCode, String)>);

impl Refusals {
    pub(super) fn refuse<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        caller: PeerCaller<P>,
        code: RefuseCode,
        message: String,
    ) {
        let now = engine.now();
        for ((code, node), times) in self.0.due(now) {
            tracing::warn!(?code, node, times, "repeatedly refused a peer connection");
        }
        let node: String = caller.hello.node.chars().take(MESSAGE_MAX_CHARS).collect();
        if self.0.note((code, node.clone()), now) {
            let said = format!("refused the connection from {node}: {message}");
            engine.report_replication_error(said.chars().take(2 * MESSAGE_MAX_CHARS).collect());
        }
        caller.refuse(code, message);
    }
}
