mod history;

use std::fs::File;
use std::time::{Duration, UNIX_EPOCH};

use uuid::Uuid;

use super::*;
use crate::disk::replication::lineage::are_related;
use crate::disk::replication::overwrite::admit;
use crate::disk::{DiskReplicaState, Location};
use crate::disk::{Identity, WritebackError};

const BYTES: usize = 1 << 21;

/// One target of a node.
struct Target(tempfile::TempDir);

impl Target {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("create a directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn put(&self, image: &str, content: u8) {
        fs::write(self.path(image), vec![content; BYTES]).expect("write the image");
    }

    fn store(&self, image: &str) -> Store {
        Store::find(Location::Raw(self.path(image)), false).expect("find the image")
    }

    fn label(&self, image: &str) -> String {
        let store = self.store(image);
        label_of(&store.name(), &store.known("").expect("identify").name)
    }

    /// Starts an engine whose configuration names `store`, and stops it cleanly.
    fn bitmap(&self, store: &Store) -> Bitmap {
        let known = store.known("a guest").expect("identify");
        let marks = bitmap_for(store, &self.path("vda.marks"), &known).expect("load");
        marks.record_clean_close(known.written_ns).expect("close");
        marks
    }

    fn id(&self, image: &str) -> Uuid {
        self.bitmap(&self.store(image)).copy().id
    }

    fn admits(&self, image: &str, source: Uuid) -> bool {
        let store = self.store(image);
        is_admitted(&store, &self.bitmap(&store), source)
    }

    fn open(&self, image: &str) -> File {
        let file = File::options().write(true).open(self.path(image));
        file.expect("open the image")
    }
}

fn is_admitted(store: &Store, marks: &Bitmap, id: Uuid) -> bool {
    let source = Identity {
        disk: 0,
        id,
        points: crate::disk::SyncPoints::default(),
        has_boots: true,
    };
    match admit([(store, marks, &source)].into_iter()) {
        Err(WritebackError::Foreign { .. }) => false,
        other => other.map(|()| true).expect("read"),
    }
}

#[test]
fn another_image_is_refused_until_the_path_is_corrected() {
    let target = Target::new();
    target.put("copy", 1);
    target.put("other", 2);
    let id = target.id("copy");
    for _ in 0..2 {
        assert!(!target.admits("other", renew(id)));
        let refusal = fs::read_to_string(target.path("vda.foreign"));
        assert_eq!(refusal.expect("read"), target.label("other"));
    }
    assert_eq!(target.id("copy"), id);
    assert!(!target.path("vda.foreign").exists());
}

#[test]
fn displaced_copy_is_unrelated_once_its_successor_is_resynced() {
    let target = Target::new();
    target.put("old", 1);
    target.put("new", 0);
    let id = target.id("old");
    assert!(target.admits("new", id), "a blank disk");
    forget_former_disks(&target.path("vda.marks")).expect("forget");
    assert!(!target.admits("old", id));
}

#[test]
fn file_moved_or_copied_to_the_same_path_is_refused() {
    let target = Target::new();
    target.put("disk", 1);
    let id = target.id("disk");
    target.put("other", 2);
    fs::rename(target.path("other"), target.path("disk")).expect("move");
    assert!(!target.admits("disk", id));
    let id = target.id("disk");
    target.put("disk", 3);
    // The two writes may fall into one tick of the file system's clock.
    let earlier = UNIX_EPOCH + Duration::from_secs(1);
    target.open("disk").set_modified(earlier).expect("touch");
    assert!(!target.admits("disk", id));
}

#[test]
fn grown_disk_stays_a_copy_but_shrunk_disk_does_not() {
    let target = Target::new();
    target.put("disk", 1);
    let id = target.id("disk");
    target.open("disk").set_len(1 << 22).expect("grow");
    let grown = target.id("disk");
    assert!(grown != id && are_related(grown, id));
    target.open("disk").set_len(1 << 20).expect("shrink");
    assert!(!target.admits("disk", id));
}

#[test]
fn new_image_is_recognized_although_the_header_permits_it() {
    for (bytes, content, is_copy) in [
        (BYTES, 1, true),
        (BYTES, 2, false),
        (2 * BYTES, 1, true),
        (2 * BYTES, 2, false),
    ] {
        let target = Target::new();
        target.put("disk", 1);
        let store = target.store("disk");
        let marks = target.bitmap(&store);
        // A device has no modification time.
        marks.record_clean_close(0).expect("close");
        crate::disk::record_closed_digest(store.location(), marks.path()).expect("record");
        fs::write(target.path("disk"), vec![content; bytes]).expect("write the image");
        assert_eq!(are_related(target.id("disk"), marks.copy().id), is_copy);
        assert!(!is_copy || !target.path("vda.closed").exists());
    }
}

#[test]
fn interrupted_resize_keeps_the_size_and_the_bitmap() {
    let target = Target::new();
    target.put("disk", 1);
    let store = target.store("disk");
    let marks = std::sync::Arc::new(target.bitmap(&store));
    let store = store.with_bitmap(marks.clone());
    store.open(crate::disk::OtherHolders::Live).expect("open");
    store.reserve(1 << 22, &false.into()).expect("grow");
    assert_eq!(target.store("disk").bytes(), 1 << 22);
    let found = target.bitmap(&target.store("disk"));
    assert_eq!((found.bytes(), found.copy()), (BYTES as u64, marks.copy()));
    // The operator grows the stopped disk.
    target.open("disk").set_len(1 << 23).expect("grow");
    assert_eq!(target.bitmap(&target.store("disk")).bytes(), 1 << 23);
}

#[test]
fn extended_device_needs_only_a_resync_of_the_added_range() {
    let target = Target::new();
    target.put("device", 1);
    let known = StorageIdentity {
        has_unique_identity: true,
        ..StorageIdentity::default()
    };
    let load = || bitmap_for(&target.store("device"), &target.path("vda.marks"), &known);
    let before = load().expect("create");
    before.mark_clean();
    before.save_cleared().expect("save");
    target.open("device").set_len(1 << 22).expect("grow");
    for _ in 0..2 {
        let after = load().expect("load");
        assert_eq!((after.bytes(), after.copy()), (1 << 22, before.copy()));
        assert!(after.marked().ones().eq(32..64));
    }
}

#[test]
fn permit_applies_only_to_the_disk_that_it_names() {
    let target = Target::new();
    target.put("named", 1);
    target.put("other", 2);
    fs::write(target.path("vda.marks"), "KEMARI invalidated\n").expect("write");
    fs::write(target.path("vda.overwrite"), target.label("named")).expect("write");
    assert!(!target.admits("other", new_lineage()));
    assert!(target.admits("named", new_lineage()));
    fs::rename(target.path("other"), target.path("named")).expect("move");
    assert!(!target.admits("named", new_lineage()));
}

#[test]
fn disk_that_release_0_2_0_invalidated_is_admitted() {
    let target = Target::new();
    target.put("disk", 1);
    fs::write(target.path("vda.marks"), "KEMARI invalidated\n").expect("write");
    for _ in 0..2 {
        assert!(target.admits("disk", new_lineage()));
    }
}

#[test]
fn only_the_restored_disk_keeps_the_lineage() {
    let target = Target::new();
    target.put("restored", 1);
    target.put("other", 2);
    let id = new_lineage();
    let record = format!(
        "KEMARI restored {}\n{}",
        id.simple(),
        target.label("restored")
    );
    for (image, is_related) in [("restored", true), ("other", false)] {
        fs::write(target.path("vda.marks"), &record).expect("write");
        let found = target.id(image);
        assert!(found != id && are_related(found, id) == is_related);
    }
}

#[test]
fn unknown_nvram_file_is_saved_before_it_is_admitted() {
    let target = Target::new();
    target.put("copy", 1);
    target.put("other", 2);
    let id = target.id("copy");
    for _ in 0..2 {
        let store = target.store("other").expendable();
        assert!(is_admitted(&store, &target.bitmap(&store), id));
    }
    let saved = fs::read(target.path("other.before-kemari.1"));
    assert!(saved.expect("read") == vec![2; BYTES]);
    assert!(!target.path("other.before-kemari.2").exists());
}

#[test]
fn device_without_an_identity_is_recognized_by_its_contents() {
    let target = Target::new();
    target.put("device", 1);
    let id = |digest| {
        let known = StorageIdentity {
            owner: "a guest".to_owned(),
            name: "a device".to_owned(),
            has_unique_identity: false,
            written_ns: digest,
        };
        let marks = bitmap_for(&target.store("device"), &target.path("vda.marks"), &known);
        let marks = marks.expect("load");
        marks.record_clean_close(digest).expect("close");
        marks.copy().id
    };
    let first = id(7);
    target.open("device").set_len(1 << 22).expect("grow");
    assert!(are_related(id(7), first));
    target.open("device").set_len(1 << 23).expect("grow");
    assert!(!are_related(id(8), first));
}

/// A blank replacement for a failed disk is not bootable. An image restored from a backup is.
#[test]
fn replacement_disk_is_consistent_only_if_it_has_data() {
    let folder = tempfile::tempdir().expect("a folder");
    let [path, marks] = ["disk", "marks"].map(|name| folder.path().join(name));
    let put = |content: u8| {
        let _ = fs::remove_file(&path);
        fs::write(&path, vec![content; 1 << 21]).expect("written");
    };
    let is_consistent = |owner| {
        let store = Store::find(Location::Raw(path.clone()), false).expect("a store");
        let known = store.known(owner).expect("known");
        let marks = bitmap_for(&store, &marks, &known).expect("marks");
        marks.copy().is_consistent
    };
    for whose in ["a new guest", "one that has never used this disk"] {
        put(0);
        assert!(is_consistent("a guest"), "{whose}");
    }
    put(1);
    assert!(is_consistent("a guest"));
    put(0);
    assert!(!is_consistent("a guest"));
    assert!(!is_consistent("a guest"), "must stay inconsistent");
    assert!(is_consistent("another guest"));
}

/// A device without a stable identity counts as unchanged while it has data.
#[test]
fn blank_device_without_an_identity_counts_as_replaced() {
    let folder = tempfile::tempdir().expect("a folder");
    let [path, marks] = ["disk", "marks"].map(|name| folder.path().join(name));
    let known = StorageIdentity {
        owner: "a guest".to_owned(),
        name: "a device".to_owned(),
        has_unique_identity: false,
        written_ns: 0,
    };
    let found = |content: u8| {
        fs::write(&path, vec![content; 1 << 21]).expect("written");
        let store = Store::find(Location::Raw(path.clone()), false).expect("a store");
        let marks = bitmap_for(&store, &marks, &known).expect("marks");
        marks.copy()
    };
    let copy = found(1);
    assert_eq!(found(1), copy);
    let other = found(0);
    assert!(other.id != copy.id && !other.is_consistent, "{other:?}");
}

#[test]
fn inconsistent_replica_stays_inconsistent_after_a_resize() {
    let folder = tempfile::tempdir().expect("a folder");
    let [path, marks] = ["disk", "marks"].map(|name| folder.path().join(name));
    fs::write(&path, vec![1; 1 << 21]).expect("written");
    let found = || {
        let store = Store::find(Location::Raw(path.clone()), false).expect("a store");
        let known = store.known("a guest").expect("known");
        bitmap_for(&store, &marks, &known).expect("marks")
    };
    let copy = found();
    let half = DiskReplicaState {
        is_consistent: false,
        ..copy.copy()
    };
    copy.set_copy(half).expect("written");
    let file = fs::File::options().write(true).open(&path).expect("open");
    file.set_len(1 << 22).expect("resize");
    assert!(!found().copy().is_consistent);
}
