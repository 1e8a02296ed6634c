//! Sends the change record to the secondary, so that it survives a failover or a switchover.

use crate::disk::Storage;
use crate::guest::Devices;
use crate::role::primary::{Mode, PeerLink, Ports, Primary};

/// The protocol version that added `DiskChanges`.
const CHANGES_PROTOCOL: u16 = 13;

impl<P: Ports> Primary<P> {
    /// Sends the entries that the secondary lacks. It then adds the writes of each checkpoint to them itself.
    pub(in crate::role::primary) fn send_changes(&mut self) {
        let lacks_support = (self.peer.link().map(PeerLink::<P>::protocol))
            .is_some_and(|protocol| protocol < CHANGES_PROTOCOL);
        // Only a replica that receives every further write can keep an entry valid.
        let is_due = matches!(self.output.mode(), Mode::Replicated)
            && self.peer.is_confirmed()
            && !lacks_support
            && !self.is_offered()
            && !self.is_over();
        let sent = &mut self.peer.changes_sent;
        let payloads = self.guest.disks().with_changes(|record, buffer| {
            record.peer_lacks_support = lacks_support;
            if is_due {
                return record.export(sent, buffer);
            }
            Vec::new()
        });
        if let Some(link) = self.peer.sender() {
            for payload in payloads {
                link.encoder().disk_changes(self.generation, &payload);
            }
        }
    }

    /// Records the current generation in the change record.
    pub(in crate::role::primary) fn note_generation(&self) {
        let disks = self.guest.disks();
        disks.with_changes(|record, _| record.begin_generation(self.generation));
    }
}
