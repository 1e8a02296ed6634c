use serde_json::{Value, json};
use uuid::Uuid;

use super::*;
use crate::disk::replication::bitmap_file::history_offset;
use crate::disk::replication::boots::{Boot, Boots};
use crate::disk::{Bitmap, Contents, DiskReplicaState, StorageIdentity, SyncPoints};

const BYTES: u64 = 1 << 20;

fn copies(folder: &Path) -> Value {
    json!(describe_copies(folder).expect("read the bitmaps"))
}

fn released(folder: &str) -> PathBuf {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../test/fixtures/released");
    fixtures.join(folder)
}

fn create(path: &Path) -> Bitmap {
    Bitmap::create(path, BYTES, &StorageIdentity::default(), Contents::Data).expect("create")
}

#[test]
fn the_report_matches_the_contract() {
    let folder = tempfile::tempdir().expect("a folder");
    let marks = create(&folder.path().join("vda.marks"));
    let copy = DiskReplicaState {
        id: Uuid::from_u64_pair(0xabc, 1),
        is_consistent: true,
    };
    marks.set_copy(copy).expect("write");
    let mut boots = Boots::default();
    let id = 0x00c0_ffee_00c0_ffee;
    boots.push(Boot { id, after: 3 });
    let points = SyncPoints {
        own: 12,
        common: 11,
        boots,
    };
    marks.begin_points(points).expect("write");
    (marks.record_clean_close(1_790_000_000_000_000_001)).expect("close");
    fs::write(folder.path().join("vdb.marks"), "").expect("write");
    let contract = include_str!("../../../../../test/contract/copies.json");
    let contract: Value = serde_json::from_str(contract).expect("JSON");
    assert_eq!(copies(folder.path()), contract);
    assert_eq!(copies(&folder.path().join("missing")), json!([]));
}

#[test]
fn damage_is_not_taken_for_a_record() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("vda.marks");
    let points = SyncPoints::default().shared(9);
    create(&path).begin_points(points).expect("write");
    let intact = fs::read(&path).expect("read");
    let history = usize::try_from(history_offset(BYTES)).expect("fits");
    for (flipped, state) in [(20, "damaged"), (history + 8, "consistent")] {
        let mut damaged = intact.clone();
        damaged[flipped] ^= 1;
        fs::write(&path, damaged).expect("write");
        let report = &copies(folder.path())[0];
        assert_eq!(
            (&report["state"], &report["own"]),
            (&json!(state), &json!(0))
        );
    }
    fs::write(&path, &intact[..history - 1]).expect("write");
    assert_eq!(copies(folder.path())[0]["state"], "damaged");
}

#[test]
fn the_records_of_each_release_are_read() {
    for release in [
        "0.1.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0",
    ] {
        for node in ["n1", "n2"] {
            let reports = describe_copies(&released(release).join(node)).expect("read");
            assert!(!reports.is_empty(), "{release}");
            for report in reports {
                assert!(matches!(report.state, CopyState::Consistent), "{release}");
                assert!(report.has_content && !report.is_replaced, "{release}");
                assert_eq!(report.common > 0, release == "0.8.0");
            }
        }
    }
}

#[test]
fn a_released_lineage_file_reveals_a_replaced_disk() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("vda.marks");
    create(&path);
    fs::copy(released("0.8.0/n1/vda.lineage"), lineage_file(&path)).expect("copy");
    assert_eq!(copies(folder.path())[0]["is_replaced"], true);
    invalidate(&path).expect("invalidate");
    let report = &copies(folder.path())[0];
    assert_eq!(report["state"], "inconsistent");
    assert_eq!(report["is_replaced"], false);
}

#[test]
fn a_restore_exceeds_each_known_point() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("vda.marks");
    create(&path)
        .begin_points(SyncPoints::at(9))
        .expect("write");
    for (above, own) in [(5, 10), (70, 71)] {
        mark_restored(&path, "a disk", above).expect("mark");
        let report = &copies(folder.path())[0];
        assert_eq!(
            (&report["state"], &report["own"]),
            (&json!("restored"), &json!(own))
        );
    }
    // Release 0.8.0 has recorded no point.
    fs::write(&path, format!("KEMARI restored {:032x}\na disk", 5)).expect("write");
    let far_future_ms = 1 << 47;
    assert!(describe_copies(folder.path()).expect("read")[0].own > far_future_ms);
    invalidate(&path).expect("invalidate");
    mark_restored(&path, "a disk", 0).expect("mark");
    assert!(!path.exists());
}
