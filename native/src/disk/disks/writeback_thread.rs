//! The thread that writes acknowledged epochs to the backends.

use std::time::Instant;

use crate::disk::backend::store::Store;
use crate::disk::replication::sending::BitmapCleaner;
use crate::disk::shared::{Shared, State};
use crate::disk::writeback::apply::{Stores, apply, replay};
use crate::limits::DISK_RETRY_INTERVAL;

/// Writes queued epochs back in order until the disks are dropped. A failed epoch is retried indefinitely and blocks later
/// ones. The role decides whether to fail over.
pub(super) fn run(shared: &Shared) {
    let mut cleaner = BitmapCleaner::now();
    let mut is_retry = false;
    loop {
        let is_idle = |state: &State| state.buffer.next().is_none() && !shared.is_probe_pending();
        let state = shared.wait_while(is_idle);
        let (next, has_ended) = (state.buffer.next(), state.has_ended);
        drop(state);
        if has_ended {
            return;
        }
        // The failed host that holds a lock has written a part of the first epoch.
        is_retry |= shared.stores.iter().any(Store::is_locked);
        let unlocked = shared.stores.iter().try_for_each(Store::unlock);
        let done = unlocked.and_then(|()| match &next {
            Some(writes) if is_retry => replay(&shared.stores, writes, Stores::All),
            Some(writes) => apply(&shared.stores, writes, Stores::All),
            None => shared.stores.iter().try_for_each(Store::probe),
        });
        is_retry = next.is_some() && done.is_err();
        if let Err(lost) = done {
            let mut state = shared.lock();
            state.refused_at = Some(Instant::now());
            state.lost = Some(lost);
            drop(state);
            shared.wake.signal();
            shared.wait_for(DISK_RETRY_INTERVAL);
            continue;
        }
        // A successful writeback also satisfies a pending probe.
        shared.set_probe_pending(false);
        if next.is_some() {
            cleaner.run_if_due(&shared.stores);
            shared.lock().buffer.complete_writeback();
            shared.changed.notify_all();
        }
        shared.wake.signal();
    }
}
