use std::fs;
use std::path::{Path, PathBuf};

use super::*;
use crate::disk::replication::bitmap::Contents;

/// If the host crashes after the reopen, the last modification time is unknown.
#[test]
fn reopening_clears_clean_close_timestamp() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let [path, marks] = ["store", "marks"].map(|name| folder.path().join(name));
    fs::write(&path, [0; 16_384]).expect("write");
    let store = Store::find(Location::Raw(path), false).expect("find the backend");
    let mut known = store.known("a guest").expect("read the identity");
    let bitmap = Bitmap::create(&marks, 16_384, &known, Contents::Blank).expect("create");
    let store = store.with_bitmap(Arc::new(bitmap));
    store.record_clean_close();
    store.open(OtherHolders::Live).expect("open");
    known.written_ns += 1;
    let is_found = || {
        let found = Bitmap::find(&marks, 16_384, &known).expect("load the bitmap");
        found.is_some()
    };
    assert!(is_found());
    // After a switchover, the previous guest instance may release the disk late.
    store.record_clean_close();
    assert!(is_found());
    store.close();
    store.record_clean_close();
    assert!(!is_found());
}

/// Creates a replica, its bitmap and a file to replace it with.
fn replaced(folder: &Path) -> (PathBuf, Arc<Bitmap>, PathBuf) {
    let [path, other] = ["store", "other"].map(|name| folder.join(name));
    for path in [&path, &other] {
        fs::write(path, [0; 4096]).expect("write");
    }
    let store = Store::find(Location::Raw(path.clone()), false).expect("find the backend");
    let known = store.known("a guest").expect("read the identity");
    let marks = Bitmap::create(&folder.join("marks"), 4096, &known, Contents::Data);
    (path, Arc::new(marks.expect("create")), other)
}

fn assert_replaced(refused: &Result<(), StoreError>) {
    assert!(
        matches!(refused, Err(StoreError::Replaced { .. })),
        "{refused:?}"
    );
}

#[test]
fn replica_replaced_at_runtime_is_rejected() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (path, marks, other) = replaced(folder.path());
    let find = || Store::find(Location::Raw(path.clone()), false).expect("find the backend");
    let store = find().with_bitmap(Arc::clone(&marks));
    store.open(OtherHolders::Live).expect("open the original");
    fs::rename(&other, &path).expect("replaced");
    // A secondary can detect the replacement before a failover.
    assert_replaced(&store.verify_identity());
    store.close();
    assert_replaced(&store.open(OtherHolders::Live));
    // After a switchover, the same engine looks up the disk again.
    assert_replaced(&find().with_bitmap(marks).open(OtherHolders::Live));
}

#[test]
fn replica_grown_at_runtime_keeps_its_size() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (path, marks, _) = replaced(folder.path());
    let store = Store::find(Location::Raw(path.clone()), false).expect("find the backend");
    let store = store.with_bitmap(marks);
    let file = fs::File::options()
        .write(true)
        .open(path)
        .expect("the file exists");
    file.set_len(8192).expect("grow the file");
    store.open(OtherHolders::Live).expect("open the grown file");
    assert_eq!(store.export().bytes, 4096);
    store.close();
    file.set_len(2048).expect("shrink the file");
    let refused = store.open(OtherHolders::Live);
    assert!(
        matches!(
            refused,
            Err(StoreError::Changed {
                was: 4096,
                bytes: 2048,
                ..
            })
        ),
        "{refused:?}"
    );
}

#[test]
fn an_unaligned_size_advises_one_size_for_all_nodes() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let path = folder.path().join("store");
    let find = |bytes| {
        fs::write(&path, vec![0; bytes]).expect("write");
        Store::find(Location::Raw(path.clone()), false)
    };
    let remedy = format!("on all nodes: truncate -s %4096 {}", path.display());
    // The primary's disk can be unaligned although the local copy is not.
    let adopted = find(8192).and_then(|store| store.with_size(4097, true));
    for refused in [find(4097), adopted] {
        let message = refused.expect_err("the size is unaligned").to_string();
        assert!(message.ends_with(&remedy), "{message}");
    }
}

#[test]
fn a_file_system_without_direct_io_is_named_as_the_cause() {
    // procfs does not support O_DIRECT.
    let place = Location::Raw(PathBuf::from("/proc/version"));
    let message = place.open(true).expect_err("no direct I/O").to_string();
    assert!(message.contains("does not support O_DIRECT"), "{message}");
}
