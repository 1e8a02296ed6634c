//! Sends the change record to the secondary, so that it survives a failover or a switchover.

use super::Peer;
use crate::disk::Storage;
use crate::role::primary::{Execution, Ports};

impl<P: Ports> Peer<P> {
    /// Sends the entries that the secondary lacks. It then adds the writes of each checkpoint to them itself. Only a replica
    /// that `gets_all_writes` from now on can keep an entry valid.
    pub fn send_changes(&mut self, guest: &Execution<P>, gets_all_writes: bool) {
        let payloads = guest.disks().with_changes(|record, buffer| {
            if gets_all_writes {
                return record.export(&mut self.changes_sent, buffer);
            }
            Vec::new()
        });
        if let Some(link) = self.sender() {
            for payload in payloads {
                link.encoder().disk_changes(guest.generation(), &payload);
            }
        }
    }
}
