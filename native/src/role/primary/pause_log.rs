//! Logs the pauses that a limit causes.

use super::execution::PauseReasons;
use super::{Engine, OutputCommit, Peer, Ports};

/// Counts the pauses of one kind.
#[derive(Debug, Default)]
struct PauseCount(u64);

impl PauseCount {
    /// Counts a pause if one `begins`. Returns the count at powers of two, to limit the log rate.
    fn note(&mut self, begins: bool) -> Option<u64> {
        self.0 += u64::from(begins);
        (begins && self.0.is_power_of_two()).then_some(self.0)
    }
}

#[derive(Debug, Default)]
pub struct PauseLog {
    epoch: PauseCount,
    output_buffer: PauseCount,
    memory: PauseCount,
}

impl PauseLog {
    /// Logs the change from the `earlier` reasons. The current epoch has `pages` dirty pages.
    pub fn note<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        (earlier, reasons): (PauseReasons, PauseReasons),
        output: &OutputCommit,
        peer: &Peer<P>,
        pages: usize,
    ) {
        if reasons.ack_is_late && !earlier.ack_is_late {
            tracing::warn!(
                "commit is sync and the secondary is unavailable; pausing the guest until {} acknowledges a checkpoint or is confirmed outdated",
                peer.name()
            );
        }
        if let Some(times) = (self.epoch).note(reasons.for_epoch && !earlier.for_epoch) {
            let until = match peer.link() {
                Some(_) => "the previous checkpoint is acknowledged",
                None => "the link is restored",
            };
            tracing::warn!(
                times,
                pages,
                "epoch limit reached; pausing the guest until {until}"
            );
        }
        let has_filled = reasons.for_output_buffer && !earlier.for_output_buffer;
        if let Some(times) = self.output_buffer.note(has_filled) {
            tracing::warn!(
                bytes = output.buffer().bytes(),
                times,
                "the output buffer is nearly full; pausing the guest until its output is acknowledged"
            );
        }
        if let Some(times) = (self.memory).note(reasons.for_memory && !earlier.for_memory) {
            tracing::warn!(
                times,
                "this node is low on memory; pausing the guest until its output and disk writes are acknowledged"
            );
        }
        match (earlier.for_freeze, reasons.for_freeze) {
            (false, true) => tracing::warn!(
                after_ms = engine.tuning.freeze_timeout_ms,
                "freeze_timeout expired; pausing the guest until {} reconnects or is confirmed outdated",
                peer.name()
            ),
            (true, false) => tracing::info!("ending the freeze_timeout pause"),
            _ => {}
        }
    }
}
