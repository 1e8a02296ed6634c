//! Accesses an engine's guest RAM through `/proc`.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::thread;
use std::time::Duration;

use kemari_engine::selftest::ram;
use serde_json::json;

use super::engine::Engine;
use super::eventually;
use super::proxy::Proxy;

const PAGE_BYTES: usize = 4096;

/// A copy of the guest's RAM.
pub struct Ram(Vec<u8>);

impl Ram {
    /// Reads the memory file that the engine shares with its QEMU.
    pub fn of(engine: &Engine) -> Self {
        Self::read(&file_of(engine))
    }

    fn read(file: &File) -> Self {
        Self(ram::read(file).expect("read guest RAM"))
    }

    /// The page numbers that differ from `other`.
    pub fn differing_pages(&self, other: &Self) -> Vec<usize> {
        ram::differing_pages(&self.0, &other.0)
    }

    /// Corrupts one byte of `page` without notifying the engine.
    pub fn corrupt(engine: &Engine, page: usize) {
        let (file, at) = (file_of(engine), (page * PAGE_BYTES + 8) as u64);
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).expect("read guest RAM");
        file.write_all_at(&[!byte[0]], at).expect("write guest RAM");
    }

    /// Fails if a page differs, naming the first ones.
    pub fn assert_equal(&self, other: &Self, what: &str) {
        assert_eq!(self.0.len(), other.0.len(), "{what}");
        let different = self.differing_pages(other);
        assert!(
            different.is_empty(),
            "{what}: {} of {} pages differ, first {:?}",
            different.len(),
            self.0.len() / PAGE_BYTES,
            &different[..different.len().min(8)]
        );
    }

    /// Pages that are not all zero.
    pub fn used_pages(&self) -> usize {
        let is_used = |page: &&[u8]| page.iter().any(|&byte| byte != 0);
        self.0.chunks(PAGE_BYTES).filter(is_used).count()
    }
}

fn file_of(engine: &Engine) -> File {
    ram::open(engine.pid()).expect("open guest RAM")
}

/// Switches over and compares RAM while the guest is paused on both nodes. `proxy` must be in front of `second`.
/// Returns the number of nonzero pages.
pub fn switch_over_with_equal_ram(
    first: &Engine,
    second: &Engine,
    proxy: &Proxy,
    generation: u64,
) -> usize {
    // Open the files first. On a busy host, the primary may time out and discard its RAM before the comparison ends.
    let (our_file, their_file) = (file_of(first), file_of(second));
    proxy.withhold_handover_ack();
    let demotion = first.command_async(json!({"command": "demote", "timeout_ms": 90_000}));
    eventually("the guest is offered", || proxy.offered().then_some(()));
    second.wait_state("handed-over");
    let (ours, theirs) = (Ram::read(&our_file), Ram::read(&their_file));
    ours.assert_equal(&theirs, "primary and secondary, in sync");
    // Verify that the guest is paused.
    thread::sleep(Duration::from_millis(100));
    ours.assert_equal(&Ram::read(&our_file), "a guest that is stopped");
    // The ack is lost. The target may be running the guest, so the source must not resume it.
    proxy.heal();
    let outcome = demotion.join().expect("thread").expect("demote");
    assert_eq!(outcome["demoted"], "discarded");
    first.wait_state("empty");
    second.promote("hot", generation).expect("promote");
    ours.used_pages()
}
