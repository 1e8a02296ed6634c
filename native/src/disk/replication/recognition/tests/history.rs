//! A disk that goes back in time alone, and the records that outlast a new bitmap.

use std::sync::Arc;
use std::thread;
use std::time::Instant;

use serde_json::{Value, json};

use super::*;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::lock::OtherHolders;
use crate::disk::{describe_copies, mark_restored};

const FAR: u64 = 3 << 19;

impl Target {
    /// Starts an engine, which boots the guest and shares the point 9.
    fn run(&self) -> Store {
        let store = self.store("disk");
        let marks = self.bitmap(&store);
        marks.record_boot().expect("write");
        marks.begin_points(marks.points().shared(9)).expect("write");
        let store = store.with_bitmap(Arc::new(marks));
        store.open(OtherHolders::Live).expect("open");
        store
    }

    fn report(&self) -> Value {
        json!(describe_copies(self.0.path()).expect("read"))[0].take()
    }

    fn sampled(&self) -> usize {
        let (_, history) = read_records(&self.path("vda.marks")).expect("read");
        history.sample.len()
    }

    fn await_sample(&self) {
        let deadline = Instant::now() + Duration::from_mins(1);
        while self.sampled() == 0 {
            assert!(
                Instant::now() < deadline,
                "timed out waiting for the sample"
            );
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Replaces the contents of the image, and keeps its modification time as a device does.
    fn return_to(&self, contents: &[u8]) {
        let time = fs::metadata(self.path("disk")).and_then(|it| it.modified());
        fs::write(self.path("disk"), contents).expect("write");
        (self.open("disk").set_modified(time.expect("stat"))).expect("set the time");
    }
}

fn write(store: &Store, offset: u64, content: u8) {
    let mut data = Buffer::new(4096);
    data.fill(content);
    store.write(offset, &data).expect("write");
}

fn used_target() -> Target {
    let target = Target::new();
    target.put("disk", 1);
    target
}

#[test]
fn a_disk_that_has_lost_a_flushed_write_is_older_than_every_copy() {
    for is_clean in [true, false] {
        let target = used_target();
        let store = target.run();
        let id = store.marks().expect("a bitmap").copy().id;
        write(&store, FAR, 2);
        store.flush().expect("flush");
        if is_clean {
            store.close();
            store.record_clean_close();
        } else {
            target.await_sample();
        }
        drop(store);
        target.return_to(&vec![1; BYTES]);
        // The finding outlasts a restart.
        for _ in 0..2 {
            let marks = target.bitmap(&target.store("disk"));
            assert!(marks.copy().id != id && are_related(marks.copy().id, id));
            assert!(marks.marked().is_full() && marks.points().lacks(&marks.points().shared(2)));
            assert_eq!(target.report()["is_rolled_back"], true);
            assert_eq!(target.report()["is_replaced"], false);
        }
        target.run();
        assert_eq!(target.report()["is_rolled_back"], false);
    }
}

#[test]
fn a_power_cut_during_the_next_write_of_a_sampled_block_is_no_rollback() {
    for has_reached_the_disk in [true, false] {
        let target = used_target();
        let store = target.run();
        let id = store.marks().expect("a bitmap").copy().id;
        write(&store, FAR, 2);
        store.flush().expect("flush");
        target.await_sample();
        let flushed = fs::read(target.path("disk")).expect("read");
        write(&store, FAR, 3);
        write(&store, FAR + 8192, 3);
        assert_eq!(target.sampled(), 0);
        store.marks().expect("a bitmap").complete_sample();
        drop(store);
        if !has_reached_the_disk {
            target.return_to(&flushed);
        }
        assert_eq!(target.id("disk"), id);
    }
}

#[test]
fn a_point_of_release_0_8_0_voids_the_sample_and_the_boots() {
    let target = used_target();
    let store = target.run();
    let id = store.marks().expect("a bitmap").copy().id;
    write(&store, FAR, 2);
    store.flush().expect("flush");
    target.await_sample();
    drop(store);
    let fixture = "/../test/fixtures/released/0.8.0/n1/vda.marks";
    let released = fs::read(env!("CARGO_MANIFEST_DIR").to_owned() + fixture).expect("read");
    let mut marks = fs::read(target.path("vda.marks")).expect("read");
    marks[8192..][..32].copy_from_slice(&released[8192..]);
    fs::write(target.path("vda.marks"), marks).expect("write");
    target.return_to(&vec![4; BYTES]);
    let marks = target.bitmap(&target.store("disk"));
    assert_eq!(marks.copy().id, id);
    assert!(marks.points().common > 1 << 40 && marks.points().boots.as_slice().is_empty());
}

#[test]
fn a_replaced_disk_is_reported_until_it_returns_or_boots_the_guest() {
    let target = used_target();
    target.put("other", 2);
    let is_replaced = |image| {
        target.id(image);
        target.report()["is_replaced"] == true
    };
    assert!(!is_replaced("other") && !is_replaced("disk"), "never used");
    target.run();
    assert!(is_replaced("other") && is_replaced("other") && !is_replaced("disk"));
    (target.bitmap(&target.store("other")).record_boot()).expect("write");
    assert!(!is_replaced("other") && is_replaced("disk"));
}

#[test]
fn a_lineage_file_moves_into_the_bitmap() {
    let target = used_target();
    let id = target.id("disk");
    fs::write(target.path("vda.lineage"), "00000000000000aa").expect("write");
    assert_eq!(target.id("disk"), id);
    assert!(!target.path("vda.lineage").exists());
    assert_eq!(target.report()["is_replaced"], true);
}

#[test]
fn a_disk_that_has_grown_or_was_restored_lacks_no_writes() {
    let target = used_target();
    let shared = target.run().marks().expect("a bitmap").points();
    (target.open("disk").set_len(2 * BYTES as u64)).expect("grow");
    assert_eq!(target.bitmap(&target.store("disk")).points(), shared);
    let ahead = shared.booted(5).shared(1 << 45);
    mark_restored(&target.path("vda.marks"), &target.label("disk"), ahead.own).expect("mark");
    let restored = target.bitmap(&target.store("disk")).points().booted(6);
    assert!(!restored.lacks(&ahead) && !ahead.lacks(&restored));
}
