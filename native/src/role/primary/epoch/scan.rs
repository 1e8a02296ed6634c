//! Finds the guest's dirty pages, and measures the current epoch.

use std::ops::ControlFlow;
use std::time::Duration;

use super::Checkpoints;
use crate::disk::Storage;
use crate::guest::dirty::Purpose;
use crate::guest::{GuestError, Memory};
use crate::limits::{FROZEN_EPOCHS, IDLE_PAGES_MAX, NET_SOCKET_BYTES};
use crate::role::primary::{Engine, Failure, Fatal, Ports};
use crate::support::clock::Clock;
use crate::support::fault::{Fault, is_injected};

/// The limits that apply to the current epoch.
#[derive(Debug, Clone, Copy)]
pub enum EpochBound {
    /// Connected: both age and dirty pages are limited.
    Checkpoint,
    /// Disconnected: there is no age limit, and the page limit is higher.
    Link,
}

impl<P: Ports> Checkpoints<'_, P> {
    /// Sets the limits of the current epoch, and measures it when a scan is due. The age limit is at least `min_age`.
    pub fn measure(
        &mut self,
        engine: &mut Engine<P>,
        bound: Option<EpochBound>,
        min_age: Duration,
    ) -> Result<(), Failure> {
        self.observe_activity(engine, min_age);
        self.guest.policy.scale_page_limit(match bound {
            None => return Ok(()),
            Some(EpochBound::Checkpoint) => 1,
            Some(EpochBound::Link) => FROZEN_EPOCHS,
        });
        let now = engine.now();
        if (self.idle.scan_due(&self.guest.policy)).is_none_or(|due| now < due) {
            return Ok(());
        }
        // After an incomplete scan, the output buffer limit pauses the guest.
        if self.scan(engine, Purpose::Count)? {
            (self.guest.policy).record_scan(self.capture.pending.count(), now);
        }
        self.observe_activity(engine, min_age);
        // An idle primary sends a heartbeat where an active one would send a checkpoint, because the secondary expects traffic
        // at that rate (`Spec::silence`).
        if self.idle.polled(engine.now())
            && let Some(link) = self.peer.sender()
        {
            link.send_heartbeat_now(0, 0);
        }
        Ok(())
    }

    /// Selects the age limit of the current epoch from the guest's activity.
    fn observe_activity(&mut self, engine: &Engine<P>, min_age: Duration) {
        let pages_max = IDLE_PAGES_MAX.min(engine.spec.epoch_bounds().pages / 4);
        let is_active = self.output.buffer().packets() > 0
            || self.capture.pending.count() as u64 > pages_max
            || self.peer.link().is_none()
            || self.guest.disks().has_buffered_writes();
        self.idle.observe(is_active, engine.now());
        (self.guest.policy).set_max_age(self.idle.max_age().max(min_age));
    }

    /// Adds the paused guest's dirty pages to the pending set.
    pub fn collect(&mut self, engine: &Engine<P>) -> Result<(), GuestError> {
        (self.guest.vm).collect_dirty(&mut self.capture.pending, &mut self.peer.alive(engine))
    }

    /// Adds the running guest's dirty pages to the pending set. A scan can be slow (`guest/dirty/compare.rs`), so this
    /// keeps reading guest output. Returns false if the output buffer reached its high-water mark. The scan is then
    /// incomplete, and the guest must be paused first.
    pub fn scan(&mut self, engine: &mut Engine<P>, purpose: Purpose) -> Result<bool, Failure> {
        let (guest, output, peer) = (&mut *self.guest, &mut *self.output, &mut *self.peer);
        let before = output.buffer().packets();
        let runs = guest.may_run() && !is_injected(Fault::NoDrainDuringScan);
        let is_exempt = guest.lifecycle.is_exempt_from_limits(peer.link().is_some());
        let mut failed = None;
        let found = (guest.vm).scan_dirty(&mut self.capture.pending, purpose, &mut |receive| {
            engine.shared_status.beat();
            if let Some(link) = peer.sender() {
                link.send_heartbeat(engine.clock.now());
            }
            let mut taken = 0;
            while runs && taken < NET_SOCKET_BYTES && !output.buffer().is_above_high_water() {
                match receive(&mut guest.packet) {
                    Ok(Some(length)) => {
                        output.push(&mut engine.egress, &guest.packet[..length]);
                        taken += length;
                    }
                    Ok(None) => break,
                    Err(error) => {
                        failed = Some(error);
                        return ControlFlow::Break(());
                    }
                }
            }
            if runs && !is_exempt && output.buffer().is_above_high_water() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        output.count_packets(engine, guest, before);
        match failed {
            Some(error) => Err(Fatal::Network(error).into()),
            None => Ok(found.map_err(Failure::Tracking)?.is_continue()),
        }
    }
}
