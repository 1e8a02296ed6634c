//! Completes a checkpoint at its ack, or rolls it back.

use super::Checkpoints;
use crate::link::LinkError;
use crate::role::primary::output_commit::Progress;
use crate::role::primary::{Engine, Ports};
use crate::wire::Header;

impl<P: Ports> Checkpoints<'_, P> {
    pub fn handle_ack(
        &mut self,
        engine: &mut Engine<P>,
        header: &Header,
    ) -> Result<Progress, LinkError> {
        if self.handle_overlapped_ack(engine, header)? {
            return Ok(Progress::default());
        }
        // Include bytes buffered in the transport, because their send time is unknown.
        let (written, disks) = (self.peer.bytes_written(), self.guest.disks());
        let (in_flight, acked_at, progress) =
            self.output.acknowledge(engine, disks, header, written)?;
        engine.shared_status.record_ack(acked_at);
        // Do this after the release, so that it does not delay the output.
        self.peer.record_ack(self.capture.captured.count());
        self.update_estimates(engine, &in_flight, acked_at);
        self.store_delta_bases();
        self.capture.captured.clear();
        if let Some(index) = &mut self.capture.encoder.references {
            index.acknowledge();
        }
        Ok(progress)
    }

    /// Rolls back the transaction in flight, if there is one. Its pages and output join the next epoch (I5). The secondary has
    /// received at most `sent` bytes.
    pub fn roll_back(&mut self, engine: &mut Engine<P>, sent: u64) {
        if self.output.roll_back(engine, self.guest.disks(), sent) {
            engine.shared_status.forget_checkpoint();
            self.capture.roll_back();
            self.guest.policy.unsealed(engine.now());
        }
    }
}
