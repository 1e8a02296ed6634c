mod rollback;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use bytes::Bytes;

use super::*;
use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::lock::OtherHolders;
use crate::disk::frontend::server::Medium;
use crate::disk::replication::bitmap::Contents;
use crate::disk::{Bitmap, Disks, Location, Storage, Store, batch_charge_max};
use crate::release::{Acked, Awaited, Solo};
use crate::support::wake::Wake;
use crate::wire::Header;
use crate::wire::disk_writes::{decode, encode_contiguous};

const BLOCK: usize = 4096;
const BYTES: u64 = 24 << 20;
/// The size of the region used for localized writes.
const PLACE: u64 = 1 << 20;

/// A host with replicas of a guest's disks.
struct Host {
    folder: tempfile::TempDir,
    marks: Vec<Arc<Bitmap>>,
    disks: Disks,
}

fn path(folder: &Path, disk: usize) -> PathBuf {
    folder.join(format!("disk{disk}"))
}

impl Host {
    fn new() -> Self {
        Self::with_disks(1)
    }

    fn with_disks(disks: usize) -> Self {
        let folder = tempfile::tempdir().expect("create or locate the directory");
        for disk in 0..disks {
            let store = fs::File::create(path(folder.path(), disk)).expect("create");
            store.set_len(BYTES).expect("set the file size");
        }
        Self::begin(folder)
    }

    fn begin(folder: tempfile::TempDir) -> Self {
        let paths = (0..).map(|disk| path(folder.path(), disk));
        let stores = paths.take_while(|path| path.exists()).map(|path| {
            let marks = path.with_extension("marks");
            let store = Store::find(Location::Raw(path), false).expect("find the backend");
            let known = store.known("a guest").expect("read the identity");
            let found = Bitmap::find(&marks, BYTES, &known).expect("load the bitmap");
            let new = || Bitmap::create(&marks, BYTES, &known, Contents::Data);
            let marks = Arc::new(found.unwrap_or_else(|| new().expect("create")));
            (store.with_bitmap(Arc::clone(&marks)), marks)
        });
        let (stores, marks) = stores.unzip();
        let disks = Disks::new(stores, 1 << 20, Wake::new().expect("create an eventfd"));
        Self {
            folder,
            marks,
            disks: disks.expect("spawn the thread"),
        }
    }

    /// Simulates an engine restart.
    fn restart(self) -> Self {
        // A running engine does this periodically.
        for marks in &self.marks {
            marks.save_cleared().expect("write");
        }
        Self::begin(self.folder)
    }

    fn path(&self) -> PathBuf {
        path(self.folder.path(), 0)
    }

    fn contents(&self) -> Vec<u8> {
        let disks = 0..self.marks.len();
        let read = |disk| fs::read(path(self.folder.path(), disk)).expect("read");
        disks.flat_map(read).collect()
    }

    fn write(&self, random: &mut fastrand::Rng, within: u64) {
        let mut data = Buffer::new(BLOCK);
        data.fill(random.u8(..));
        let offset = random.u64(..within / BLOCK as u64) * BLOCK as u64;
        let disk = self.disks.device(0);
        disk.write(offset, Bytes::from_owner(data)).expect("write");
    }
}

fn until<T>(mut what: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        if let Some(found) = what() {
            return found;
        }
        assert!(
            Instant::now() < deadline,
            "timed out waiting for the condition"
        );
        thread::sleep(Duration::from_millis(1));
    }
}

/// Delivers a batch in frames, as the link does. Returns its memory charge.
fn deliver(to: &Host, batch: &Writes) -> u64 {
    let sizes = to.disks.sizes();
    let mut arrived = Writes::new(sizes.len());
    let mut batches = 0;
    encode_contiguous(batch, |payload| {
        decode(payload, &sizes, &mut arrived).expect("well-formed");
        assert!(arrived.charged() as u64 <= batch_charge_max(&sizes));
        if arrived.is_flushed() {
            let next = Writes::new(sizes.len());
            to.disks.queue_batch(std::mem::replace(&mut arrived, next));
            batches += 1;
        }
    });
    assert_eq!(batches, 1, "each batch must be confirmed once");
    batch.charged() as u64
}

/// Delivers the remaining batches, as for a paused guest.
fn deliver_rest(from: &Host, to: &Host) -> u64 {
    let mut sent = 0;
    until(|| {
        match from.disks.rest(Duration::from_secs(1)).expect("read") {
            Rest::Batch(batch) => sent += deliver(to, &batch),
            Rest::Awaited => {}
            Rest::Nothing => return Some(()),
        }
        None
    });
    sent
}

/// Resyncs `to` and commits the first epoch. Returns the number of bytes sent.
fn resync(from: &Host, to: &Host, epoch: u64) -> u64 {
    from.disks.send(to.disks.marks());
    to.disks.receive(until(|| from.disks.begun()));
    let mut sent = 0;
    until(|| {
        if let Some(batch) = from.disks.next() {
            sent += deliver(to, &batch);
        }
        for _ in 0..to.disks.stored().expect("store the received data").batches {
            from.disks.confirm();
        }
        (from.disks.unsent_bytes()? < 1 << 20).then_some(())
    });
    sent += deliver_rest(from, to);
    from.disks.hold();
    from.disks.end_sending();
    commit(from, to, epoch);
    exchange_points(from, to, 2);
    sent
}

/// Exchanges at most `most` sync points, and saves the bitmaps.
fn exchange_points(from: &Host, to: &Host, most: usize) {
    for _ in (0..most).take_while(|_| from.disks.advance_points()) {
        let (disk, point) = until(|| from.disks.take_unsent_point());
        to.disks.accept_point(disk, point);
        let (disk, point) = until(|| to.disks.take_unsent_point());
        from.disks.note_point_answer(disk, point);
    }
    for host in [from, to] {
        host.marks[0].save_cleared().expect("write");
    }
}

/// Commits an epoch on both hosts.
fn commit(from: &Host, to: &Host, epoch: u64) {
    let writes = from.disks.seal(epoch);
    to.disks.queue_epoch(epoch, &writes);
    let awaited = Awaited {
        generation: 1,
        epoch,
    };
    let ack = Acked::from_frame(&Header::forged_ack(1, epoch), awaited);
    from.disks
        .start_writeback(&ack.expect("the ack matches the epoch"));
    until(|| from.disks.is_settled().then_some(()));
    until(|| {
        (to.disks.stored().expect("store the received data").epoch == Some(epoch)).then_some(())
    });
    from.disks.mark_clean();
}

fn assert_equal(one: &Host, other: &Host) {
    let [one, other] = [one, other].map(Host::contents);
    let differs = one.chunks(4096).zip(other.chunks(4096));
    let differs = differs.into_iter().position(|(one, other)| one != other);
    assert_eq!(differs, None, "index of the first differing block");
}

#[test]
fn replicas_match_after_each_epoch_and_resync_is_incremental() {
    let mut random = fastrand::Rng::with_seed(3);
    let (mut one, mut other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    for _ in 0..200 {
        one.write(&mut random, BYTES);
    }
    let whole = resync(&one, &other, 1);
    assert_equal(&one, &other);
    for epoch in 2..12 {
        for _ in 0..20 {
            one.write(&mut random, PLACE);
        }
        commit(&one, &other, epoch);
        assert_equal(&one, &other);
    }
    // The primary fails, so the last write reaches only the secondary.
    one.write(&mut random, PLACE);
    let writes = one.disks.seal(12);
    other.disks.queue_epoch(12, &writes);
    one = one.restart();
    other
        .disks
        .take_over(&writes, OtherHolders::Gone)
        .expect("take over the disks");
    for _ in 0..20 {
        other.write(&mut random, PLACE);
    }
    let few = resync(&other, &one, 1);
    assert!(few < whole / 2, "{few} of {whole} bytes");
    assert_equal(&one, &other);
    // Fail over in the opposite direction.
    other = other.restart();
    one.disks
        .take_over(&Writes::default(), OtherHolders::Gone)
        .expect("take over the disks");
    one.write(&mut random, PLACE);
    assert!(resync(&one, &other, 1) < whole / 2);
    assert_equal(&one, &other);
}

#[test]
fn resync_converges_with_concurrent_writes() {
    let (one, other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let guest = scope.spawn(|| {
            let mut random = fastrand::Rng::with_seed(5);
            while !is_over.load(Ordering::Relaxed) {
                one.write(&mut random, BYTES);
                thread::sleep(Duration::from_micros(200));
            }
        });
        one.disks.send(other.disks.marks());
        other.disks.receive(until(|| one.disks.begun()));
        let began = Instant::now();
        until(|| {
            if let Some(batch) = one.disks.next() {
                deliver(&other, &batch);
            }
            for _ in 0..other
                .disks
                .stored()
                .expect("store the received data")
                .batches
            {
                one.disks.confirm();
            }
            (began.elapsed() > Duration::from_secs(2)).then_some(())
        });
        is_over.store(true, Ordering::Relaxed);
        guest.join().expect("no panic");
    });
    deliver_rest(&one, &other);
    one.disks.hold();
    commit(&one, &other, 1);
    assert_equal(&one, &other);
}

/// The guest's memory is newer than the previous disk contents.
#[test]
fn failover_stores_queued_data_after_disk_returns() {
    let mut random = fastrand::Rng::with_seed(6);
    let (one, other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    one.write(&mut random, BYTES);
    resync(&one, &other, 1);
    one.disks.enable_write_through(&Solo::cold_start(2));
    for _ in 0..50 {
        one.write(&mut random, BYTES);
    }
    let marks = other.disks.marks();
    let (path, away) = (other.path(), other.path().with_extension("away"));
    fs::rename(&path, &away).expect("the file exists");
    one.disks.send(marks);
    other.disks.receive(until(|| one.disks.begun()));
    deliver_rest(&one, &other);
    one.disks.hold();
    one.disks.end_sending();
    one.write(&mut random, BYTES);
    let writes = one.disks.seal(2);
    other.disks.queue_epoch(2, &writes);
    for _ in 0..2 {
        let refused = other.disks.take_over(&writes, OtherHolders::Gone);
        refused.expect_err("the disk is unavailable");
    }
    fs::rename(&away, &path).expect("the file exists");
    let taken = other.disks.take_over(&writes, OtherHolders::Gone);
    taken.expect("take over the disks");
    one.disks.enable_write_through(&Solo::cold_start(2));
    until(|| one.disks.is_settled().then_some(()));
    assert_equal(&one, &other);
}

#[test]
fn inconsistent_replica_cannot_be_opened() {
    let (one, other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    one.disks.enable_write_through(&Solo::cold_start(1));
    one.disks.send(other.disks.marks());
    other.disks.receive(until(|| one.disks.begun()));
    other.disks.marks();
    let refused = other
        .disks
        .open(OtherHolders::Live)
        .expect_err("the replica is inconsistent");
    assert!(refused.to_string().contains("is inconsistent"), "{refused}");
    let marked = &other.disks.marks()[0];
    assert!(
        marked.marks.iter().all(|byte| *byte == 0),
        "the resync source has merged the dirty bits"
    );
}

/// The peer counts batches by their final flush. A flush per disk would confirm a batch too early.
#[test]
fn batch_spanning_disks_is_confirmed_once() {
    let (one, other) = (Host::with_disks(3), Host::with_disks(3));
    one.disks.open(OtherHolders::Live).expect("open");
    resync(&one, &other, 1);
    one.disks.enable_write_through(&Solo::cold_start(2));
    for disk in 0..3 {
        let device = one.disks.device(disk);
        for at in (0..3 << 20).step_by(1 << 20) {
            let mut data = Buffer::new(1 << 20);
            data.fill(7);
            let written = device.write(at, Bytes::from_owner(data));
            written.expect("write");
        }
    }
    resync(&one, &other, 2);
    assert_equal(&one, &other);
}

#[test]
fn replaced_disk_gets_full_resync() {
    let mut random = fastrand::Rng::with_seed(4);
    let (one, other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    for _ in 0..50 {
        one.write(&mut random, BYTES);
    }
    resync(&one, &other, 1);
    assert_equal(&one, &other);
    let path = other.path();
    let Host { folder, .. } = other;
    fs::remove_file(&path).expect("the file exists");
    let empty = fs::File::create(&path).expect("create");
    empty.set_len(BYTES).expect("set the file size");
    let other = Host::begin(folder);
    one.disks.enable_write_through(&Solo::cold_start(2));
    resync(&one, &other, 2);
    assert_equal(&one, &other);
}

#[test]
fn resync_leaves_a_foreign_disk_untouched_until_it_is_permitted() {
    let (one, other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    one.disks.enable_write_through(&Solo::cold_start(1));
    let foreign = vec![9; usize::try_from(BYTES).expect("fits")];
    // The disk was still blank when the engine started.
    fs::write(other.path(), &foreign).expect("write");
    one.disks.send(other.disks.marks());
    other.disks.receive(until(|| one.disks.begun()));
    deliver_rest(&one, &other);
    let refusal = until(|| other.disks.stored().err());
    assert!(
        matches!(refusal, WritebackError::Foreign { .. }),
        "{refusal}"
    );
    one.disks.end_sending();
    assert!(other.disks.are_consistent() && other.contents() == foreign);

    let permit = other.path().with_extension("overwrite");
    fs::copy(other.path().with_extension("foreign"), &permit).expect("permit");
    resync(&one, &other, 1);
    assert_equal(&one, &other);
    assert!(!permit.exists(), "a permit serves once");
}

#[test]
fn hot_region_does_not_starve_resync() {
    let (one, other) = (Host::with_disks(2), Host::with_disks(2));
    one.disks.open(OtherHolders::Live).expect("open");
    one.disks.send(other.disks.marks());
    other.disks.receive(until(|| one.disks.begun()));
    let mut last = [0; 2];
    until(|| {
        // Dirty the first half of disk 0 before each batch.
        let disk = one.disks.device(0);
        for at in (0..BYTES / 2).step_by(1 << 20) {
            let data = Buffer::new(1 << 20);
            disk.write(at, Bytes::from_owner(data)).expect("write");
        }
        let parts = one.disks.next()?;
        one.disks.confirm();
        for (last, part) in last.iter_mut().zip(&parts.segments()[0].disks) {
            let end = part.written.iter().last().map_or(0, |(range, _)| range.end);
            *last = end.max(*last);
        }
        (last == [BYTES; 2]).then_some(())
    });
}

/// The bitmap can be on a different device, which can hang independently.
#[test]
fn hung_bitmap_counts_as_hung_replica() {
    let (one, other) = (Host::new(), Host::new());
    one.disks.open(OtherHolders::Live).expect("open");
    resync(&one, &other, 1);
    for host in [&one, &other] {
        host.marks[0].save_cleared().expect("write");
    }
    let hanging = [&one, &other].map(|host| host.marks[0].hang());
    one.write(&mut fastrand::Rng::with_seed(7), BLOCK as u64);
    let writes = one.disks.seal(2);
    other.disks.queue_epoch(2, &writes);
    let awaited = Awaited {
        generation: 1,
        epoch: 2,
    };
    let ack = Acked::from_frame(&Header::forged_ack(1, 2), awaited);
    one.disks
        .start_writeback(&ack.expect("the ack matches the epoch"));
    let stuck = until(|| other.disks.stored().err());
    assert!(matches!(stuck, WritebackError::Stuck { .. }), "{stuck}");
    assert!(one.disks.are_busy() && !one.disks.is_settled());
    drop(hanging);
    until(|| one.disks.is_settled().then_some(()));
}

#[test]
fn a_read_for_the_window_fails_on_a_closed_disk_and_beyond_its_end() {
    let host = Host::new();
    let read = |disk, offset: u64| {
        let (done, result) = std::sync::mpsc::channel();
        let range = offset..offset + BLOCK as u64;
        let done = Box::new(move |data| done.send(data).expect("the test waits"));
        host.disks.queue_read(DiskRead { disk, range }, done);
        result.recv().expect("each read ends")
    };
    assert_eq!(read(0, 0), None);
    host.disks.open(OtherHolders::Live).expect("open");
    host.write(&mut fastrand::Rng::with_seed(1), BLOCK as u64);
    assert_eq!(
        read(0, 512).as_deref(),
        Some(&host.contents()[512..][..BLOCK])
    );
    assert_eq!([read(1, 0), read(0, BYTES - 512)], [None, None]);
    assert_eq!(host.disks.stored().expect("no failure"), Stored::default());
}
