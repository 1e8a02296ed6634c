//! Dirty tracking and failover with a 16 GiB guest. Scan cost must depend on the working set, not on RAM size.
//!
//! The tracking test uses one QEMU and no engine, because few test hosts have memory for a pair. Each engine
//! preallocates all guest RAM so that a replica cannot run out. Sparse RAM would not help: reading a shared mapping
//! allocates pages, and the initial sync touches every page.

use std::fs;
use std::thread;
use std::time::Duration;

use crate::common::engine::{Engine, spec};
use crate::common::guest::{emulated, track};
use crate::common::pair::assert_failover_under_load;
use crate::common::{Lab, WAIT_TIMEOUT, alone_in_guest_lab, available_mib, eventually, skip};
use crate::heavy::run_scenario;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, Memory, RunControl};
use kemari_engine::limits::{DEVICE_STATE_MAX_BYTES, PAGE_BYTES};
use kemari_engine::support::page_set::PageSet;
use serde_json::{Value, json};

const MEMORY_MIB: u64 = 16 << 10;
/// Guest RAM, plus the sparse replica and headroom for other processes.
const NEEDED_MIB: u64 = MEMORY_MIB + (3 << 10);
/// RAM of both guests, plus headroom for other processes.
const PAIR_NEEDED_MIB: u64 = 2 * MEMORY_MIB + (3 << 10);
/// The memory over which a guest of a pair scatters its writes.
const POOL_MIB: u64 = 8 << 10;
const DIRTY_PAGES_PER_SECOND: usize = 2000;
/// Limit on scanned pages in the steady state: one sixteenth of guest RAM.
const HOT_PAGES_MAX: usize = (1 << 22) / 16;

/// A guest and a RAM replica that is updated from its dirty pages.
struct TrackedGuest {
    guest: Guest,
    /// Starts zeroed. Only written pages are resident.
    replica: Vec<u8>,
    dirty: PageSet,
    state: Vec<u8>,
}

impl TrackedGuest {
    /// Takes a checkpoint and returns the number of dirty pages.
    fn checkpoint(&mut self) -> usize {
        self.guest
            .stop_and_save(AfterSave::Resume)
            .expect("stop and save");
        self.dirty.clear();
        self.guest
            .collect_dirty(&mut self.dirty, &mut || ())
            .expect("collect");
        self.capture();
        self.guest.end_capture().expect("release");
        (self.guest.read_device_state(&mut self.state)).expect("a state");
        self.dirty.count()
    }

    fn capture(&mut self) {
        for run in self.dirty.runs() {
            let bytes = run.start * PAGE_BYTES..run.end * PAGE_BYTES;
            self.guest.capture(bytes.start, &mut self.replica[bytes]);
        }
    }

    /// Pages that differ between the replica and the paused guest.
    fn differing(&self) -> Vec<usize> {
        let pages = self.replica.chunks(PAGE_BYTES).enumerate();
        pages
            .filter(|(page, content)| self.guest.ram.differs(page * PAGE_BYTES, content))
            .map(|(page, _)| page)
            .collect()
    }

    /// Pauses the guest and asserts that the tracker missed no write.
    fn assert_replica_matches(&mut self) {
        self.guest.pause().expect("pause");
        self.dirty.clear();
        self.guest
            .collect_dirty(&mut self.dirty, &mut || ())
            .expect("collect");
        self.capture();
        assert_eq!(self.differing(), Vec::<usize>::new());
        self.guest.resume().expect("resume");
    }
}

/// The kernel takes seconds to free the RAM of the previous test's guests.
fn settled_available_mib(needed_mib: u64) -> u64 {
    let mut available = available_mib();
    while available < needed_mib {
        thread::sleep(Duration::from_secs(5));
        let before = std::mem::replace(&mut available, available_mib());
        if available <= before {
            break;
        }
    }
    available
}

/// Runs `test` while no other guest runs, or skips it if the host has too little memory.
fn with_memory(needed_mib: u64, test: impl FnOnce(&Lab) + Send) {
    alone_in_guest_lab(|lab| {
        let available = settled_available_mib(needed_mib);
        if available < needed_mib {
            skip(&format!(
                "needs {needed_mib} MiB of memory, but only {available} MiB are available"
            ));
        } else {
            test(lab);
        }
    });
}

#[test]
fn tracker_finds_all_writes_in_16_gib_and_scans_only_hot_pages() {
    with_memory(NEEDED_MIB, |lab| {
        let mut spec = spec(lab, 1);
        spec["machine"]["memory_mib"] = json!(MEMORY_MIB);
        spec["machine"]["vcpus"] = json!(2);
        let cmdline = spec["machine"]["cmdline"].as_str().expect("text");
        spec["machine"]["cmdline"] =
            json!(format!("{cmdline} kemari.dirty={DIRTY_PAGES_PER_SECOND}"));
        let (guest, spec) = emulated(lab, &spec);
        let pages = guest.pages();
        let mut tracked = TrackedGuest {
            guest,
            replica: vec![0; pages * PAGE_BYTES],
            dirty: PageSet::new(pages),
            state: vec![0; DEVICE_STATE_MAX_BYTES],
        };
        track(&mut tracked.guest);
        for page in tracked.differing() {
            tracked.dirty.insert(page..page + 1);
        }
        tracked.capture();

        tracked.guest.resume().expect("boot");
        let console = &spec.machine.console_log;
        let mut seen = 0;
        eventually("the guest is up", || {
            seen += tracked.checkpoint();
            thread::sleep(Duration::from_millis(50));
            let text = fs::read(console).unwrap_or_default();
            String::from_utf8_lossy(&text)
                .contains("READY")
                .then_some(())
        });
        let hot_pages = |tracked: &TrackedGuest| {
            let counts = tracked.guest.tracker_counts().expect("page tables");
            counts.hot_pages + counts.compared_pages
        };
        println!("booted: {seen} pages, {} hot", hot_pages(&tracked));
        tracked.assert_replica_matches();

        // Pages written only during boot become cold while the workload continues.
        let mut scans = 0;
        eventually("the hot set shrinks", || {
            thread::sleep(Duration::from_millis(5));
            seen = tracked.checkpoint();
            scans += 1;
            (scans > 300 && seen > 0 && hot_pages(&tracked) < HOT_PAGES_MAX).then_some(())
        });
        let hot = hot_pages(&tracked);
        println!(
            "after {scans} checkpoints within {WAIT_TIMEOUT:?}: {seen} pages, {hot} hot of {pages}"
        );
        assert!(hot > 0, "the working set must stay hot");
        tracked.assert_replica_matches();
    });
}

#[test]
fn guest_with_16_gib_survives_failover() {
    with_memory(PAIR_NEEDED_MIB, |lab| {
        let [first, second] = [1, 2].map(|node| {
            let mut spec = spec(lab, node);
            spec["machine"]["memory_mib"] = json!(MEMORY_MIB);
            Engine::start(&spec)
        });
        first.promote("cold", 1).expect("cold");
        let copied = |status: &Value| status["sync_progress"]["bytes"].as_u64();
        let is_protected = |status: &Value| status["state"] == "protected";
        let mut status = first.status();
        while !is_protected(&status) {
            let before = copied(&status);
            status = first.wait_status("the initial sync progresses", |status| {
                is_protected(status) || copied(status) != before
            });
        }
        assert_failover_under_load(first, &second);
    });
}

#[test]
fn writer_with_8_gib_survives_failover_with_each_strategy() {
    for (tracker, strategy) in [("auto", "tcg"), ("auto", "kvm"), ("userfaultfd", "tcg")] {
        with_memory(2 * POOL_MIB + (3 << 10), |lab| {
            run_scenario(
                lab,
                POOL_MIB,
                &[("KEMARI_TRACKER_STRATEGY", strategy)],
                |spec| {
                    spec["machine"]["memory_mib"] = json!(POOL_MIB + 512);
                    spec["machine"]["tracker"] = json!(tracker);
                },
            );
        });
    }
}
