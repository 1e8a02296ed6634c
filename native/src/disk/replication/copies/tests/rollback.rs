//! Hosts that return from a snapshot, with their images and their bitmaps.

use super::*;
use crate::disk::SyncPoints;
use crate::disk::replication::bitmap_file::history_offset;

/// The contents of a host's image and bitmap.
type Snapshot = [(PathBuf, Vec<u8>); 2];

fn snapshot(host: &Host) -> Snapshot {
    [host.path(), host.marks[0].path().to_owned()].map(|file| {
        let contents = fs::read(&file).expect("read");
        (file, contents)
    })
}

fn roll_back(
    Host {
        folder,
        marks,
        disks,
    }: Host,
    snapshot: &Snapshot,
) -> Host {
    drop((disks, marks));
    for (file, contents) in snapshot {
        fs::write(file, contents).expect("write");
    }
    Host::begin(folder)
}

fn write_at(host: &Host, offset: u64) {
    let mut data = Buffer::new(BLOCK);
    data.fill(7);
    let disk = host.disks.device(0);
    disk.write(offset, Bytes::from_owner(data)).expect("write");
}

/// A primary and a secondary whose bitmaps are clean.
fn pair() -> (Host, Host) {
    let (one, other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    // The start of the disk stays blank.
    write_at(&one, BYTES / 4);
    resync(&one, &other, 1);
    assert!(one.marks[0].marked().is_clear());
    (one, other)
}

fn boot(host: &Host) {
    host.disks.record_boot().expect("record the boot");
    host.disks.open(OtherHolders::Live).expect("open");
    host.disks.enable_write_through(&Solo::cold_start(2));
}

#[test]
fn secondary_from_a_snapshot_gets_the_later_writes() {
    for points in 0..3 {
        let (one, other) = pair();
        let before = snapshot(&other);
        write_at(&one, BYTES / 2);
        commit(&one, &other, 2);
        exchange_points(&one, &other, points);
        let (one, other) = (one.restart(), roll_back(other, &before));
        boot(&one);
        resync(&one, &other, 1);
        assert_equal(&one, &other);
    }
}

#[test]
fn secondary_from_before_a_resync_gets_its_data_again() {
    let (one, other) = pair();
    let before = snapshot(&other);
    one.disks.enable_write_through(&Solo::cold_start(2));
    write_at(&one, BYTES / 2);
    one.disks.send(other.disks.marks());
    other.disks.receive(until(|| one.disks.begun()));
    deliver_rest(&one, &other);
    until(|| (other.disks.stored().expect("store").batches > 0).then_some(()));
    one.disks.confirm();
    exchange_points(&one, &other, 2);
    assert!(one.marks[0].marked().is_clear());
    one.disks.end_sending();
    let other = roll_back(other, &before);
    resync(&one, &other, 2);
    assert_equal(&one, &other);
}

#[test]
fn primary_from_a_snapshot_overwrites_the_newer_replica_only_with_a_permit() {
    let (one, other) = pair();
    let before = snapshot(&one);
    write_at(&one, BYTES / 2);
    commit(&one, &other, 2);
    exchange_points(&one, &other, 1);
    let (one, newer) = (roll_back(one, &before), other.contents());
    boot(&one);
    for _ in 0..2 {
        assert_refused(&one, &other);
    }
    assert!(other.disks.are_consistent() && other.contents() == newer);
    let permit = other.path().with_extension("overwrite");
    fs::copy(other.path().with_extension("foreign"), permit).expect("permit");
    resync(&one, &other, 1);
    assert_equal(&one, &other);
}

#[test]
fn a_crash_during_an_exchange_costs_no_full_resync() {
    let (one, other) = pair();
    write_at(&one, BYTES / 2);
    commit(&one, &other, 2);
    assert!(one.disks.advance_points());
    until(|| one.disks.take_unsent_point());
    let id = one.marks[0].copy().id;
    let (one, other) = (one.restart(), other.restart());
    boot(&other);
    resync(&other, &one, 1);
    assert_eq!(one.marks[0].copy().id, id);
    assert_equal(&one, &other);
}

#[test]
fn bitmaps_of_earlier_releases_cost_no_full_resync() {
    let (one, other) = pair();
    let id = one.marks[0].copy().id;
    let [one, other] = [one, other].map(|host| {
        let mut released = snapshot(&host);
        let length = history_offset(BYTES);
        (released[1].1).truncate(usize::try_from(length).expect("fits"));
        roll_back(host, &released)
    });
    assert_eq!(one.marks[0].points(), SyncPoints::default());
    boot(&one);
    resync(&one, &other, 1);
    assert_eq!(other.marks[0].copy().id, id);
    assert_eq!(
        other.restart().marks[0].points().own,
        one.marks[0].points().own
    );
}

#[test]
fn points_of_release_0_8_0_from_a_clock_that_was_ahead_cost_no_full_resync() {
    let year_2100_ms = 4_102_444_800_000;
    let (one, other) = pair();
    let id = one.marks[0].copy().id;
    let [one, other] = [one, other].map(|host| {
        let points = SyncPoints::default().shared(year_2100_ms);
        host.marks[0].begin_points(points).expect("write");
        let mut released = snapshot(&host);
        (released[1].1).truncate(usize::try_from(history_offset(BYTES) + 32).expect("fits"));
        roll_back(host, &released)
    });
    boot(&other);
    assert!(resync(&other, &one, 1) < PLACE);
    assert_eq!(one.marks[0].copy().id, id);
    assert!(one.marks[0].points().common > year_2100_ms);
}

#[test]
fn a_resize_keeps_the_points_and_the_retained_bits() {
    let (one, other) = pair();
    write_at(&one, BYTES / 2);
    commit(&one, &other, 2);
    let (marks, points) = (&one.marks[0], one.marks[0].points());
    marks.resize(1 << 40).expect("resize");
    assert!(marks.marked()[marks.chunks_of(&(BYTES / 2..BYTES)).start]);
    let store = Store::find(Location::Raw(one.path()), false).expect("find the backend");
    let known = store.known("a guest").expect("read the identity");
    let found = Bitmap::find(marks.path(), 1 << 40, &known).expect("load the bitmap");
    assert_eq!(found.expect("the size matches").points(), points);
}

#[test]
fn primary_from_the_middle_of_a_resync_gets_rid_of_what_it_sent_later() {
    let (one, other) = pair();
    one.disks.enable_write_through(&Solo::cold_start(2));
    one.disks.send(other.disks.marks());
    other.disks.receive(until(|| one.disks.begun()));
    let before = snapshot(&one);
    write_at(&one, BYTES / 2);
    deliver_rest(&one, &other);
    until(|| (other.disks.stored().expect("store").batches > 0).then_some(()));
    let (one, other) = (roll_back(one, &before), other.restart());
    boot(&one);
    resync(&one, &other, 1);
    assert_equal(&one, &other);
}

fn assert_refused(source: &Host, target: &Host) {
    source.disks.send(target.disks.marks());
    target.disks.receive(until(|| source.disks.begun()));
    let refusal = until(|| target.disks.stored().err());
    assert!(matches!(refusal, WritebackError::Newer { .. }), "{refusal}");
    source.disks.end_sending();
}

#[test]
fn primary_from_a_snapshot_does_not_overtake_the_newer_replica_through_a_third_host() {
    for has_points in [true, false] {
        let (one, other) = pair();
        let mut before = snapshot(&one);
        if !has_points {
            (before[1].1).truncate(usize::try_from(history_offset(BYTES)).expect("fits"));
        }
        write_at(&one, BYTES / 2);
        commit(&one, &other, 2);
        exchange_points(&one, &other, 1);
        let (one, third) = (roll_back(one, &before), Host::new());
        boot(&one);
        assert_refused(&one, &other);
        resync(&one, &third, 1);
        for epoch in 2..5 {
            write_at(&one, BYTES / 4);
            commit(&one, &third, epoch);
            exchange_points(&one, &third, 2);
        }
        assert!(one.marks[0].points().own > other.marks[0].points().own);
        assert_refused(&one, &other);
        assert!(other.marks[0].points().lacks(&one.marks[0].points()));
    }
}

#[test]
fn a_replica_that_records_no_boots_is_not_taken_for_a_newer_one() {
    let (one, other) = pair();
    let (one, id) = (one.restart(), other.marks[0].copy().id);
    boot(&one);
    let mut marks = other.disks.marks();
    marks[0].copy.drop_boots();
    one.disks.send(marks);
    let [begun] = until(|| one.disks.begun())[..] else {
        panic!("the guest has one disk");
    };
    assert!(begun.id == id && !begun.has_boots);
    let later = SyncPoints::default().shared(begun.points.own);
    assert!(one.marks[0].points().are_in_step(&later));
}
