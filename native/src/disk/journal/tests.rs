mod crashes;
mod released;

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use super::file::JournalFile;
use super::record::aligned;
use super::{JournalError, JournalHandle, JournalSettings};
use crate::disk::frontend::server::Medium;
use crate::disk::{Buffer, Content, Disks, Location, Storage, Store, Writes};
use crate::support::wake::Wake;

const BLOCK: usize = 4096;
const BLOCKS: usize = 8;

fn block(byte: u8) -> bytes::Bytes {
    match aligned(&[byte; BLOCK]) {
        Content::Data(data) => data,
        _ => unreachable!("it copies data"),
    }
}

fn at(number: usize) -> u64 {
    (number * BLOCK) as u64
}

fn eventually(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_mins(1);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out");
        thread::sleep(Duration::from_millis(1));
    }
}

/// Two shared images. The last epoch has written 1 to block 0 of the second one.
struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Self {
        let site = Self(tempfile::tempdir().expect("a directory"));
        for name in ["a", "b"] {
            fs::write(site.path(name), vec![0; BLOCK * BLOCKS]).expect("write");
        }
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn disks(&self, names: &[&str]) -> Disks {
        let find = |name: &&str| Store::find(Location::Raw(self.path(name)), false).expect("find");
        let wake = Wake::new().expect("an eventfd");
        Disks::new(names.iter().map(find).collect(), 1 << 20, wake).expect("spawn")
    }

    fn resume(&self, limit_bytes: u64) -> Disks {
        let (disks, mut last) = (self.disks(&["a", "b"]), Writes::new(2));
        last.write(1, 0, block(1));
        let path = self.path("journal");
        (disks.take_over_journaled(&last, &JournalSettings { path, limit_bytes }))
            .expect("take over");
        disks
    }

    /// Leaves a journal in which the guest has also flushed 2 to block 1.
    fn crash(&self) {
        let disks = self.resume(1 << 20);
        commit(&disks, 1, 2);
    }

    fn merge(&self, disks: &Disks) -> Result<(), JournalError> {
        disks.recover_journal(&self.path("journal"))?.start_merge();
        eventually(|| !disks.has_journal());
        assert!(!self.path("journal").exists());
        Ok(())
    }

    fn image(&self) -> Vec<u8> {
        first_bytes(&fs::read(self.path("b")).expect("read"))
    }
}

fn first_bytes(image: &[u8]) -> Vec<u8> {
    image.iter().step_by(BLOCK).copied().collect()
}

fn commit(disks: &Disks, number: usize, byte: u8) {
    disks
        .device(1)
        .write(at(number), block(byte))
        .expect("write");
    disks.device(1).flush().expect("flush");
}

fn seen(disks: &Disks) -> Vec<u8> {
    let mut all = Buffer::new(BLOCK * BLOCKS);
    disks.device(1).read(0, &mut all).expect("read");
    first_bytes(&all)
}

fn overwrite(path: &Path, image: [u8; BLOCKS]) {
    fs::write(path, image.map(|byte| [byte; BLOCK]).concat()).expect("write");
}

#[test]
fn the_disk_changes_only_in_the_merge() {
    let site = Site::new();
    overwrite(&site.path("b"), [9; BLOCKS]);
    let disks = site.resume(1 << 20);
    commit(&disks, 1, 2);
    disks.device(1).zero(at(2)..at(4), true).expect("zero");
    disks.device(1).write(at(3), block(3)).expect("write");
    assert_eq!(seen(&disks), [1, 2, 0, 3, 9, 9, 9, 9]);
    assert_eq!(site.image(), [9; BLOCKS]);
    site.merge(&disks).expect("merge");
    assert_eq!(site.image(), [1, 2, 0, 3, 9, 9, 9, 9]);
    commit(&disks, 0, 4);
    assert_eq!((site.image()[0], seen(&disks)[0]), (4, 4));
}

#[test]
fn a_full_journal_delays_writes_until_the_merge() {
    let site = Site::new();
    let disks = site.resume(1);
    thread::scope(|scope| {
        let writer = scope.spawn(|| commit(&disks, 1, 2));
        eventually(|| disks.are_busy());
        assert_eq!(seen(&disks)[..2], [1, 0]);
        assert!(!writer.is_finished());
        site.merge(&disks).expect("merge");
    });
    assert_eq!(site.image()[..2], [1, 2]);
}

#[test]
fn a_raised_limit_and_a_demote_release_a_write_that_waits() {
    let raise = |journal: &JournalHandle| journal.raise_limit(1 << 20);
    for release in [raise, JournalHandle::make_room] {
        let site = Site::new();
        let disks = site.resume(at(32));
        let journal = disks
            .recover_journal(&site.path("journal"))
            .expect("a handle");
        while journal
            .status()
            .is_some_and(|now| now.bytes < now.limit_bytes)
        {
            commit(&disks, 1, 2);
        }
        thread::scope(|scope| {
            scope.spawn(|| commit(&disks, 1, 3));
            eventually(|| disks.are_busy());
            release(&journal);
        });
        assert_eq!((seen(&disks)[1], site.image()[1]), (3, 0));
    }
}

#[test]
fn closing_releases_a_write_that_waits() {
    let site = Site::new();
    let disks = site.resume(1);
    thread::scope(|scope| {
        let writer = scope.spawn(|| disks.device(1).write(0, block(2)));
        eventually(|| disks.are_busy());
        disks.close();
        assert!(writer.join().expect("no panic").is_err());
    });
    assert_eq!((site.image()[0], site.path("journal").exists()), (0, true));
}

#[test]
fn recovery_finds_its_disks_by_name() {
    let site = Site::new();
    site.crash();
    let refused = site.merge(&site.disks(&["b"]));
    assert!(
        matches!(refused, Err(JournalError::DiskMissing { .. })),
        "{refused:?}"
    );
    site.merge(&site.disks(&["b", "a"])).expect("merge");
    assert_eq!(site.image()[..3], [1, 2, 0]);
}

#[test]
fn recovery_refuses_a_modified_image_until_the_operator_permits_it() {
    let site = Site::new();
    site.crash();
    // A file's timestamps advance with the kernel's tick.
    thread::sleep(Duration::from_millis(20));
    overwrite(&site.path("b"), [7; BLOCKS]);
    let disks = site.disks(&["a", "b"]);
    let refused = site.merge(&disks);
    assert!(
        matches!(refused, Err(JournalError::DiskModified { .. })),
        "{refused:?}"
    );
    assert_eq!(site.image(), [7; BLOCKS]);
    let permit = site.path("journal.apply");
    fs::write(&permit, "").expect("touch");
    site.merge(&disks).expect("merge");
    assert_eq!(
        (&site.image()[..3], permit.exists()),
        (&[1, 2, 7][..], false)
    );
}

#[test]
fn recovery_accepts_a_change_time_that_a_power_failure_has_set_back() {
    let site = Site::new();
    site.crash();
    // No call sets a change time back, so the journal gets a later creation time instead.
    thread::sleep(Duration::from_millis(20));
    overwrite(&site.path("b"), [0; BLOCKS]);
    thread::sleep(Duration::from_millis(20));
    fs::copy(site.path("journal"), site.path("later")).expect("copy");
    fs::rename(site.path("later"), site.path("journal")).expect("rename");
    site.merge(&site.disks(&["a", "b"])).expect("merge");
    assert_eq!(site.image()[..3], [1, 2, 0]);
}

#[test]
fn a_torn_journal_ends_at_its_last_complete_record() {
    let site = Site::new();
    site.crash();
    let (path, torn) = (site.path("journal"), site.path("torn"));
    let whole = fs::read(path).expect("read");
    let end = whole.iter().rposition(|byte| *byte != 0).expect("records");
    let mut blocks: Vec<_> = (0..=end + 8)
        .step_by(7)
        .chain([end + 8])
        .map(|bytes| {
            fs::write(&torn, &whole[..bytes]).expect("write");
            let (_, log) = JournalFile::load(&torn).ok()??;
            Some(log.overlay[1].iter().count())
        })
        .collect();
    blocks.dedup();
    assert_eq!(blocks, [None, Some(1), Some(2)]);
}
