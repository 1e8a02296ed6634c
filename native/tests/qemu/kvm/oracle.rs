//! Keeps a replica up to date with the pages that the tracker reports, and compares it with all guest RAM.

use std::ops::ControlFlow;
use std::thread;
use std::time::Duration;

use kemari_engine::guest::dirty::Purpose;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, GuestError, Memory, RunControl};
use kemari_engine::limits::{DEVICE_STATE_MAX_BYTES, PAGE_BYTES};
use kemari_engine::support::page_set::PageSet;

use crate::allocations::allocator_calls;
use crate::common::guest::track;
use crate::common::random::Random;

pub struct Oracle {
    pub guest: Guest,
    /// Every page that a scan has reported.
    pub reported: PageSet,
    replica: Vec<u8>,
    dirty: PageSet,
    state: Vec<u8>,
    random: Random,
}

impl Oracle {
    /// Starts tracking, and copies all RAM.
    pub fn new(guest: Guest) -> Self {
        let pages = guest.pages();
        let mut oracle = Self {
            guest,
            reported: PageSet::new(pages),
            replica: vec![0; pages * PAGE_BYTES],
            dirty: PageSet::new(pages),
            state: vec![0; DEVICE_STATE_MAX_BYTES],
            random: Random::new(),
        };
        oracle.restart();
        oracle
    }

    /// Begins again, as an initial sync does.
    pub fn restart(&mut self) {
        track(&mut self.guest);
        self.dirty.clear();
        self.guest.capture(0, &mut self.replica);
    }

    /// Asserts that `count` epochs miss no page.
    pub fn assert_epochs(&mut self, count: usize) {
        for epoch in 0..count {
            assert_eq!(self.epoch().expect("tracking"), [0; 0], "epoch {epoch}");
        }
    }

    /// Runs the guest briefly and takes a checkpoint. Most epochs also scan the running guest. Returns the missed pages.
    pub fn epoch(&mut self) -> Result<Vec<usize>, GuestError> {
        self.guest.resume()?;
        for _ in 0..self.random.below(3) {
            self.sleep();
            let purpose = [Purpose::Count, Purpose::Capture][self.random.below(2)];
            let proceed = ControlFlow::Continue(());
            let scanned = (self.guest).scan_dirty(&mut self.dirty, purpose, &mut |_| proceed)?;
            assert!(scanned.is_continue());
            if purpose == Purpose::Capture {
                self.capture();
            }
        }
        self.sleep();
        self.checkpoint()
    }

    /// Takes a checkpoint and leaves the guest paused. Returns the missed pages, and repairs them in the replica.
    pub fn checkpoint(&mut self) -> Result<Vec<usize>, GuestError> {
        self.guest.stop_and_save(AfterSave::StayPaused)?;
        let before = allocator_calls();
        let collected = self.guest.collect_dirty(&mut self.dirty, &mut || ());
        self.capture();
        assert!(
            collected.is_err() || allocator_calls() == before,
            "the pause allocates"
        );
        self.guest.end_capture()?;
        self.guest.read_device_state(&mut self.state)?;
        self.guest.confirm_state()?;
        while self.guest.next_event().is_some() {}
        collected?;
        let mut missed = Vec::new();
        for (page, copy) in self.replica.chunks_mut(PAGE_BYTES).enumerate() {
            if self.guest.ram.differs(page * PAGE_BYTES, copy) {
                self.guest.capture(page * PAGE_BYTES, copy);
                missed.push(page);
            }
        }
        Ok(missed)
    }

    fn capture(&mut self) {
        for run in self.dirty.runs() {
            let bytes = run.start * PAGE_BYTES..run.end * PAGE_BYTES;
            self.guest.capture(bytes.start, &mut self.replica[bytes]);
        }
        self.reported.union_with(&self.dirty);
        self.dirty.clear();
    }

    fn sleep(&mut self) {
        thread::sleep(Duration::from_millis(self.random.below(20) as u64));
    }
}
