//! Paces the sync points of the replicated disks, and sends them. See `disk/replication/sync_points.rs`.

use super::Peer;
use crate::disk::DiskReplicas;
use crate::limits::SYNC_POINT_INTERVAL;
use crate::role::primary::{Engine, Execution, Ports};
use crate::wire::ControlKind;

impl<P: Ports> Peer<P> {
    /// The secondary must have a complete replica, or `DiskBegin` must have been sent. A point would otherwise vouch for a disk
    /// that has not been compared yet.
    pub fn send_sync_points(&mut self, engine: &Engine<P>, guest: &Execution<P>) {
        let (disks, now) = (guest.disks(), engine.now());
        if self.link().is_none() {
            return;
        }
        if now >= self.next_sync_point && disks.advance_points() {
            self.next_sync_point = now + SYNC_POINT_INTERVAL;
        }
        while let Some((disk, point)) = disks.take_unsent_point() {
            self.queue(ControlKind::SyncPoint, guest.generation(), point, &[disk]);
        }
    }
}
