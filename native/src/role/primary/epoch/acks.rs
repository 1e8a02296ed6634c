//! Passes acks, disk completions and disconnections to [`OutputCommit`](super::OutputCommit), and applies its progress to the
//! rest of the primary.

use super::output_commit::{Mode, Progress};
use crate::disk::Storage;
use crate::fault::{Fault, is_injected};
use crate::guest::Devices;
use crate::link::LinkError;
use crate::release::Solo;
use crate::report;
use crate::role::primary::{Engine, Fatal, Ports, Primary};
use crate::wire::Header;

impl<P: Ports> Primary<P> {
    pub(in crate::role::primary) fn handle_ack(
        &mut self,
        engine: &mut Engine<P>,
        header: &Header,
    ) -> Result<(), LinkError> {
        if self.handle_overlapped_ack(engine, header)? {
            return Ok(());
        }
        // Include bytes buffered in the transport, because their send time is unknown.
        let written = (self.peer.link()).map_or(0, |link| link.outgoing.bytes_written());
        let disks = self.guest.disks();
        let (in_flight, acked_at, progress) =
            self.output.acknowledge(engine, disks, header, written)?;
        self.apply(progress);
        engine.shared_status.record_ack(acked_at);
        // Do this after the release, so that it does not delay the output.
        self.peer.record_ack(self.capture.captured.count());
        self.update_estimates(engine, &in_flight, acked_at);
        self.store_delta_bases();
        self.capture.captured.clear();
        if let Some(link) = self.peer.sender()
            && !link.confirmed
        {
            link.confirmed = true;
            self.publish_status(engine);
        }
        Ok(())
    }

    /// Handles the secondary's confirmation that `epoch` is durable on its disks.
    pub(in crate::role::primary) fn handle_disk_stored(
        &mut self,
        engine: &mut Engine<P>,
        epoch: u64,
    ) {
        self.output.confirm_peer_disks(epoch);
        self.release_if_durable(engine);
    }

    /// Checks the write-back and releases the output that was waiting for it.
    ///
    /// # Errors
    /// If a write-back fails while a promotable replica exists, which causes a failover. Without a replica, the guest
    /// waits while the write is retried.
    pub(in crate::role::primary) fn poll_write_back(
        &mut self,
        engine: &mut Engine<P>,
    ) -> Result<(), Fatal> {
        let is_entering_solo = matches!(self.output.mode(), Mode::EnteringSolo(_));
        if self.output.is_writing_back() || is_entering_solo || self.disk_health.is_probing() {
            if let Some(lost) = self.guest.disks().take_writeback_error() {
                if self.has_promotable_replica() || is_injected(Fault::KillOnDiskError) {
                    return Err(lost.into());
                }
                if self.disk_health.record_failure() {
                    let why = report::chain(&lost);
                    engine.report_error(format!("{why}; retrying until the write succeeds"));
                }
            }
            self.release_if_durable(engine);
        }
        Ok(())
    }

    /// Whether a responsive secondary could take over now. One that is still storing an epoch may yet fail at the same
    /// write, and would then give up its replica.
    fn has_promotable_replica(&self) -> bool {
        let is_responsive = self.peer.link().is_some() && !self.is_peer_silent();
        matches!(self.output.mode(), Mode::Replicated)
            && self.initial_sync.is_none()
            && is_responsive
            && (!self.output.awaits_peer_disks() || is_injected(Fault::KillBeforePeerStored))
    }

    /// Rolls back the transaction in flight, if there is one. Its pages and output join the next epoch (I5).
    pub(in crate::role::primary) fn fail_in_flight(&mut self, engine: &mut Engine<P>, sent: u64) {
        if self.output.roll_back(engine, self.guest.disks(), sent) {
            engine.shared_status.forget_checkpoint();
            self.capture.roll_back();
            self.policy.unsealed(engine.now());
        }
    }

    pub(in crate::role::primary) fn switch_to_solo(
        &mut self,
        engine: &mut Engine<P>,
        permit: Solo,
    ) {
        let progress = self.output.enter_solo(engine, self.guest.disks(), permit);
        self.apply(progress);
    }

    fn release_if_durable(&mut self, engine: &mut Engine<P>) {
        let progress = self.output.release_if_durable(engine, self.guest.disks());
        self.apply(progress);
        self.finish_shutdown_if_solo(engine);
    }

    fn apply(&mut self, progress: Progress) {
        if progress.released {
            self.policy.released();
        }
        if let Some(is_final) = progress.completed {
            // A replica that is still being built does not have this checkpoint.
            self.lifecycle
                .complete_checkpoint(is_final && self.initial_sync.is_none());
        }
    }
}
