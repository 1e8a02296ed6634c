//! Records sync points in a short-lived thread, so that neither the event loop nor a write of the guest waits for them.

use std::sync::Arc;
use std::thread;

use super::sending::marked;
use crate::disk::shared::Shared;
use crate::support::report;

/// Records the pending points of all disks, and then wakes the event loop.
pub fn record_pending(disks: &Arc<Shared>) {
    let shared = Arc::clone(disks);
    let recorder = thread::Builder::new().name("disk-points".to_owned());
    let spawned = recorder.spawn(move || {
        for marks in marked(&shared.stores) {
            if let Err(error) = marks.record_points() {
                // The supervisor reports a state directory that is not writable.
                tracing::debug!(
                    error = report::chain(&error),
                    "failed to record a sync point"
                );
            }
        }
        shared.wake.signal();
    });
    if let Err(error) = spawned {
        tracing::debug!(%error, "failed to start a thread for a sync point");
        for marks in marked(&disks.stores) {
            marks.with_exchange(|exchange| exchange.end_recording(false));
        }
    }
}
