//! Measures the scan and copy of a checkpoint by strategy, guest size and dirty page count. It tracks this process's own
//! memory, which takes the same kernel path as QEMU's.

use std::hint::black_box;

use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use kemari_engine::guest::dirty::{PageTables, Strategy, Tracker};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::support::page_set::PageSet;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::sys::userfault::Userfault;

/// Returns a tracker, its memory and an empty dirty set.
fn tracked(strategy: Strategy, mib: usize) -> (Tracker, SharedMapping, PageSet) {
    let bytes = mib << 20;
    let file = MemoryFile::create("scanned", bytes).expect("in-memory operation succeeds");
    let ram = SharedMapping::new(&file).expect("mapping");
    let open = || Userfault::open_own().expect("userfaultfd");
    let tables = PageTables::attach(std::process::id(), [open(), open()], &file, strategy);
    let mut tracker = Tracker::PageTables(tables.expect("the kernel supports dirty tracking"));
    tracker.rearm_all().expect("armed");
    (tracker, ram, PageSet::new(bytes / PAGE_BYTES))
}

fn scan(criterion: &mut Criterion) {
    for strategy in Strategy::supported() {
        scan_with(criterion, strategy);
    }
}

fn scan_with(criterion: &mut Criterion, strategy: Strategy) {
    let mut group = criterion.benchmark_group(format!("scan/{strategy:?}"));
    for (mib, written) in [(128, 64), (256, 2500), (1024, 64), (4096, 64)] {
        let (mut tracker, mut ram, mut found) = tracked(strategy, mib);
        let pages = (mib << 20) / PAGE_BYTES;
        let name = BenchmarkId::new(format!("{mib} MiB"), format!("{written} written"));
        // The tracker guarantees only changed pages, so every write stores a new, non-zero value.
        let mut stamp = 0u64;
        let mut staging = vec![[0; PAGE_BYTES]; written];
        group.bench_function(name, |bencher| {
            // The writing itself is not measured.
            bencher.iter_custom(|times| {
                let mut total = std::time::Duration::ZERO;
                for _ in 0..times {
                    stamp += 1;
                    for page in 0..written {
                        // In runs of eight.
                        let place = page / 8 * (pages * 8 / written) + page % 8;
                        ram.copy_in(place * PAGE_BYTES, &stamp.to_le_bytes());
                    }
                    found.clear();
                    tracker.begin_pause();
                    let begin = std::time::Instant::now();
                    tracker.collect(&mut found, &mut || ()).expect("scan");
                    for (page, into) in found.runs().flatten().zip(&mut staging) {
                        tracker.capture(&ram, page * PAGE_BYTES, into);
                    }
                    total += begin.elapsed();
                    tracker.end_pause();
                    black_box(found.count());
                }
                total
            });
        });
    }
    group.finish();
}

criterion_group!(benches, scan);
criterion_main!(benches);
