//! Times the bitmap handling of one checkpoint, without KVM: `cargo run --release -p kemari-dirty-log --example bitmap_scan`.
//!
//! A copy stands in for each ioctl. The guest has dirtied 1,000 pages that are spread over all its RAM.

use std::hint::black_box;
use std::time::Instant;

use kemari_dirty_log::SlotLog;

const PAGES_PER_GIB: usize = 1 << 18;
const DIRTY_PAGES: usize = 1000;
const ROUNDS: usize = 101;

fn main() {
    for gib in [2, 16, 256] {
        let pages = gib * PAGES_PER_GIB;
        // KVM has a second slot for system management mode, which stays clean.
        let slots = || [SlotLog::new(0..pages), SlotLog::new(0..pages)];
        let (mut in_kernel, mut logs) = (slots(), slots());
        // Untouched memory would be the kernel's single page of zeros, which is always in the CPU's cache.
        for log in &mut in_kernel {
            log.buffer().fill(black_box(0));
        }
        for page in (0..pages).step_by(pages / DIRTY_PAGES) {
            in_kernel[0].insert(page..page + 1);
        }
        let mut cleared = in_kernel[0].buffer().to_vec();
        let mut times = [(); ROUNDS].map(|()| {
            let began = Instant::now();
            let mut runs = Vec::new();
            for (log, source) in logs.iter_mut().zip(&mut in_kernel) {
                log.buffer().copy_from_slice(source.buffer());
                runs.extend(log.runs());
            }
            for log in &mut logs {
                for run in &runs {
                    log.select(run.clone());
                }
                log.take_selected(|_, bits| cleared[..bits.len()].copy_from_slice(bits));
            }
            black_box(&cleared);
            began.elapsed()
        });
        times.sort_unstable();
        let [low, median, high] = [10, 50, 90].map(|percent| times[ROUNDS * percent / 100]);
        println!("{gib} GiB: {median:.1?} (10th to 90th percentile: {low:.1?} to {high:.1?})");
    }
}
