use std::fs;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::digest::digests;
use super::protocol::Batch;
use super::session::{LOG_BYTES, MirrorError, Session};
use crate::disk::frontend::server::Medium;
use crate::disk::{Buffer, Disks, Location, OtherHolders, Storage, Store, chunk_bytes};
use crate::limits::BACKUPS_RECORDED;
use crate::release::{Acked, Awaited};
use crate::support::wake::Wake;
use crate::wire::Header;

const BLOCK: usize = 4096;
/// Not a multiple of the chunk size.
const BYTES: usize = 150 * BLOCK;

fn disks(folder: &tempfile::TempDir) -> Disks {
    let store = |name: &str| {
        let path = folder.path().join(name);
        fs::write(&path, vec![1; BYTES]).expect("write");
        Store::find(Location::Raw(path), false).expect("find the backend")
    };
    let wake = Wake::new().expect("create an eventfd");
    let disks = Disks::new(vec![store("a"), store("b")], 64 << 20, wake).expect("start");
    disks.open(OtherHolders::Live).expect("open");
    disks
}

fn acked(epoch: u64) -> Acked {
    let awaited = Awaited {
        generation: 1,
        epoch,
    };
    Acked::from_frame(&Header::forged_ack(1, epoch), awaited).expect("the ack matches")
}

type Contents = [Vec<u8>; 2];

fn write_randomly(disks: &Disks, contents: &mut Contents, random: &mut fastrand::Rng) {
    let disk = random.usize(..2);
    let first = random.usize(..BYTES / BLOCK);
    let range = first * BLOCK..((first + random.usize(1..20)) * BLOCK).min(BYTES);
    let byte = random.u8(..8);
    contents[disk][range.clone()].fill(byte);
    let (device, offset) = (disks.device(disk), range.start as u64);
    let written = if byte == 0 {
        device.zero(offset..range.end as u64, true)
    } else {
        let mut data = Buffer::new(range.len());
        data.fill(byte);
        device.write(offset, Bytes::from_owner(data))
    };
    written.expect("write");
}

fn copy_next(session: &Session, copy: &mut Contents, read_bytes: u64) -> Batch {
    apply(session.next(read_bytes, false).expect("read"), copy)
}

fn apply((batch, data): (Batch, Vec<Bytes>), copy: &mut Contents) -> Batch {
    let mut data = data.iter();
    for extent in &batch.extents {
        let [offset, bytes] =
            [extent.offset, extent.bytes].map(|n| usize::try_from(n).expect("fits"));
        let place = &mut copy[extent.disk][offset..][..bytes];
        if extent.is_zero {
            place.fill(0);
        } else {
            place.copy_from_slice(data.next().expect("data for each extent"));
        }
    }
    batch
}

/// Writeback runs concurrently. A small log makes the mirror read chunks again.
#[test]
fn consistent_batch_completes_exactly_the_acknowledged_checkpoint() {
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let folder = tempfile::tempdir().expect("create a directory");
        let disks = disks(&folder);
        let shared = disks.shared();
        let limit_bytes = if seed % 2 == 0 { LOG_BYTES } else { 100 << 10 };
        let session = Session::start(&shared, &[], limit_bytes).expect("start");
        let mut guest = [vec![1; BYTES], vec![1; BYTES]];
        let mut copy = [vec![9; BYTES], vec![9; BYTES]];
        let (mut wanted, mut checkpoint, mut compared) = (guest.clone(), None, 0);
        let is_protected = seed % 3 != 0;
        if is_protected {
            disks.hold();
        }
        for epoch in 1..80 {
            write_randomly(&disks, &mut guest, &mut random);
            if is_protected {
                disks.seal(epoch);
                let sealed = guest.clone();
                write_randomly(&disks, &mut guest, &mut random);
                if random.u8(..4) == 0 {
                    disks.unseal();
                } else {
                    disks.start_writeback(&acked(epoch));
                    (wanted, checkpoint) = (sealed, Some(epoch));
                }
            } else {
                wanted.clone_from(&guest);
            }
            for _ in 0..random.usize(..4) {
                let batch = copy_next(&session, &mut copy, random.u64(..4) << 16);
                if batch.is_consistent {
                    assert_eq!(batch.checkpoint, checkpoint, "seed {seed}");
                    assert!(copy == wanted, "seed {seed}, epoch {epoch}");
                    compared += 1;
                }
            }
        }
        assert!(compared > 0, "seed {seed} never converged");
    }
}

/// Each backup starts from a random earlier one. Some are abandoned, and the guest writes before and during each.
#[test]
fn incremental_backup_on_any_recorded_base_equals_the_released_state() {
    for seed in 0..8 {
        let mut random = fastrand::Rng::with_seed(seed);
        let folder = tempfile::tempdir().expect("create a directory");
        let disks = disks(&folder);
        let shared = disks.shared();
        let limit_bytes = if seed % 2 == 0 { LOG_BYTES } else { 100 << 10 };
        let is_protected = seed % 3 != 0;
        if is_protected {
            disks.hold();
        }
        let (mut guest, mut epoch) = ([vec![1; BYTES], vec![1; BYTES]], 0);
        let mut run_epoch = |random: &mut fastrand::Rng| {
            write_randomly(&disks, &mut guest, random);
            if !is_protected {
                return guest.clone();
            }
            epoch += 1;
            disks.seal(epoch);
            let sealed = guest.clone();
            write_randomly(&disks, &mut guest, random);
            disks.start_writeback(&acked(epoch));
            sealed
        };
        let mut backups = vec![(Vec::new(), [vec![9; BYTES], vec![9; BYTES]])];
        for _ in 0..BACKUPS_RECORDED {
            let mut wanted = run_epoch(&mut random);
            let (bases, mut copy) = backups[random.usize(..backups.len())].clone();
            let session = Session::start(&shared, &bases, limit_bytes).expect("start");
            while random.u8(..30) != 0 {
                if random.u8(..3) == 0 {
                    wanted = run_epoch(&mut random);
                }
                let batch = apply(session.next(2 << 16, true).expect("read"), &mut copy);
                if batch.is_consistent {
                    assert!(copy == wanted, "seed {seed}");
                    backups.push((batch.ids.into_iter().map(Some).collect(), copy));
                    break;
                }
            }
        }
        assert!(backups.len() > 2, "seed {seed}");
    }
}

/// Runs a backup, and returns its IDs and the amount that it read. `meanwhile` runs when the copy has caught up.
fn back_up(
    disks: &Disks,
    bases: &[Option<Uuid>],
    meanwhile: impl FnOnce(),
) -> (Vec<Option<Uuid>>, u64) {
    let shared = disks.shared();
    let session = Session::start(&shared, bases, LOG_BYTES).expect("start");
    let next = |is_final| session.next(u64::MAX, is_final).expect("read").0;
    let batches = std::iter::repeat_with(|| next(false)).take_while(|batch| !batch.is_consistent);
    let read_bytes = batches.map(|batch| batch.read_bytes).sum();
    meanwhile();
    (next(true).ids.into_iter().map(Some).collect(), read_bytes)
}

#[test]
fn incremental_backup_reads_only_the_changed_chunks() {
    const CHUNK: u64 = 64 << 10;
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder);
    let zero = |at: u64| disks.device(1).zero(at..at + 4096, false).expect("write");
    let discard = |at: u64| disks.device(0).discard(at..at + 4096).expect("discard");
    let (full, _) = back_up(&disks, &[], || zero(0));
    assert_eq!(back_up(&disks, &full, || ()).1, 0);
    zero(3 * CHUNK);
    discard(5 * CHUNK);
    let (second, read_bytes) = back_up(&disks, &full, || discard(CHUNK));
    assert_eq!(read_bytes, 2 * CHUNK);
    // The backup has zeroes for a discard in its log, whatever the backend has made of it.
    assert_eq!(back_up(&disks, &second, || ()).1, CHUNK);
    let shared = disks.shared();
    shared.lock().record_failed(0);
    let refused = Session::start(&shared, &second, LOG_BYTES);
    assert!(matches!(refused, Err(MirrorError::RecordLost { .. })));
}

#[test]
fn full_backup_of_a_large_sparse_disk_reads_only_the_allocated_data() {
    const BYTES: u64 = 2 << 40;
    const PIECE: usize = 256 << 10;
    let places = [0, 3 << 30, 1 << 40, BYTES - PIECE as u64];
    let folder = tempfile::tempdir().expect("create a directory");
    let path = folder.path().join("sparse");
    let file = fs::File::create(&path).expect("create");
    for offset in places {
        file.write_all_at(&vec![7; PIECE], offset).expect("write");
    }
    file.sync_all().expect("flush");
    let store = Store::find(Location::Raw(path), false).expect("find the backend");
    let wake = Wake::new().expect("create an eventfd");
    let disks = Disks::new(vec![store], 64 << 20, wake).expect("start");
    disks.open(OtherHolders::Live).expect("open");
    let shared = disks.shared();
    let session = Session::start(&shared, &[], LOG_BYTES).expect("start");
    // The kernel counts all that this thread reads.
    let read_bytes = || {
        let counters = fs::read_to_string("/proc/thread-self/io").expect("read the counters");
        let count = counters
            .lines()
            .find_map(|line| line.strip_prefix("rchar: "));
        count.expect("rchar").parse::<u64>().expect("a number")
    };
    let (before, mut with_data) = (read_bytes(), Vec::new());
    loop {
        let (batch, _) = session.next(u64::MAX, true).expect("read");
        let extents = batch.extents.iter().filter(|extent| !extent.is_zero);
        with_data.extend(extents.map(|extent| (extent.offset, extent.bytes)));
        // Each piece lies in one chunk.
        assert!(read_bytes() - before < 5 * chunk_bytes(BYTES));
        if batch.is_consistent {
            break;
        }
    }
    assert_eq!(with_data, places.map(|offset| (offset, PIECE as u64)));
}

#[test]
fn stalled_client_neither_blocks_the_guest_nor_retains_its_writes() {
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder);
    let shared = disks.shared();
    let _session = Session::start(&shared, &[], 200 << 10).expect("start");
    let mut guest = [vec![1; BYTES], vec![1; BYTES]];
    let mut random = fastrand::Rng::with_seed(1);
    disks.hold();
    let epochs: Vec<_> = (1..100)
        .map(|epoch| {
            write_randomly(&disks, &mut guest, &mut random);
            let writes = disks.seal(epoch);
            disks.start_writeback(&acked(epoch));
            Arc::downgrade(&writes)
        })
        .collect();
    while !disks.is_settled() {
        thread::sleep(Duration::from_millis(1));
    }
    // The writeback thread may still hold the last epoch.
    let kept = epochs[..98].iter().filter_map(std::sync::Weak::upgrade);
    assert!(kept.map(|writes| writes.charged()).sum::<usize>() <= 200 << 10);
}

#[test]
fn one_mirror_at_a_time_and_none_after_the_disks_close() {
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder);
    let shared = disks.shared();
    let first = Session::start(&shared, &[], LOG_BYTES).expect("start");
    let second = Session::start(&shared, &[], LOG_BYTES);
    assert!(matches!(second, Err(MirrorError::Busy)));
    drop(first);
    let session = Session::start(&shared, &[], LOG_BYTES).expect("start");
    session.next(1, false).expect("read");
    assert_eq!(
        disks.completed_operations(),
        0,
        "a backup read must not hide a hung write"
    );
    disks.close();
    assert!(matches!(session.next(1, false), Err(MirrorError::Ended)));
}

#[test]
fn digests_identify_the_changed_block() {
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder);
    let shared = disks.shared();
    let zeroed = disks.device(1).zero(70 << 10..72 << 10, false);
    zeroed.expect("write");
    let of = |disk: usize| digests(&shared.stores[disk], 0..BYTES as u64, 64 << 10).expect("read");
    let (one, other) = (of(0), of(1));
    let differing: Vec<_> = (0..10).filter(|at| one[*at] != other[*at]).collect();
    assert_eq!((one.len(), differing), (10, vec![1]));
    for (end, block_bytes) in [(BYTES as u64 + 1, 4096), (4096, 0), (4096, 1)] {
        assert!(digests(&shared.stores[0], 0..end, block_bytes).is_err());
    }
}

#[test]
fn usage_counts_the_requests_of_each_disk() {
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder);
    let device = disks.device(1);
    let data = Bytes::from_owner(Buffer::new(2 * BLOCK));
    device.write(0, data).expect("write");
    device.zero(0..BLOCK as u64, true).expect("zero");
    device.read(0, &mut Buffer::new(BLOCK)).expect("read");
    device.flush().expect("flush");
    let usage = |disk: usize| serde_json::json!(disks.shared().counters[disk].usage(7));
    let expected = |reads: usize, writes: usize, written_blocks: usize| {
        serde_json::json!({
            "capacity_bytes": 7, "reads": reads, "read_bytes": reads * BLOCK,
            "writes": writes, "written_bytes": written_blocks * BLOCK,
        })
    };
    assert_eq!([usage(0), usage(1)], [expected(0, 0, 0), expected(1, 2, 3)]);
}

#[test]
fn backup_waits_for_the_checkpoint_of_revealed_writes() {
    let folder = tempfile::tempdir().expect("a folder");
    let disks = disks(&folder);
    let mut contents = [vec![1; BYTES], vec![1; BYTES]];
    disks.hold();
    let mut random = fastrand::Rng::with_seed(1);
    (0..9).for_each(|_| write_randomly(&disks, &mut contents, &mut random));
    disks.reveal(1);
    let shared = disks.shared();
    thread::scope(|scope| {
        let backup = scope.spawn(|| {
            let session = Session::start(&shared, &[], LOG_BYTES).expect("start");
            let mut copy = [vec![9; BYTES], vec![9; BYTES]];
            while !copy_next(&session, &mut copy, u64::MAX).is_consistent {}
            copy
        });
        thread::sleep(Duration::from_millis(50));
        disks.seal(1);
        disks.start_writeback(&acked(1));
        assert!(backup.join().expect("the backup") == contents);
    });
}
