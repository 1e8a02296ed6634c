//! Detects that an image file was modified after the failover.

use std::path::Path;
use std::time::{Duration, SystemTime};

use super::record::Origin;
use crate::disk::backend::store::Store;
use crate::disk::changes::stamp::{self, Stamp};

/// How far a power failure may set a change time back. XFS commits it within 30 s. An older image may be a reverted snapshot.
const SETBACK_MAX: Duration = Duration::from_mins(5);

/// Describes `store` for a new journal.
pub fn record(store: &Store) -> Origin {
    let found = Stamp::of(store);
    if let Some(image) = found.and_then(|_| stamp::open(store.location().file()?)) {
        // The old primary's `fdatasync` has not stored the change time. A failure here must not delay the failover.
        let _ = image.sync_all();
    }
    Origin {
        name: store.name(),
        bytes: store.bytes(),
        stamp: found.map_or(0, |Stamp(digest)| digest),
    }
}

/// Whether `store` has changed since the file `journal` recorded it as `was`.
///
/// The recorded change time may not have been durable. An NFS client cannot make the server commit it, and release 0.5.0 did not try.
pub fn is_modified(store: &Store, was: &Origin, journal: &Path) -> bool {
    let created = journal.metadata().and_then(|found| found.created());
    was.stamp != 0
        && Stamp::dated(store).is_none_or(|(Stamp(digest), changed)| {
            digest != was.stamp && !created.is_ok_and(|created| is_set_back(changed, created))
        })
}

fn is_set_back(changed: SystemTime, failover: SystemTime) -> bool {
    (failover.duration_since(changed)).is_ok_and(|by| !by.is_zero() && by <= SETBACK_MAX)
}

#[cfg(test)]
mod tests {
    use super::{Duration, SystemTime, is_set_back};

    #[test]
    fn only_a_change_time_shortly_before_the_failover_is_set_back() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let found = [0, 3570, 3600, 3601].map(|changed| is_set_back(at(changed), at(3600)));
        assert_eq!(found, [false, true, false, false]);
    }
}
