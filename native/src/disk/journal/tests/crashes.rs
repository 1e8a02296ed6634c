//! Interrupts the merge at each of its writes and flushes, and checks the disk at every moment.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::thread;

use super::{BLOCK, BLOCKS, Site, at, block};
use crate::disk::backend::backing::Backing;
use crate::disk::journal::{Journal, JournalHandle, JournalSettings, JournaledDisk, merge};
use crate::disk::{Location, Store, Writes};

/// Commit N writes N to one of three blocks, and flushes. The first four are the last epoch.
const COMMITS: u8 = 44;
const EPOCH_COMMITS: u8 = 4;

type Image = [u8; BLOCKS];

fn block_of(commit: u8) -> usize {
    usize::from(commit) % 3
}

fn after(commits: u8) -> Image {
    let mut image = Image::default();
    (1..=commits).for_each(|commit| image[block_of(commit)] = commit);
    image
}

/// A disk with a volatile cache.
#[derive(Debug, Default)]
struct Platter {
    durable: Image,
    cached: Vec<(usize, u8)>,
    /// The host crashes when this many further operations have passed.
    crash: Option<(usize, Arc<Journal>)>,
}

impl Platter {
    fn operate(&mut self) -> io::Result<()> {
        match &mut self.crash {
            Some((0, journal)) => {
                journal.close();
                return Err(io::ErrorKind::NotConnected.into());
            }
            Some((left, _)) => *left -= 1,
            None => {}
        }
        Ok(())
    }

    fn with(&self, is_kept: impl Fn(usize) -> bool) -> Image {
        let mut image = self.durable;
        let kept = self
            .cached
            .iter()
            .enumerate()
            .filter(|(index, _)| is_kept(*index));
        kept.for_each(|(_, &(block, byte))| image[block] = byte);
        image
    }

    /// Any subset of the cached writes can survive a power failure of the storage.
    fn assert_recoverable(&self) {
        for subset in 0..1_usize << self.cached.len() {
            let image = self.with(|index| subset >> index & 1 == 1);
            let newest = image.into_iter().max().unwrap_or(0);
            assert_eq!(image, after(newest), "{:?} {:?}", self.durable, self.cached);
        }
    }
}

#[derive(Debug, Clone, Default)]
struct Shared(Arc<Mutex<Platter>>);

impl Shared {
    fn platter(&self) -> std::sync::MutexGuard<'_, Platter> {
        self.0.lock().expect("no panic")
    }

    fn stores(&self, site: &Site) -> Vec<Store> {
        let store = Store::find(Location::Raw(site.path("a")), false).expect("find");
        vec![store.with_backing(Box::new(self.clone()))]
    }

    /// Returns whether the merge has ended before the crash.
    fn merge(&self, site: &Site, journal: &Arc<Journal>, crash_after: Option<usize>) -> bool {
        self.platter().crash = crash_after.map(|operations| (operations, Arc::clone(journal)));
        JournalHandle::of(journal).start_merge();
        merge(journal, || Ok(self.stores(site))).is_some()
    }
}

impl Backing for Shared {
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let image = self.platter().with(|_| true);
        let first = usize::try_from(offset).expect("small") / BLOCK;
        (into.chunks_mut(BLOCK).zip(&image[first..])).for_each(|(block, byte)| block.fill(*byte));
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut platter = self.platter();
        platter.operate()?;
        platter
            .cached
            .push((usize::try_from(offset).expect("small") / BLOCK, data[0]));
        platter.assert_recoverable();
        Ok(())
    }

    fn zero(&self, _: Range<u64>, _: bool) -> io::Result<()> {
        unreachable!("the guest writes only data")
    }

    fn flush(&self) -> io::Result<()> {
        let mut platter = self.platter();
        platter.operate()?;
        (platter.durable, platter.cached) = (platter.with(|_| true), Vec::new());
        Ok(())
    }
}

/// Resumes the guest after the old primary has stored `stored` commits of the last epoch.
fn resume(site: &Site, stored: u8) -> (Shared, JournaledDisk) {
    let (shared, mut epoch) = (Shared::default(), Writes::new(1));
    shared.platter().durable = after(stored);
    for commit in 1..=EPOCH_COMMITS {
        epoch.write(0, at(block_of(commit)), block(commit));
        epoch.flush(0);
    }
    let (path, limit_bytes) = (site.path("journal"), 4 << 20);
    let journal = Journal::create(
        &JournalSettings { path, limit_bytes },
        shared.stores(site),
        &[0],
        &epoch,
    );
    let journal = Arc::new(journal.expect("create"));
    (
        shared,
        JournaledDisk {
            journal,
            disk: 0,
            is_chip: false,
        },
    )
}

fn run(disk: &JournaledDisk, commits: Range<u8>) {
    for commit in commits {
        disk.write(at(block_of(commit)), &block(commit))
            .expect("write");
        disk.flush().expect("flush");
        let mut seen = vec![0; BLOCK * BLOCKS];
        disk.read(0, &mut seen).expect("read");
        assert_eq!(super::first_bytes(&seen), after(commit));
    }
}

#[test]
fn a_crash_at_any_step_of_the_merge_and_of_the_recovery_loses_nothing() {
    let site = Site::new();
    for operations in 0.. {
        let stored = u8::try_from(operations).expect("few") % (EPOCH_COMMITS + 1);
        let (shared, disk) = resume(&site, stored);
        run(&disk, EPOCH_COMMITS + 1..COMMITS + 1);
        let mut is_merged = shared.merge(&site, &disk.journal, Some(operations));
        let has_crashed = !is_merged;
        for crash_after in [Some(operations % 7), Some(operations % 41), None] {
            if let Some((journal, _)) =
                Journal::load(&site.path("journal"), &shared.stores(&site)).expect("load")
            {
                is_merged = shared.merge(&site, &Arc::new(journal), crash_after);
            }
        }
        assert_eq!(
            (is_merged, shared.platter().durable),
            (true, after(COMMITS)),
            "{operations}"
        );
        if !has_crashed {
            assert!(operations >= usize::from(2 * (COMMITS - EPOCH_COMMITS)));
            return;
        }
    }
}

#[test]
fn the_merge_catches_up_with_a_guest_that_keeps_writing() {
    let site = Site::new();
    let (shared, disk) = resume(&site, 1);
    run(&disk, EPOCH_COMMITS + 1..100);
    thread::scope(|scope| {
        scope.spawn(|| run(&disk, 100..255));
        assert!(shared.merge(&site, &disk.journal, None));
    });
    assert_eq!(shared.platter().durable, after(254));
}
