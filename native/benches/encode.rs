//! Measures the encoding of a checkpoint from `Begin` to `Commit`, without socket I/O.

mod common;

use std::hint::black_box;

use common::{Capture, Contents};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::wire::{Outgoing, PageBatch, SendState, TransactionHeader};

fn encode(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("encode");
    for pages in [64, 2500] {
        for contents in Contents::ALL {
            let capture = Capture::new(pages, contents);
            let mut batch = PageBatch::default();
            let mut direction = SendState::new();
            let mut outgoing = Outgoing::new();
            let mut epoch = 0;
            group.throughput(Throughput::Bytes((pages * PAGE_BYTES) as u64));
            group.bench_function(BenchmarkId::new(contents.name(), pages), |bencher| {
                bencher.iter(|| {
                    epoch += 1;
                    outgoing.clear();
                    let mut encoder = direction.encoder(&mut outgoing);
                    encoder.begin(1, epoch, &TransactionHeader::default());
                    capture.encode_pages(&mut encoder, &mut batch);
                    encoder.device_state(&capture.body, capture.device_state.clone(), None);
                    encoder.outputs([[0x55; 100].as_slice()]);
                    encoder.commit();
                    black_box(outgoing.pending_bytes())
                });
            });
        }
    }
    group.finish();
}

criterion_group!(benches, encode);
criterion_main!(benches);
