//! A second checkpoint in flight. On a distant link, a reply would otherwise wait for the ack of the previous checkpoint before its
//! own could start.
//!
//! The secondary keeps the output and the disk writes of its last epoch only. The second transaction therefore repeats the
//! output of the first, and the first must have no disk writes. The secondary cannot tell that the two overlapped.

use super::Checkpoints;
use crate::link::LinkError;
use crate::role::primary::{Engine, Ports};
use crate::wire::Header;

impl<P: Ports> Checkpoints<'_, P> {
    /// Frees the staging area and the set of captured pages for the second checkpoint.
    pub(super) fn begin_overlap(&mut self) {
        self.store_delta_bases();
        // The secondary applies the first checkpoint before it accepts the second.
        self.peer.record_ack(self.capture.captured.count());
        std::mem::swap(&mut self.capture.captured, &mut self.capture.overlapped);
        if let Some(index) = &mut self.capture.encoder.references {
            index.begin_overlap();
        }
    }

    /// Handles the ack of the earlier checkpoint. Returns false if only one is in flight.
    pub(super) fn handle_overlapped_ack(
        &mut self,
        engine: &mut Engine<P>,
        header: &Header,
    ) -> Result<bool, LinkError> {
        let (disks, acked_at) = (self.guest.disks(), engine.now());
        let Some(earlier) = self.output.acknowledge_overlapped(engine, disks, header)? else {
            return Ok(false);
        };
        if let Some((_, sent_at)) = earlier.whole_burst() {
            (engine.shared_status).record_ack_wait(acked_at.saturating_duration_since(sent_at));
        }
        self.update_estimates(engine, &earlier, acked_at);
        self.capture.overlapped.clear();
        if let Some(index) = &mut self.capture.encoder.references {
            index.acknowledge_earlier();
        }
        Ok(true)
    }
}
