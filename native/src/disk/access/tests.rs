use std::fs;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use super::digest::digests;
use super::protocol::Batch;
use super::session::{LOG_BYTES, MirrorError, Session};
use crate::disk::frontend::server::Medium;
use crate::disk::{Buffer, Disks, Location, OtherHolders, Storage, Store};
use crate::release::{Acked, Awaited};
use crate::wake::Wake;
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
    let (batch, data) = session.next(read_bytes).expect("read");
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
        let session = Session::start(&shared, limit_bytes).expect("start");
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

#[test]
fn stalled_client_neither_blocks_the_guest_nor_retains_its_writes() {
    let folder = tempfile::tempdir().expect("create a directory");
    let disks = disks(&folder);
    let shared = disks.shared();
    let _session = Session::start(&shared, 200 << 10).expect("start");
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
    let first = Session::start(&shared, LOG_BYTES).expect("start");
    let second = Session::start(&shared, LOG_BYTES);
    assert!(matches!(second, Err(MirrorError::Busy)));
    drop(first);
    let session = Session::start(&shared, LOG_BYTES).expect("start");
    session.next(1).expect("read");
    assert_eq!(
        disks.completed_operations(),
        0,
        "a backup read must not hide a hung write"
    );
    disks.close();
    assert!(matches!(session.next(1), Err(MirrorError::Ended)));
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
