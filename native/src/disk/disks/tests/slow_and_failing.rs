//! Backends that are slow or return errors.

use std::sync::mpsc;

use super::*;
use crate::disk::nbd::Failure;
use crate::disk::replication::reading::Readers;
use crate::disk::{DiskRead, ReadFailures};
use crate::spec::ErrorPolicy;

/// A backend that fails every request while its flag is set.
#[derive(Debug)]
struct Failing(Arc<AtomicBool>);

impl Failing {
    fn outcome(&self) -> io::Result<()> {
        if self.0.load(Ordering::Relaxed) {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        Ok(())
    }
}

impl Backing for Failing {
    fn read(&self, _: u64, _: &mut [u8]) -> io::Result<()> {
        self.outcome()
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        self.outcome()
    }

    fn zero(&self, _: Range<u64>, _: bool) -> io::Result<()> {
        self.outcome()
    }

    fn flush(&self) -> io::Result<()> {
        self.outcome()
    }
}

fn failing(folder: &Path, adapt: impl FnOnce(Store) -> Store) -> (Disks, Arc<AtomicBool>) {
    let fails = Arc::new(AtomicBool::new(true));
    let (store, _) = full_store(&folder.join("store"));
    let store = adapt(store).with_backing(Box::new(Failing(Arc::clone(&fails))));
    let disks = Disks::new(
        vec![store],
        1 << 20,
        Wake::new().expect("create an eventfd"),
    );
    (disks.expect("spawn the thread"), fails)
}

fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn writer_waits_for_a_checkpoint_once_the_epoch_has_its_flushes() {
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder, 1 << 20);
    disks.hold();
    let disk = disks.device(0);
    let commit = || {
        let written = disk.write(0, Bytes::from_owner(Buffer::new(BLOCK)));
        written.and_then(|()| disk.flush()).expect("write");
    };
    commit();
    assert!(
        !disks.wants_checkpoint(),
        "the reply may still join the epoch"
    );
    thread::scope(|scope| {
        let writer = scope.spawn(commit);
        until("the request for a checkpoint", || disks.wants_checkpoint());
        disk.read(0, &mut Buffer::new(BLOCK))
            .expect("a reader does not wait");
        disks.drain(true);
        writer.join().expect("no panic");
    });
    assert_eq!(disks.seal(1).load().flushes, 2);
    disks.drain(false);
    assert!(disk.is_instant());
    // While that epoch is not stored, the flush itself waits.
    thread::scope(|scope| {
        let writer = scope.spawn(commit);
        until("the request for a checkpoint", || disks.wants_checkpoint());
        disks.drain(true);
        writer.join().expect("no panic");
    });
    assert_eq!(disks.shared.lock().buffer.load().flushes, 1);
}

#[test]
fn failed_read_of_a_replicated_disk_waits_for_a_failover_and_marks_the_range() {
    let folder = tempfile::tempdir().expect("create a directory");
    let (disks, _) = failing(folder.path(), |store| replicated(folder.path(), store));
    let read = || disks.device(0).read(0, &mut Buffer::new(BLOCK));
    let alive = crate::support::alive::Alive::default();
    disks.work().report_to(&alive);
    disks.mark_clean();
    assert_eq!(read(), Err(Failure::Io));
    let has_waited = disks.shared.lock().unreadable_since.is_some();
    assert!(!has_waited, "the guest is unprotected");
    disks.hold();
    std::thread::scope(|scope| {
        let request = scope.spawn(read);
        while !alive.is_unreadable() {
            assert!(!request.is_finished(), "the error must wait");
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        assert!(disks.work().is_in_flight(), "QEMU's stop must not time out");
        assert_eq!(request.join().expect("no panic"), Err(Failure::Io));
    });
    assert!(!alive.is_unreadable());
    assert_eq!(disks.marks()[0].marks, [1]);
}

#[test]
fn stop_policy_holds_each_kind_of_request_until_it_succeeds() {
    let folder = tempfile::tempdir().expect("create a directory");
    let policy = ErrorPolicy {
        stop_on_read: true,
        stop_on_write: true,
    };
    let (disks, fails) = failing(folder.path(), |store| store.with_error_policy(policy));
    let disk = disks.device(0);
    thread::scope(|scope| {
        let requests = [
            scope.spawn(|| disk.read(0, &mut Buffer::new(BLOCK))),
            scope.spawn(|| disk.write(0, Bytes::from_owner(Buffer::new(BLOCK)))),
            scope.spawn(|| disk.flush()),
        ];
        until("three held requests", || disks.shared.lock().stopped == 3);
        assert!(disks.are_failing() && disks.work().is_in_flight());
        fails.store(false, Ordering::Relaxed);
        assert_eq!(
            requests.map(|request| request.join().expect("no panic")),
            [Ok(()); 3]
        );
    });
    assert!(!disks.wants_pause());
}

/// Counts the backend operations of a promotion whose last epoch writes, discards `bytes`, and writes again.
fn operations_of_promotion(bytes: u64) -> u64 {
    let folder = tempfile::tempdir().expect("create a directory");
    let path = folder.path().join("store");
    let file = fs::File::create(&path).expect("create");
    file.set_len(16 << 30).expect("set the size");
    let store = Store::find(Location::Raw(path), false).expect("find the backend");
    let disks = Disks::new(vec![store], BLOCK, Wake::new().expect("create an eventfd"));
    let disks = disks.expect("spawn the thread");
    let mut last = Writes::new(1);
    let write = |writes: &mut Writes| {
        writes.write(0, 0, Bytes::from_owner(Buffer::new(BLOCK)));
        writes.flush(0);
    };
    write(&mut last);
    last.put(0, 0..bytes, crate::disk::Content::Discarded);
    write(&mut last);
    disks
        .take_over(&last, OtherHolders::Gone)
        .expect("take over");
    disks.completed_operations()
}

#[test]
fn promotion_neither_reads_nor_repeats_a_discard() {
    // A long discard would take many operations.
    assert_eq!(
        operations_of_promotion(16 << 30),
        operations_of_promotion(1 << 20)
    );
}

fn replicated(folder: &Path, store: Store) -> Store {
    let known = store.known("a guest").expect("read the identity");
    let marks = Bitmap::create(&folder.join("marks"), BLOCK as u64, &known, Contents::Data);
    store.with_bitmap(Arc::new(marks.expect("create")))
}

/// Queues a read for references. The result tells whether it has succeeded.
fn queue_read(disks: &Disks) -> mpsc::Receiver<bool> {
    let (sender, result) = mpsc::channel();
    let done = move |data: Option<Bytes>| sender.send(data.is_some()).expect("the test waits");
    let range = 0..BLOCK as u64;
    disks.queue_read(DiskRead { disk: 0, range }, Box::new(done));
    result
}

#[test]
fn failed_read_on_the_secondary_is_reported_once_and_joins_the_next_resync() {
    let folder = tempfile::tempdir().expect("create a directory");
    let (disks, _) = failing(folder.path(), |store| replicated(folder.path(), store));
    assert_eq!(queue_read(&disks).recv(), Ok(false));
    let failures = disks.take_read_failures();
    assert_eq!((failures.count, failures.needs_resync), (1, true));
    let message = failures.message.expect("a message");
    assert!(message.contains("Input/output error"), "{message}");
    let failures = disks.take_read_failures();
    assert_eq!((failures.count, failures.needs_resync), (0, true));
    // Each epoch does this.
    disks.mark_clean();
    assert_eq!(disks.marks()[0].marks, [1]);
    assert_eq!(disks.take_read_failures(), ReadFailures::default());
}

/// A backend whose read meets the test at a barrier when it begins, and again before it ends.
#[derive(Debug)]
struct HungRead(Arc<Barrier>);

impl Backing for HungRead {
    fn read(&self, _: u64, _: &mut [u8]) -> io::Result<()> {
        self.0.wait();
        self.0.wait();
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn zero(&self, _: Range<u64>, _: bool) -> io::Result<()> {
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn hung_read_for_references_is_reported_and_delays_neither_a_promotion_nor_a_close() {
    let folder = tempfile::tempdir().expect("create a directory");
    let barrier = Arc::new(Barrier::new(2));
    let (disks, _) = failing(folder.path(), |store| replicated(folder.path(), store));
    disks.shared.stores[0].open_on(Box::new(HungRead(Arc::clone(&barrier))));
    let mut readers = Readers::start(&disks.shared);
    let range = 0..BLOCK as u64;
    readers.queue(DiskRead { disk: 0, range }, Box::new(drop));
    barrier.wait();
    let mut take_stall = || readers.take_stall(Duration::from_nanos(1));
    assert_eq!([take_stall(), take_stall()], [true, false]);
    barrier.wait();

    let read = queue_read(&disks);
    barrier.wait();
    let promote = || disks.take_over(&Writes::new(1), OtherHolders::Gone);
    promote().expect("take over");
    disks.abandon_take_over();
    promote().expect("take over again");
    barrier.wait();
    assert_eq!(read.recv(), Ok(true));
}
