//! Measures the secondary's path: verifying frames, assembling the transaction and applying it to RAM.

mod common;

use std::hint::black_box;

use common::{Capture, Contents, GUEST_PAGES};
use criterion::{BatchSize, BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use kemari_engine::limits::{PAGE_BYTES, Sizes};
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kemari_engine::wire::{
    Assembler, CompleteTransaction, Content, FrameReader, Outgoing, PageBatch, Progress, SendState,
    Step, TransactionHeader,
};

/// Encodes the first transaction of a connection.
fn transaction(capture: &Capture) -> Vec<u8> {
    let mut direction = SendState::new();
    let mut outgoing = Outgoing::new();
    let mut encoder = direction.encoder(&mut outgoing);
    encoder.begin(1, 1, &TransactionHeader::default());
    capture.encode_pages(&mut encoder, &mut PageBatch::default());
    encoder.device_state(&capture.body, capture.device_state.clone(), None);
    encoder.outputs([[0x55; 100].as_slice()]);
    encoder.commit();
    let mut wire = Vec::new();
    let written = outgoing.write_to(&mut wire, &capture.body);
    assert_eq!(
        written.expect("in-memory operation succeeds"),
        Progress::Done
    );
    wire
}

/// Applies pages as the replica does. The replica's other state is small and omitted here.
fn write(ram: &mut SharedMapping, transaction: CompleteTransaction<'_>) {
    let offset_of =
        |page: u64| usize::try_from(page).expect("the value fits the integer type") * PAGE_BYTES;
    for run in transaction.runs() {
        let offset = offset_of(run.first_page);
        match run.content {
            Content::Raw(bytes) => ram.copy_in(offset, bytes),
            Content::Zero => ram.zero(offset, run.pages as usize * PAGE_BYTES),
        }
    }
    for delta in transaction.deltas() {
        for (offset, bytes) in delta.pieces() {
            ram.copy_in(offset_of(delta.page) + offset, bytes);
        }
    }
}

fn apply(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("apply");
    for pages in [64, 2500] {
        for contents in Contents::ALL {
            let wire = transaction(&Capture::new(pages, contents));
            let bytes =
                usize::try_from(GUEST_PAGES).expect("the value fits the integer type") * PAGE_BYTES;
            let file = MemoryFile::create("applied", bytes).expect("create the RAM file");
            let mut ram = SharedMapping::new(&file).expect("mapping");
            let mut assembly = Assembler::new(GUEST_PAGES, Sizes::FULL.assembly_bytes);
            group.throughput(Throughput::Bytes((pages * PAGE_BYTES) as u64));
            group.bench_function(BenchmarkId::new(contents.name(), pages), |bencher| {
                bencher.iter_batched(
                    // Every transaction is the first of a connection.
                    FrameReader::new,
                    |mut reader| {
                        let mut socket = wire.as_slice();
                        assembly.expect(1, 1);
                        loop {
                            reader
                                .fill(&mut socket)
                                .expect("in-memory operation succeeds");
                            while let Some(frame) = reader.next().expect("decode a frame") {
                                let step = assembly.feed(&frame.header, frame.payload);
                                if step.expect("the frame is accepted") == Step::Complete {
                                    let whole = assembly
                                        .transaction()
                                        .expect("the transaction is complete");
                                    write(&mut ram, whole);
                                    assembly.reset();
                                    return black_box(reader);
                                }
                            }
                        }
                    },
                    BatchSize::SmallInput,
                );
            });
        }
    }
    group.finish();
}

criterion_group!(benches, apply);
criterion_main!(benches);
