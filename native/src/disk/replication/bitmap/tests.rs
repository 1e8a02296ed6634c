use std::fs;

use proptest::prelude::*;

use super::*;
use crate::disk::PreviousState;
use crate::disk::replication::bitmap_file::{CHUNK_BYTES, CHUNKS_MAX};
use crate::sys::page_cache::unwritten_pages;

const CHUNKS: usize = 3 * PAGE_BITS - 7;
const BYTES: u64 = CHUNKS as u64 * CHUNK_BYTES;
const SECTOR_BYTES: usize = 512;

fn found(path: &Path) -> Bitmap {
    Bitmap::find(path, BYTES, &StorageIdentity::default())
        .expect("load the bitmap")
        .expect("the bitmap matches the disk")
}

fn empty(folder: &tempfile::TempDir) -> (PathBuf, Bitmap) {
    let path = folder.path().join("disk-0.bitmap");
    let bitmap =
        Bitmap::create(&path, BYTES, &StorageIdentity::default(), Contents::Blank).expect("create");
    assert!(bitmap.marked().is_full());
    bitmap.mark_clean();
    bitmap.save_cleared().expect("write");
    (path, bitmap)
}

fn range(chunks: &Range<usize>) -> Range<u64> {
    chunks.start as u64 * CHUNK_BYTES..chunks.end as u64 * CHUNK_BYTES
}

#[derive(Debug, Clone)]
enum Step {
    Write(Range<usize>),
    Agree,
    Tidy,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let chunks =
        (0..CHUNKS, 1..3000usize).prop_map(|(from, length)| from..(from + length).min(CHUNKS));
    let step = prop_oneof![
        4 => chunks.prop_map(Step::Write),
        1 => Just(Step::Agree),
        1 => Just(Step::Tidy),
    ];
    prop::collection::vec(step, 1..20)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Simulates a power failure that tears the last page write at a sector boundary.
    #[test]
    fn dirty_bits_survive_power_failure(steps in steps(), cut in 0..=PAGE_BYTES / SECTOR_BYTES) {
        let folder = tempfile::tempdir().expect("create or locate the directory");
        let (path, bitmap) = empty(&folder);
        let mut marked = FixedBitSet::with_capacity(CHUNKS);
        let mut before = fs::read(&path).expect("read");
        let last = steps.len() - 1;
        for (number, step) in steps.into_iter().enumerate() {
            before = if number == last { fs::read(&path).expect("read") } else { before };
            match step {
                Step::Write(chunks) => {
                    drop(bitmap.write(&range(&chunks)).expect("write"));
                    // The torn write never completed, so its bits may be missing.
                    if number < last {
                        marked.insert_range(chunks);
                    }
                }
                Step::Agree => {
                    bitmap.mark_clean();
                    marked.clear();
                }
                Step::Tidy => bitmap.save_cleared().expect("write"),
            }
            prop_assert!(marked.is_subset(&bitmap.marked()));
        }
        let mut torn = fs::read(&path).expect("read");
        for (page, old) in torn.chunks_exact_mut(PAGE_BYTES).zip(before.chunks(PAGE_BYTES)) {
            page[cut * SECTOR_BYTES..].copy_from_slice(&old[cut * SECTOR_BYTES..]);
        }
        fs::write(&path, torn).expect("write");
        prop_assert!(marked.is_subset(&found(&path).marked()));
    }
}

#[test]
fn concurrent_writes_stay_dirty_while_in_flight() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (path, bitmap) = empty(&folder);
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4)
            .map(|writer| {
                let (path, bitmap) = (&path, &bitmap);
                scope.spawn(move || {
                    for number in 0..200 {
                        let chunk = (number * 4 + writer) * 97 % CHUNKS;
                        let in_flight = bitmap.write(&range(&(chunk..chunk + 1)));
                        assert!(found(path).marked().contains(chunk));
                        drop(in_flight.expect("write"));
                    }
                })
            })
            .collect();
        while writers.iter().any(|writer| !writer.is_finished()) {
            bitmap.mark_clean();
            bitmap.save_cleared().expect("write");
        }
    });
}

#[test]
fn corrupt_file_is_ignored() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let path = folder.path().join("disk-0.bitmap");
    let find = || Bitmap::find(&path, BYTES, &StorageIdentity::default()).expect("load the bitmap");
    assert!(find().is_none());
    let (path, bitmap) = empty(&folder);
    assert_eq!(found(&path).copy(), bitmap.copy());
    let other_size = Bitmap::find(&path, BYTES - 1, &StorageIdentity::default());
    assert!(other_size.expect("load the bitmap").is_none());
    let whole = fs::read(&path).expect("read");
    let zeroes = vec![0; whole.len()];
    for damaged in [&whole[..4 * PAGE_BYTES - 1], &whole[..100], &zeroes] {
        fs::write(&path, damaged).expect("write");
        assert!(find().is_none());
    }
    for at in [0, 8, 20, 33, 41, 49, 57] {
        let mut damaged = whole.clone();
        damaged[at] ^= 1;
        fs::write(&path, damaged).expect("write");
        assert!(find().is_none(), "byte {at}");
    }
}

#[test]
fn resync_target_without_sync_points_records_no_dirty_bits() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (path, bitmap) = empty(&folder);
    let [arriving, whole] = [false, true].map(|is_consistent| DiskReplicaState {
        is_consistent,
        ..bitmap.copy()
    });
    bitmap.set_copy(arriving).expect("write");
    drop(bitmap.write(&range(&(5..6))).expect("write"));
    assert_eq!(found(&path).copy(), arriving);
    assert!(bitmap.marked().is_clear() && found(&path).marked().is_clear());
    bitmap.set_copy(whole).expect("write");
    drop(bitmap.write(&range(&(5..6))).expect("write"));
    assert!(bitmap.marked().contains(5) && found(&path).marked().contains(5));
}

#[test]
fn peer_bitmap_is_merged() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (path, bitmap) = empty(&folder);
    drop(bitmap.write(&range(&(CHUNKS - 3..CHUNKS))).expect("write"));
    let encoded = bitmap.to_bytes();
    assert!(encoded.len() <= 1 << 20);
    bitmap.mark_clean();
    drop(bitmap.write(&range(&(0..1))).expect("write"));
    bitmap.add(Some(&encoded)).expect("write");
    let wanted: FixedBitSet = [0, CHUNKS - 3, CHUNKS - 2, CHUNKS - 1]
        .into_iter()
        .collect();
    assert_eq!(bitmap.marked(), wanted);
    assert!(wanted.is_subset(&found(&path).marked()));
    bitmap.add(None).expect("write");
    assert!(bitmap.marked().is_full());
}

#[test]
fn chunks_cover_the_write_and_scale_with_disk_size() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let (_, bitmap) = empty(&folder);
    assert_eq!(bitmap.chunks_of(&(0..1)), 0..1);
    assert_eq!(bitmap.chunks_of(&(CHUNK_BYTES - 1..CHUNK_BYTES + 1)), 0..2);
    assert_eq!(bitmap.chunks_of(&(CHUNK_BYTES..2 * CHUNK_BYTES)), 1..2);
    assert!(bitmap.chunks_of(&(5..5)).is_empty());
    assert!(chunks(1 << 50) as u64 <= CHUNKS_MAX);
}

#[test]
fn other_backend_or_external_write_invalidates_bitmap() {
    let folder = tempfile::tempdir().expect("create or locate the directory");
    let path = folder.path().join("disk-0.bitmap");
    let known = |name: &str, written_ns| StorageIdentity {
        owner: "a guest".to_owned(),
        name: name.to_owned(),
        has_unique_identity: true,
        written_ns,
    };
    let bitmap = Bitmap::create(&path, BYTES, &known("this", 5), Contents::Blank).expect("create");
    let is_found = |known: &StorageIdentity| {
        Bitmap::find(&path, BYTES, known)
            .expect("load the bitmap")
            .is_some()
    };
    // After a host crash, the last modification time is unknown.
    assert!(is_found(&known("this", 7)));
    assert!(!is_found(&known("that", 7)));
    bitmap.record_clean_close(8).expect("write");
    assert!(!is_found(&known("this", 9)));
    assert!(is_found(&known("this", 8)));
    // Loading the bitmap has marked the disk as in use.
    assert!(is_found(&known("this", 9)));
    assert_eq!(
        PreviousState::read(&path, &known("that", 9)),
        PreviousState::New
    );
    bitmap.note_content().expect("write");
    assert_eq!(
        PreviousState::read(&path, &known("that", 9)),
        PreviousState::Used
    );
    let owner = "another guest".to_owned();
    let known = StorageIdentity {
        owner,
        ..known("this", 9)
    };
    assert_eq!(PreviousState::read(&path, &known), PreviousState::New);
}

/// Dirty pages in the page cache would be lost in a power failure.
#[test]
fn updates_are_flushed() {
    // Use the directory of the executable: `/tmp` may be a tmpfs, which has no writeback.
    let program = std::env::current_exe().expect("locate the executable");
    let folder = tempfile::tempdir_in(program.parent().expect("create or locate the directory"))
        .expect("create or locate the directory");
    let (path, bitmap) = empty(&folder);
    let file = File::options().read(true).write(true).open(path);
    let file = file.expect("open the bitmap");
    let unwritten = || unwritten_pages(&file).expect("cachestat");
    file.write_all_at(&[0], 4096).expect("write");
    if unwritten() == 0 {
        // On overlayfs, the dirty pages belong to the underlying file.
        return crate::skip::skip("cachestat reports no dirty pages on this file system");
    }
    file.sync_data().expect("sync");
    let _first = bitmap.write(&range(&(5..6))).expect("mark the range dirty");
    assert_eq!(
        unwritten(),
        0,
        "the dirty bit must be flushed before the write"
    );
    bitmap.note_content().expect("update the header");
    assert_eq!(unwritten(), 0, "the header must be flushed");
}

/// The store digest depends on the original image file, so this test decodes the bitmaps without `Bitmap::find`.
#[test]
fn released_bitmaps_still_load() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../test/fixtures/released");
    let first_id = "6a21f4a0-34c9-422f-9d51-802db7936089";
    let third_id = "a1194a46-852a-8ba2-98e5-6ac50461e868";
    let third_tpm_id = "73b8881e-40bd-89c5-bd54-469b6c798108";
    let fourth_id = "9bdc8890-7703-8e3c-b4ac-9e1de5517901";
    let fourth_tpm_id = "81ac2403-9f58-8f4b-97e3-674a2627db63";
    let fifth_id = "6029c77b-7198-8fb0-9e9c-b90601117130";
    let fifth_tpm_id = "5ff98e1f-08c5-856d-8ce4-fc734db15f3c";
    let sixth_id = "90196f69-a353-8783-b2a7-e6f812c31041";
    let sixth_tpm_id = "95f289be-dcca-81de-b286-9d8fb19bfde6";
    let seventh_id = "832a714a-a83a-8042-a9c7-d7d463cd5381";
    let seventh_tpm_id = "16a933e6-1262-82c6-bc34-ed3cbbac5f21";
    let eighth_id = "ff051ce2-9c06-84a0-8a37-87506cc59818";
    let eighth_tpm_id = "9a8bb0cd-37f0-8434-82fd-4a5ba2f4c9d4";
    for (path, id, bytes, parts, dirty_parts) in [
        ("0.1.0/n1/vda.marks", first_id, 16 << 20, 256, 256),
        ("0.1.0/n2/vda.marks", first_id, 16 << 20, 256, 0),
        ("0.3.0/n1/vda.marks", third_id, 1 << 20, 16, 16),
        ("0.3.0/n1/tpm.marks", third_tpm_id, 512 << 10, 8, 8),
        ("0.3.0/n2/vda.marks", third_id, 1 << 20, 16, 16),
        ("0.3.0/n2/tpm.marks", third_tpm_id, 512 << 10, 8, 8),
        ("0.4.0/n1/vda.marks", fourth_id, 1 << 20, 16, 16),
        ("0.4.0/n1/tpm.marks", fourth_tpm_id, 512 << 10, 8, 8),
        ("0.4.0/n2/vda.marks", fourth_id, 1 << 20, 16, 0),
        ("0.4.0/n2/tpm.marks", fourth_tpm_id, 512 << 10, 8, 8),
        ("0.5.0/n1/vda.marks", fifth_id, 1 << 20, 16, 0),
        ("0.5.0/n1/tpm.marks", fifth_tpm_id, 512 << 10, 8, 8),
        ("0.5.0/n2/vda.marks", fifth_id, 1 << 20, 16, 0),
        ("0.5.0/n2/tpm.marks", fifth_tpm_id, 512 << 10, 8, 8),
        ("0.6.0/n1/vda.marks", sixth_id, 1 << 20, 16, 16),
        ("0.6.0/n1/tpm.marks", sixth_tpm_id, 512 << 10, 8, 8),
        ("0.6.0/n2/vda.marks", sixth_id, 1 << 20, 16, 1),
        ("0.6.0/n2/tpm.marks", sixth_tpm_id, 512 << 10, 8, 8),
        ("0.7.0/n1/vda.marks", seventh_id, 1 << 20, 16, 16),
        ("0.7.0/n1/tpm.marks", seventh_tpm_id, 512 << 10, 8, 8),
        ("0.7.0/n2/vda.marks", seventh_id, 1 << 20, 16, 16),
        ("0.7.0/n2/tpm.marks", seventh_tpm_id, 512 << 10, 8, 8),
        ("0.8.0/n1/vda.marks", eighth_id, 1 << 20, 16, 0),
        ("0.8.0/n1/tpm.marks", eighth_tpm_id, 512 << 10, 8, 0),
        ("0.8.0/n2/vda.marks", eighth_id, 1 << 20, 16, 0),
        ("0.8.0/n2/tpm.marks", eighth_tpm_id, 512 << 10, 8, 8),
    ] {
        let file = fs::read(released.join(path)).expect("read the fixture");
        let (page, bits) = file.split_first_chunk().expect("header page");
        let header = decode_header(page).expect("valid header");
        assert_eq!((header.bytes, chunks(header.bytes)), (bytes, parts));
        assert_eq!(header.copy.id.to_string(), id);
        assert!(header.copy.is_consistent && header.has_content);
        assert_eq!(decode_bits(bits, parts).count_ones(..), dirty_parts);
    }
}

#[test]
fn invalidated_bitmap_declares_its_disk_inconsistent() {
    let folder = tempfile::tempdir().expect("create a directory");
    let path = folder.path().join("marks");
    std::fs::write(&path, "KEMARI invalidated\n").expect("write");
    let known = StorageIdentity {
        owner: "a guest".to_owned(),
        name: "a disk".to_owned(),
        has_unique_identity: true,
        written_ns: 0,
    };
    assert!(
        Bitmap::find(&path, 1 << 20, &known)
            .expect("read")
            .is_none()
    );
    let state = crate::disk::PreviousState::read(&path, &known);
    assert_eq!(state, crate::disk::PreviousState::Inconsistent);
}

#[test]
fn sync_points_keep_the_layout_of_release_0_8_0() {
    let folder = tempfile::tempdir().expect("create a directory");
    let (path, bitmap) = empty(&folder);
    let mut points = crate::disk::SyncPoints::default().shared(8);
    for id in 0..20 {
        points.own += 1;
        points = points.booted(id);
    }
    bitmap.begin_points(points).expect("write");
    assert_eq!(
        fs::read(&path).expect("read")[4 * PAGE_BYTES..][..24],
        *b"KEMARIsp\x1c\0\0\0\0\0\0\0\x08\0\0\0\0\0\0\0"
    );
    assert_eq!(found(&path).points(), points);
}
