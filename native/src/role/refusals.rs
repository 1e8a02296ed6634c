//! Refuses peer connections with rate-limited logging. The peer always receives the reason.

use super::{Engine, PeerCaller, Ports};
use crate::link::complaints::Complaints;
use crate::wire::{RefuseCode, limits::WORDS_MAX};

/// Logged refusals by code and node, so that alternating peers are also rate-limited.
#[derive(Debug, Default)]
pub(super) struct Refusals(Complaints<(RefuseCode, String)>);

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
        let node: String = caller.hello.node.chars().take(WORDS_MAX).collect();
        if self.0.note((code, node.clone()), now) {
            let said = format!("refused the connection from {node}: {message}");
            engine.complain(said.chars().take(2 * WORDS_MAX).collect());
        }
        caller.refuse(code, message);
    }
}
