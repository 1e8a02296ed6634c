mod slow_and_failing;

use std::cell::Cell;
use std::fs;
use std::ops::Range;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Barrier, RwLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use uuid::Uuid;

use super::*;
use crate::disk::backend::backing::Backing;
use crate::disk::backend::buffer::Buffer;
use crate::disk::frontend::server::Medium;
use crate::disk::replication::copies::{DiskReplicas, Identity, ReplicaBitmap};
use crate::disk::{Bitmap, Contents, Location};
use crate::limits::DISK_IDLE_FLUSH_INTERVAL;
use crate::release::Awaited;
use crate::wire::Header;

const BLOCK: usize = 4096;
const BLOCKS: usize = 64;
const WRITERS: usize = 3;

fn acked(epoch: u64) -> Acked {
    let awaited = Awaited {
        generation: 1,
        epoch,
    };
    Acked::from_frame(&Header::forged_ack(1, epoch), awaited).expect("the ack matches the epoch")
}

fn disks(folder: &tempfile::TempDir, bound_bytes: usize) -> Disks {
    let path = folder.path().join("store");
    fs::write(&path, vec![0; BLOCK * BLOCKS]).expect("write");
    let store = Store::find(Location::Raw(path), false).expect("find the backend");
    let disks = Disks::new(
        vec![store],
        bound_bytes,
        Wake::new().expect("create an eventfd"),
    );
    let disks = disks.expect("spawn the thread");
    disks.open(OtherHolders::Live).expect("open");
    disks
}

fn wait_for(disks: &Disks) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !disks.is_settled() {
        assert!(Instant::now() < deadline, "timed out waiting for writeback");
        thread::sleep(Duration::from_millis(1));
    }
}

/// Simulates a guest thread that owns every third block and verifies its reads.
fn write_and_read(disks: &Disks, runs: &RwLock<()>, number: usize) -> Vec<u8> {
    let disk = Device::new(&disks.shared, 0);
    let mut random = fastrand::Rng::with_seed(number as u64);
    let mut wrote = vec![0; BLOCKS];
    for _ in 0..3000 {
        let _runs = runs.read().expect("no panic");
        let block = number + WRITERS * random.usize(..BLOCKS / WRITERS);
        let offset = (block * BLOCK) as u64;
        match random.u8(..16) {
            0 => disk.flush().expect("flush"),
            1 => {
                disk.zero(offset..offset + BLOCK as u64, random.bool())
                    .expect("write");
                wrote[block] = 0;
            }
            2..8 => {
                let mut read = Buffer::new(BLOCK);
                disk.read(offset, &mut read).expect("read");
                assert!(
                    read.iter().all(|byte| *byte == wrote[block]),
                    "block {block}"
                );
            }
            _ => {
                wrote[block] = random.u8(..);
                let mut data = Buffer::new(BLOCK);
                data.fill(wrote[block]);
                disk.write(offset, Bytes::from_owner(data)).expect("write");
            }
        }
    }
    wrote
}

#[test]
fn reads_return_latest_writes_for_any_epoch_outcome() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    // The buffer is small enough to throttle the guest occasionally.
    let disks = disks(&folder, 40 * BLOCK);
    // Taking the write lock simulates a guest pause.
    let runs = RwLock::new(());
    let wrote = thread::scope(|scope| {
        let (disks, runs) = (&disks, &runs);
        let writers: Vec<_> = (0..WRITERS)
            .map(|number| scope.spawn(move || write_and_read(disks, runs, number)))
            .collect();
        let mut random = fastrand::Rng::with_seed(7);
        let (mut epoch, mut is_held) = (0, false);
        while writers.iter().any(|writer| !writer.is_finished()) {
            disks.drain(true);
            let stopped = runs.write().expect("no panic");
            if !is_held {
                disks.hold();
            }
            epoch += 1;
            disks.seal(epoch);
            disks.drain(false);
            drop(stopped);
            thread::sleep(Duration::from_micros(random.u64(..500)));
            is_held = random.u8(..8) > 0;
            if !is_held {
                disks.enable_write_through(&Solo::cold_start(1));
            } else if random.u8(..4) == 0 {
                disks.unseal();
            } else {
                disks.start_writeback(&acked(epoch));
            }
        }
        writers
            .into_iter()
            .map(|writer| writer.join().expect("no panic"))
            .collect::<Vec<_>>()
    });
    disks.enable_write_through(&Solo::cold_start(1));
    wait_for(&disks);
    let store = fs::read(folder.path().join("store")).expect("read");
    for (block, bytes) in store.chunks(BLOCK).enumerate() {
        let wanted = wrote[block % WRITERS][block];
        assert!(bytes.iter().all(|byte| *byte == wanted), "block {block}");
    }
}

#[test]
fn nothing_reaches_the_store_before_its_ack() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let disks = disks(&folder, 1 << 20);
    let disk = Device::new(&disks.shared, 0);
    let written = |byte| {
        let mut data = Buffer::new(BLOCK);
        data.fill(byte);
        disk.write(0, Bytes::from_owner(data))
            .and_then(|()| disk.flush())
            .expect("write");
    };
    let stored = || fs::read(folder.path().join("store")).expect("read")[0];
    written(1);
    assert_eq!(stored(), 1);
    disks.hold();
    written(2);
    disks.seal(1);
    written(3);
    thread::sleep(Duration::from_millis(20));
    assert_eq!(stored(), 1);
    disks.start_writeback(&acked(1));
    wait_for(&disks);
    assert_eq!(stored(), 2);
}

#[test]
fn a_flush_joins_an_epoch_only_after_a_write_or_an_interval() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let disks = disks(&folder, 1 << 20);
    let disk = disks.device(0);
    let write = || (disk.write(0, Bytes::from_owner(Buffer::new(BLOCK)))).expect("write");
    let (mut epoch, is_due) = (0, Cell::new(false));
    let mut end_epoch = |flushes| {
        let age = DISK_IDLE_FLUSH_INTERVAL * u32::from(is_due.take());
        disks.shared.lock().flushed_at[0] = Instant::now().checked_sub(age).expect("subtract");
        (0..flushes).for_each(|_| disk.flush().expect("flush"));
        assert!(flushes == 0 || disks.shared.lock().drops_flush(0));
        epoch += 1;
        let writes = disks.seal(epoch);
        disks.start_writeback(&acked(epoch));
        wait_for(&disks);
        disks.note_durable(Duration::ZERO);
        writes.load().flushes
    };
    write();
    disks.hold();
    assert_eq!(end_epoch(1), 1, "the write has bypassed the buffer");
    assert_eq!([end_epoch(1), end_epoch(0), end_epoch(2)], [0; 3]);
    write();
    assert_eq!([end_epoch(2), end_epoch(1)], [1, 0]);
    write();
    assert_eq!([end_epoch(0), end_epoch(1), end_epoch(1)], [0, 1, 0]);
    is_due.set(true);
    assert_eq!(end_epoch(1), 1, "an idle disk is tested");
    disks.enable_write_through(&Solo::cold_start(1));
    write();
    disks.hold();
    assert_eq!(end_epoch(1), 1, "the guest has written while unprotected");
}

#[test]
fn full_buffer_blocks_writes() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let disks = disks(&folder, 10 * BLOCK);
    disks.hold();
    let written = AtomicUsize::new(0);
    thread::scope(|scope| {
        scope.spawn(|| {
            for block in 0..BLOCKS {
                let data = Bytes::from_owner(Buffer::new(BLOCK));
                let disk = Device::new(&disks.shared, 0);
                disk.write((block * BLOCK) as u64, data).expect("write");
                written.fetch_add(1, Ordering::Relaxed);
            }
        });
        let deadline = Instant::now() + Duration::from_mins(1);
        while Device::new(&disks.shared, 0).is_instant() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(1));
        }
        let before = written.load(Ordering::Relaxed);
        // Simulate QEMU draining I/O.
        disks.drain(true);
        assert!(before <= 10, "{before}");
    });
    assert_eq!(written.load(Ordering::Relaxed), BLOCKS);
}

/// An nbdsh script that exercises each request type.
const SCRIPT: &str = r#"
h.pwrite(b"\x07" * 8192, 4096)
assert h.pread(8192, 4096) == b"\x07" * 8192
h.zero(4096, 8192, nbd.CMD_FLAG_FUA)
h.trim(4096, 16384)
h.flush()
assert h.pread(16384, 4096) == b"\x07" * 4096 + bytes(4096) + h.pread(4096, 12288) + bytes(4096)
"#;

#[test]
fn standard_nbd_clients_read_buffered_writes() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let disks = disks(&folder, 40 * BLOCK);
    disks.hold();
    let [socket, source] = ["socket", "source"].map(|name| folder.path().join(name));
    let mut content = vec![0; BLOCK * BLOCKS];
    fastrand::Rng::with_seed(11).fill(&mut content);
    fs::write(&source, &content).expect("write");
    let uri = format!("nbd+unix:///?socket={}", socket.display());
    let source = source.display().to_string();
    let listener = UnixListener::bind(&socket).expect("bind the socket");
    thread::scope(|scope| {
        let tools = scope.spawn(|| {
            for tool in [
                &[
                    "nbdcopy",
                    "--requests=16",
                    "--request-size=4096",
                    &source,
                    &uri,
                ][..],
                &[
                    "qemu-img", "compare", "-f", "raw", "-F", "raw", &source, &uri,
                ],
                &["nbdsh", "--uri", &uri, "--command", SCRIPT],
            ] {
                // nbdsh runs the first python3 that it finds, and only the system's has its module.
                let mut command = Command::new(tool[0]);
                command.args(&tool[1..]).env("PATH", "/usr/bin:/bin");
                let ended = command.status();
                let ended = ended.expect("installed by `npm test`");
                assert!(ended.success(), "{tool:?}: {ended}");
            }
        });
        listener
            .set_nonblocking(true)
            .expect("set the blocking mode");
        let mut epoch = 0;
        while !tools.is_finished() {
            if let Ok((client, _)) = listener.accept() {
                client
                    .set_nonblocking(false)
                    .expect("set the blocking mode");
                disks.serve(0, client).expect("spawn the thread");
            }
            epoch += 1;
            disks.seal(epoch);
            thread::sleep(Duration::from_micros(500));
            disks.start_writeback(&acked(epoch));
            wait_for(&disks);
        }
        tools.join().expect("all clients succeed");
    });
    disks.enable_write_through(&Solo::cold_start(1));
    wait_for(&disks);
    content[4096..8192].fill(7);
    content[8192..12288].fill(0);
    content[16384..20480].fill(0);
    assert!(fs::read(folder.path().join("store")).expect("read") == content);
}

/// A backend that returns `ENOSPC` while `is_full` is set.
#[derive(Debug)]
struct Full {
    file: fs::File,
    is_full: Arc<AtomicBool>,
}

impl Backing for Full {
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        Backing::read(&self.file, offset, into)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if self.is_full.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Backing::write(&self.file, offset, data)
    }

    fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        Backing::zero(&self.file, range, unmap)
    }

    fn flush(&self) -> io::Result<()> {
        Backing::flush(&self.file)
    }
}

#[test]
fn unprotected_guest_waits_for_free_space() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (store, is_full) = full_store(&folder.path().join("store"));
    let disks = Disks::new(
        vec![store],
        1 << 20,
        Wake::new().expect("create an eventfd"),
    );
    let disks = disks.expect("spawn the thread");
    thread::scope(|scope| {
        let mut data = Buffer::new(BLOCK);
        data.fill(1);
        let write = || disks.device(0).write(0, Bytes::from_owner(data));
        let guest = scope.spawn(write);
        let deadline = Instant::now() + Duration::from_mins(1);
        while !matches!(disks.take_guest_error(), Some(GuestIoError::NoSpace { .. })) {
            assert!(Instant::now() < deadline && !guest.is_finished());
            thread::sleep(Duration::from_millis(1));
        }
        assert!(disks.are_busy(), "the write must count as in flight");
        assert!(disks.are_failing(), "the backend must count as failing");
        is_full.store(false, Ordering::Relaxed);
        assert_eq!(guest.join().expect("no panic"), Ok(()));
    });
    let written = fs::read(folder.path().join("store"));
    assert_eq!(written.expect("read"), [1; BLOCK]);
}

/// A backend whose writes block until the barrier opens.
#[derive(Debug)]
struct Hanging(Arc<Barrier>);

impl Backing for Hanging {
    fn read(&self, _: u64, _: &mut [u8]) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        self.0.wait();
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
fn status_shows_pending_io_without_the_data_thread() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let barrier = Arc::new(Barrier::new(2));
    let (store, _) = full_store(&folder.path().join("disk"));
    let hanging = store.with_backing(Box::new(Hanging(Arc::clone(&barrier))));
    let wake = Wake::new().expect("create an eventfd");
    let disks = Disks::new(vec![hanging], 1 << 20, wake).expect("spawn the thread");
    let alive = Alive::default();
    let work = disks.work();
    work.report_to(&alive);
    let was_busy = thread::scope(|scope| {
        scope.spawn(|| (disks.device(0)).write(0, Bytes::from_owner(Buffer::new(BLOCK))));
        while !disks.shared.stores[0].is_busy() {
            thread::yield_now();
        }
        let is_busy = alive.are_disks_busy();
        barrier.wait();
        is_busy
    });
    assert!(was_busy);
    // The writeback thread takes the lock whenever it wakes.
    assert!((0..1000).any(|_| {
        thread::sleep(Duration::from_millis(1));
        !alive.are_disks_busy()
    }));
    let state = work.0.lock();
    assert!(alive.are_disks_busy(), "a held lock must not block");
    drop(state);
    drop(disks);
    let _state = work.0.lock();
    assert!(!alive.are_disks_busy(), "closed disks must not count");
}

#[test]
fn full_disk_does_not_hide_a_hung_one() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (full, is_full) = full_store(&folder.path().join("full"));
    let barrier = Arc::new(Barrier::new(2));
    let (other, _) = full_store(&folder.path().join("other"));
    let hanging = other.with_backing(Box::new(Hanging(Arc::clone(&barrier))));
    let wake = Wake::new().expect("create an eventfd");
    let disks = Disks::new(vec![full, hanging], 1 << 20, wake).expect("spawn the thread");
    let write = |disk| {
        disks
            .device(disk)
            .write(0, Bytes::from_owner(Buffer::new(BLOCK)))
    };
    let is_hung = thread::scope(|scope| {
        scope.spawn(|| write(0));
        scope.spawn(|| write(1));
        let began = Instant::now();
        let is_seen = || disks.are_failing() && disks.hung_for().is_some();
        while !is_seen() && began.elapsed() < Duration::from_mins(1) {
            thread::sleep(Duration::from_millis(10));
        }
        let seen = is_seen();
        barrier.wait();
        is_full.store(false, Ordering::Relaxed);
        seen
    });
    assert!(
        is_hung,
        "the hang must show while the other disk is failing"
    );
    assert_eq!(disks.hung_for(), None);
}

#[test]
fn probe_skips_released_disk() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let path = folder.path().join("store");
    fs::write(&path, [0; BLOCK]).expect("write");
    let store = Store::find(Location::Raw(path), false).expect("find the backend");
    let disks = Disks::new(vec![store], BLOCK, Wake::new().expect("create an eventfd"))
        .expect("spawn the thread");
    disks.open(OtherHolders::Gone).expect("open");
    disks.close();
    disks.probe();
    let deadline = Instant::now() + Duration::from_mins(1);
    while !disks.is_settled() {
        assert!(
            Instant::now() < deadline,
            "{:?}",
            disks.take_writeback_error()
        );
        thread::sleep(Duration::from_millis(1));
    }
}

/// Returns a full backend and the flag that controls it.
fn full_store(path: &Path) -> (Store, Arc<AtomicBool>) {
    fs::write(path, [0; BLOCK]).expect("write");
    let file = fs::File::options().read(true).write(true).open(path);
    let is_full = Arc::new(AtomicBool::new(true));
    let full = Full {
        file: file.expect("the file exists"),
        is_full: Arc::clone(&is_full),
    };
    let store = Store::find(Location::Raw(path.to_owned()), false).expect("find the backend");
    (store.with_backing(Box::new(full)), is_full)
}

#[test]
fn writeback_keeps_order_after_enospc() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let path = folder.path().join("store");
    let (store, is_full) = full_store(&path);
    let disks = Disks::new(
        vec![store],
        1 << 20,
        Wake::new().expect("create an eventfd"),
    );
    let disks = disks.expect("spawn the thread");
    let write = |byte| {
        let mut data = Buffer::new(BLOCK);
        data.fill(byte);
        let written = disks.device(0).write(0, Bytes::from_owner(data));
        written.expect("write");
    };
    let lost = || {
        let deadline = Instant::now() + Duration::from_mins(1);
        while disks.take_writeback_error().is_none() {
            assert!(Instant::now() < deadline, "timed out waiting for a retry");
            thread::sleep(Duration::from_millis(1));
        }
    };
    disks.hold();
    write(1);
    disks.seal(1);
    disks.start_writeback(&acked(1));
    lost();
    // Switch to unprotected mode with a write still buffered.
    write(2);
    disks.enable_write_through(&Solo::cold_start(1));
    thread::scope(|scope| {
        let guest = scope.spawn(|| write(3));
        lost();
        assert!(disks.work().is_in_flight(), "the guest waits for its disk");
        assert!(!disks.is_settled() && !guest.is_finished());
        is_full.store(false, Ordering::Relaxed);
    });
    assert!(disks.is_settled());
    assert_eq!(fs::read(&path).expect("read"), [3; BLOCK]);
}

/// A backend whose flush fails on demand.
#[derive(Debug)]
struct FailingFlush(Arc<AtomicUsize>);

impl Backing for FailingFlush {
    fn read(&self, _: u64, _: &mut [u8]) -> io::Result<()> {
        Ok(())
    }

    fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn zero(&self, _: Range<u64>, _: bool) -> io::Result<()> {
        Ok(())
    }

    /// Reports the error only once, as the kernel does.
    fn flush(&self) -> io::Result<()> {
        match self.0.swap(0, Ordering::Relaxed) {
            0 => Ok(()),
            _ => Err(io::ErrorKind::Other.into()),
        }
    }
}

#[test]
fn flush_error_during_resync_reaches_guest() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let path = folder.path().join("store");
    fs::write(&path, vec![0; BLOCK]).expect("write");
    let store = Store::find(Location::Raw(path), false).expect("find the backend");
    let known = store.known("a guest").expect("read the identity");
    let marks = folder.path().join("marks");
    let marks = Bitmap::create(&marks, BLOCK as u64, &known, Contents::Data);
    let store = store.with_bitmap(Arc::new(marks.expect("create")));
    let store = store.with_backing(Box::new(FailingFlush(Arc::new(AtomicUsize::new(1)))));
    let disks = Disks::new(vec![store], BLOCK, Wake::new().expect("create an eventfd"))
        .expect("spawn the thread");
    // An unrelated replica ID forces a full resync.
    let copy = Identity {
        points: crate::disk::SyncPoints::default(),
        has_boots: true,
        disk: 0,
        id: Uuid::nil(),
    };
    let marks = Vec::new();
    disks.send(vec![ReplicaBitmap { copy, marks }]);
    while disks.unreadable().is_none() {
        thread::sleep(Duration::from_millis(1));
    }
    let disk = disks.device(0);
    let flush = || disk.flush().is_ok();
    assert_eq!([flush(), flush()], [false, true]);
}

#[test]
fn flush_error_during_drain_reaches_guest() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let path = folder.path().join("store");
    fs::write(&path, vec![0; BLOCK]).expect("write");
    let failures = Arc::new(AtomicUsize::new(0));
    let store = Store::find(Location::Raw(path), false).expect("find the backend");
    let store = store.with_backing(Box::new(FailingFlush(Arc::clone(&failures))));
    let disks = Disks::new(vec![store], BLOCK, Wake::new().expect("create an eventfd"))
        .expect("spawn the thread");
    let disk = disks.device(0);
    let flush = || disk.flush().is_ok();
    failures.store(1, Ordering::Relaxed);
    assert_eq!(
        [flush(), flush()],
        [false, true],
        "a running guest gets the error once"
    );
    failures.store(1, Ordering::Relaxed);
    disks.drain(true);
    assert_eq!(
        [flush(), flush()],
        [false, true],
        "QEMU gets the error during the pause"
    );
    disks.drain(false);
    assert_eq!(
        [flush(), flush()],
        [false, true],
        "the guest gets the error after it resumes"
    );
}

#[test]
fn a_deferred_epoch_is_visible_at_once_and_stored_when_the_backend_allows_it() {
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder, 40 * BLOCK);
    disks.use_as_chip(0);
    // A closed backend refuses the replay, like a locked one.
    disks.close();
    let (mut last, mut data) = (Writes::new(1), Buffer::new(BLOCK));
    data.fill(7);
    last.write(0, 0, Bytes::from_owner(data));
    disks.defer_replay(Arc::new(last));
    assert!(disks.shared.lock().blocks_writes());
    let mut read = Buffer::new(BLOCK);
    disks.device(0).read(0, &mut read).expect("read");
    assert_eq!(read[..], [7; BLOCK]);
    assert_eq!(
        disks.chip(0).expect("a chip").contents()[..BLOCK],
        [7; BLOCK]
    );
    disks.open(OtherHolders::Live).expect("open");
    wait_for(&disks);
    let stored = fs::read(folder.path().join("store")).expect("read");
    assert_eq!(stored[..BLOCK], [7; BLOCK]);
}
