//! Tells copies of one disk from unrelated disks.
//!
//! The upper half of a replica ID is the lineage. A disk gets a new lineage when Kemari first sees it, and a resync passes
//! the lineage on to its target. The lower half changes with each full resync.
//!
//! Releases 0.1.0 and 0.2.0 change the whole ID and use UUID version 4. An ID with a lineage has version 8.
//!
//! The guest owns every byte of its disk, so Kemari cannot label the disk itself. The replica ID needs no new frame or file
//! version.

use uuid::{Builder, Uuid, Version};

/// Returns a replica ID with a new lineage.
pub fn new_lineage() -> Uuid {
    let random = Builder::from_bytes(Uuid::new_v4().into_bytes());
    random.with_version(Version::Custom).into_uuid()
}

/// The upper half of `id`.
pub fn lineage_of(id: Uuid) -> u64 {
    id.as_u64_pair().0
}

/// Returns a new replica ID with the lineage of `id`.
pub fn renew(id: Uuid) -> Uuid {
    Uuid::from_u64_pair(lineage_of(id), Uuid::new_v4().as_u64_pair().1)
}

/// Whether two replicas of one target name are copies of the same disk. All replicas that an earlier release made are.
pub fn are_related(one: Uuid, other: Uuid) -> bool {
    let is_old = |id: Uuid| id.get_version() == Some(Version::Random);
    lineage_of(one) == lineage_of(other) || (is_old(one) && is_old(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewed_id_is_related_but_new_lineage_is_not() {
        let id = new_lineage();
        assert!(renew(id) != id && are_related(renew(id), id));
        assert!(!are_related(new_lineage(), id));
    }

    #[test]
    fn ids_of_earlier_releases_are_related_only_to_each_other() {
        let [one, other] = [Uuid::new_v4(), Uuid::new_v4()];
        assert!(are_related(one, other) && are_related(renew(one), other));
        assert!(!are_related(one, new_lineage()) && !are_related(new_lineage(), one));
    }
}
