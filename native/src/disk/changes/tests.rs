use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use super::stamp::Stamp;
use crate::disk::frontend::server::Medium;
use crate::disk::{
    ChangeRecord, ChunkSet, Disks, Location, OtherHolders, Storage, Store, WriteBuffer, Writes,
};
use crate::limits::BACKUPS_RECORDED;
use crate::support::wake::Wake;

const CHUNK: u64 = 64 << 10;
/// Not a multiple of the chunk size.
const BYTES: u64 = 70 * CHUNK + 4096;
const BACKUP: Uuid = Uuid::from_u128(1);

fn changes(record: &mut ChangeRecord) -> Option<Vec<std::ops::Range<u64>>> {
    Some(record.since(0, BACKUP)?.ranges().collect())
}

#[test]
fn grown_disk_keeps_its_changes_and_adds_the_new_space() {
    let mut changed = ChunkSet::new(BYTES);
    changed.insert(&(CHUNK..CHUNK + 1));
    changed.insert(&(2 * BYTES..3 * BYTES));
    let ranges = |bytes| Some(changed.grown_to(bytes)?.ranges().collect::<Vec<_>>());
    assert_eq!(ranges(BYTES), Some(vec![CHUNK..2 * CHUNK]));
    assert_eq!(
        ranges(4 * BYTES),
        Some(vec![CHUNK..2 * CHUNK, 70 * CHUNK..4 * BYTES])
    );
    // This size has chunks of 256 KiB.
    assert_eq!(
        ranges(1 << 40),
        Some(vec![0..4 * CHUNK, 68 * CHUNK..1 << 40])
    );
    assert_eq!(ranges(BYTES - 4096), None);
}

#[test]
fn failed_backups_do_not_evict_their_base() {
    let mut record = ChangeRecord::new(1);
    record.add(0, BACKUP, ChunkSet::new(BYTES));
    for _ in 0..3 * BACKUPS_RECORDED {
        assert!(changes(&mut record).is_some());
        record.add(0, Uuid::new_v4(), ChunkSet::new(BYTES));
    }
    assert_eq!(record.backups(0).len(), BACKUPS_RECORDED);
}

#[test]
fn exported_entry_includes_buffered_writes_and_rejects_damage() {
    let (mut primary, mut secondary) = (ChangeRecord::new(1), ChangeRecord::new(1));
    let (mut buffer, mut sent) = (WriteBuffer::new(1), 0);
    primary.add(0, BACKUP, ChunkSet::new(BYTES));
    buffer.current().zero(0, BYTES - 512..BYTES, false);
    let payload = primary.export(&mut sent, &buffer).concat();
    assert!(primary.export(&mut sent, &buffer).is_empty());
    for length in 0..payload.len() {
        assert_eq!(secondary.import(1, &payload[..length]), None);
    }
    // The disk number, the disk size, the chunk size and a bit beyond the end.
    for (at, byte) in [(0, 1), (24, 0xff), (27, 0), (payload.len() - 1, 1)] {
        let mut damaged = payload.clone();
        damaged[at] = byte;
        assert_eq!(secondary.import(1, &damaged), None, "byte {at}");
    }
    assert_eq!(secondary.import(1, &payload), Some(()));
    assert_eq!(changes(&mut secondary), Some(vec![70 * CHUNK..BYTES]));
}

fn closed(image: &Path) -> Disks {
    let store = Store::find(Location::Raw(image.to_owned()), false).expect("find the backend");
    let wake = Wake::new().expect("create an eventfd");
    Disks::new(vec![store], 1 << 20, wake).expect("start")
}

fn boot(image: &Path, generation: u64) -> Disks {
    let disks = closed(image);
    disks.open(OtherHolders::Live).expect("open");
    disks.with_changes(|record, _| record.begin_generation(generation));
    disks
}

/// Returns the disks of a guest in generation 5 that has changed its first chunk since a backup.
fn running(folder: &tempfile::TempDir) -> (PathBuf, Disks) {
    let image = folder.path().join("image");
    let file = File::create(&image).expect("create");
    file.set_len(BYTES).expect("set the size");
    let disks = boot(&image, 5);
    disks.with_changes(|record, _| record.add(0, BACKUP, ChunkSet::new(BYTES)));
    disks.device(0).zero(0..4096, false).expect("write");
    (image, disks)
}

fn is_kept(disks: &Disks) -> bool {
    let found = disks.with_changes(|record, _| changes(record));
    found
        .inspect(|found| assert_eq!(*found, [0..CHUNK]))
        .is_some()
}

/// Writes like another tool, which also restores the modification time.
fn modify(path: &Path) {
    // No tool starts within one tick of the file system's clock.
    thread::sleep(Duration::from_millis(20));
    let file = File::options().write(true).open(path).expect("open");
    let modified = file.metadata().and_then(|found| found.modified());
    file.write_all_at(b"x", 100).expect("write");
    file.set_modified(modified.expect("stat"))
        .expect("set the time");
}

#[test]
fn record_survives_a_stop_and_a_boot_that_fails() {
    let folder = tempfile::tempdir().expect("create a directory");
    let (image, disks) = running(&folder);
    drop(disks);
    // The check before a cold start, and a QEMU that does not start.
    let checked = closed(&image).take_over(&Writes::default(), OtherHolders::Live);
    checked.expect("open");
    closed(&image).open(OtherHolders::Live).expect("open");
    assert!(is_kept(&boot(&image, 6)));
    assert!(is_kept(&boot(&image, 7)));
}

#[test]
fn released_record_still_loads() {
    check_released_record(
        "0.3.0",
        3,
        Uuid::from_u128(0x4150_7c70_51f0_40d3_833b_12b6_8724_ceb1),
        Uuid::from_u128(0x342e_efe4_2af6_41c1_8fee_18a3_3ee3_8e19),
    );
    check_released_record(
        "0.4.0",
        2,
        Uuid::from_u128(0xcdc8_7083_a064_4ab6_9c4d_5ebe_6428_2731),
        Uuid::from_u128(0x8162_6979_36c0_47bd_85d7_2f69_ba30_2205),
    );
    check_released_record(
        "0.5.0",
        2,
        Uuid::from_u128(0x09cc_655b_ecc0_4edd_923b_690c_e497_44b6),
        Uuid::from_u128(0x4967_05cb_c4bf_479c_b15c_9734_6925_fc94),
    );
    check_released_record(
        "0.6.0",
        2,
        Uuid::from_u128(0x1951_9de4_3e1f_4a02_b6e4_3787_c4a7_aea5),
        Uuid::from_u128(0xcda6_9800_dfd8_4779_80cd_798f_ed01_bb87),
    );
    check_released_record(
        "0.7.0",
        2,
        Uuid::from_u128(0x63be_efa7_b213_4b2b_ba94_96ee_0318_b020),
        Uuid::from_u128(0xb41e_f34e_2e07_449c_bb36_03ca_1fc3_3f86),
    );
    check_released_record(
        "0.8.0",
        3,
        Uuid::from_u128(0xd5d0_e993_ee3b_48b7_895f_e0fa_3471_dd8a),
        Uuid::from_u128(0xc08b_d920_f7bc_4d75_90d7_d12c_4316_9a1a),
    );
}

/// The stamp depends on the original image file, so this function gives the released file the stamp of a new image.
fn check_released_record(release: &str, saved_generation: u64, full: Uuid, incremental: Uuid) {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../test/fixtures/released");
    let path = released.join(release).join("n2/vm1.img.kemari-changes");
    let mut contents = fs::read(path).expect("read");
    let checksum = contents.split_off(contents.len() - 8);
    assert_eq!(checksum, xxh3_64(&contents).to_le_bytes());

    let folder = tempfile::tempdir().expect("create a directory");
    let image = folder.path().join("image");
    let file = File::create(&image).expect("create");
    file.set_len(1 << 20).expect("set the size");
    let Stamp(stamp) = Stamp::of_file(&image, true, 1 << 20).expect("a stamp");
    contents[8..24].copy_from_slice(&stamp.to_le_bytes());
    contents.extend(xxh3_64(&contents).to_le_bytes());
    fs::write(image.with_extension("kemari-changes"), contents).expect("write");

    let disks = boot(&image, saved_generation + 1);
    let changed_bytes = |id: Uuid| {
        let changed = disks.with_changes(|record, _| record.since(0, id));
        changed.map(|chunks| chunks.bytes())
    };
    assert_eq!(changed_bytes(full), Some(CHUNK), "{release}");
    assert_eq!(changed_bytes(incremental), Some(0), "{release}");
}

#[test]
fn record_is_lost_if_anything_may_have_written_in_between() {
    type Action<'a> = &'a dyn Fn(&Path);
    let saved = |image: &Path| image.with_extension("kemari-changes");
    let cases: [(&str, u64, Action); 6] = [
        ("another generation", 7, &|_| ()),
        ("an earlier generation", 5, &|_| ()),
        ("another tool", 6, &modify),
        ("a damaged record", 6, &|image| {
            let mut contents = fs::read(saved(image)).expect("read");
            contents[64] ^= 1;
            fs::write(saved(image), contents).expect("write");
        }),
        ("a reboot of the host", 6, &|image| {
            let file = fs::File::open(saved(image)).expect("open");
            file.set_modified(std::time::UNIX_EPOCH)
                .expect("set the time");
        }),
        ("a crash", 6, &|image| {
            let disks = boot(image, 6);
            assert!(!saved(image).exists());
            disks.with_changes(|record, _| record.clear());
        }),
    ];
    for (name, generation, between) in cases {
        let folder = tempfile::tempdir().expect("create a directory");
        let (image, disks) = running(&folder);
        drop(disks);
        assert!(saved(&image).exists());
        between(&image);
        assert!(!is_kept(&boot(&image, generation)), "{name}");
    }
}

#[test]
fn record_is_not_saved_if_the_image_changed_after_this_host_closed_it() {
    let folder = tempfile::tempdir().expect("create a directory");
    let (image, disks) = running(&folder);
    disks.close();
    modify(&image);
    drop(disks);
    assert!(!is_kept(&boot(&image, 6)));
}

#[test]
fn record_is_not_saved_while_a_write_has_not_joined_it() {
    let folder = tempfile::tempdir().expect("create a directory");
    let (image, disks) = running(&folder);
    disks.shared().lock().through += 1;
    drop(disks);
    assert!(!is_kept(&boot(&image, 6)));
}

#[test]
fn secondary_saves_no_record_for_a_shared_disk() {
    let folder = tempfile::tempdir().expect("create a directory");
    let (image, primary) = running(&folder);
    primary.with_changes(|record, _| record.clear());
    drop(primary);
    let secondary = closed(&image);
    secondary.with_changes(|record, _| {
        record.add(0, BACKUP, ChunkSet::new(BYTES));
        record.begin_generation(5);
    });
    let checked = secondary.take_over(&Writes::default(), OtherHolders::Live);
    checked.expect("open");
    drop(secondary);
    assert!(!is_kept(&boot(&image, 6)));
}

#[test]
fn stamp_covers_the_backing_chain_and_needs_local_files() {
    let folder = tempfile::tempdir().expect("create a directory");
    let create = |arguments: &str| {
        let mut command = Command::new("qemu-img");
        command.current_dir(&folder).args(["create", "-q"]);
        let status = command.args(arguments.split(' ')).status();
        assert!(status.expect("run qemu-img").success());
    };
    let stamp = |name: &str| Stamp::of_file(&folder.path().join(name), false, BYTES);
    create("-f raw base 1M");
    create("-f qcow2 -b base -F raw top");
    create("-f qcow2 -o data_file=data external 1M");
    create("-f qcow2 -u -b nbd://localhost/base -F raw remote 1M");
    let before = stamp("top");
    assert!(before.is_some() && stamp("top") == before);
    modify(&folder.path().join("base"));
    assert_ne!(stamp("top"), before);
    assert_eq!(["external", "remote", "/dev/null"].map(stamp), [None; 3]);
}
