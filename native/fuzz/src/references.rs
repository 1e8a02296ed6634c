//! A seed with every frame that the primary sends for references.

use kemari_engine::disk::Writes;
use kemari_engine::wire::limits::PAGE_BYTES;
use kemari_engine::wire::references::{BlockHasher, ReadRequest, Reference};
use kemari_engine::wire::{ControlKind, Known, Outgoing, PageBatch, SendState, TransactionHeader};

use crate::ports::{PAGES, REFERENCE_KEY};

/// Page 20 refers to an early write. A disk write refers to that page and to the window.
pub fn third_epoch() -> Vec<u8> {
    let (mut direction, mut outgoing, mut wire) = (SendState::new(), Outgoing::new(), Vec::new());
    let mut encoder = direction.encoder(&mut outgoing);
    let block = [5; PAGE_BYTES];
    let digest = BlockHasher::new(REFERENCE_KEY).digest(&block);
    let refer = |source: usize| {
        Some(Reference {
            source: source.try_into().ok()?,
            digest,
        })
    };
    encoder.blocks(1, [(digest, block.to_vec().into())].into_iter());
    let read = ReadRequest {
        disk: 0,
        blocks: 2,
        offset: 512,
    };
    encoder.control(ControlKind::ReadRequest, 1, 0, &read.encode());

    encoder.begin(1, 3, &TransactionHeader::default());
    let mut batch = PageBatch::default();
    batch.restart();
    batch.add(20, 0, &block, Known::Nothing, || refer(PAGES));
    batch.seal(&block, None);
    encoder.batch(&batch, &block);
    encoder.device_state(&block, 0..90, None);
    let mut writes = Writes::new(1);
    writes.write(0, 0, block.repeat(3).into());
    encoder.disk_writes_with(&writes, |_| vec![None, refer(PAGES), refer(20)]);
    encoder.commit();
    (outgoing.write_to(&mut wire, &block)).expect("in-memory operation succeeds");
    wire
}
