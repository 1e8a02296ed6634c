//! Checks that any change to a page or the device state survives delta encoding and decoding.
//!
//! Input: `{ u16 offset, u8 length, u8 value }` one or more times; writes of odd value go to the page, the others to the
//! device state, whose length the first write decides.

use kemari_engine::wire::{
    Assembler, Base, Codec, Content, DeviceBase, DeviceState, FrameReader, Known, Outgoing,
    PageBatch, Progress, SendState, Step, TransactionHeader, device_state_hash, page_hash,
};

const PAGE_BYTES: usize = 4096;

pub fn run(data: &[u8]) {
    let base = std::array::from_fn::<u8, PAGE_BYTES, _>(|at| (at / 7).to_le_bytes()[0]);
    let (mut page, mut state) = (base, base.to_vec());
    if let [low, high, ..] = data {
        state.resize(1 + usize::from(u16::from_le_bytes([*low, *high]) % 9000), 1);
    }
    let committed = base.to_vec();
    let (writes, _) = data.as_chunks::<4>();
    for [low, high, length, value] in writes {
        let target = if value % 2 == 1 {
            &mut page[..]
        } else {
            &mut state[..]
        };
        let from = usize::from(u16::from_le_bytes([*low, *high])) % target.len();
        let to = (from + usize::from(*length)).min(target.len());
        target[from..to].fill(*value);
    }
    let body = [&page[..], &state].concat();
    let (mut direction, mut outgoing, mut wire) = (SendState::new(), Outgoing::new(), Vec::new());
    let mut encoder = direction.encoder(&mut outgoing);
    let codec = [None, Some(Codec::Lz4), Some(Codec::Zstd)][data.len() % 3];
    encoder.set_codec(codec);
    encoder.begin(1, 1, &TransactionHeader::default());
    let known = Known::Contents(Base {
        bytes: &base,
        hash: page_hash(&base),
    });
    let mut batch = PageBatch::default();
    batch.restart();
    batch.add(3, 0, &page, known, || None);
    batch.seal(&body, codec);
    encoder.batch(&batch, &body);
    let device_base = DeviceBase {
        bytes: &committed,
        hash: device_state_hash(&committed),
    };
    encoder.device_state(&body, PAGE_BYTES..body.len(), Some(device_base));
    encoder.commit();
    assert_eq!(
        outgoing
            .write_to(&mut wire, &body)
            .expect("in-memory operation succeeds"),
        Progress::Done
    );
    let (mut reader, mut assembly) = (FrameReader::new(), Assembler::new(8, 1 << 20));
    assembly.expect(1, 1);
    reader
        .fill(&mut &wire[..])
        .expect("in-memory operation succeeds");
    let mut last = Step::Incomplete;
    while let Some(frame) = reader.next().expect("the encoder's output decodes") {
        last = assembly
            .feed(&frame.header, frame.payload)
            .expect("the encoder's output decodes");
    }
    assert_eq!(last, Step::Complete);
    let transaction = assembly.transaction().expect("the transaction is complete");
    let mut found = base;
    for run in transaction.runs() {
        assert_eq!((run.first_page, run.pages), (3, 1));
        match run.content {
            Content::Raw(bytes) => found.copy_from_slice(bytes),
            Content::Zero => found.fill(0),
        }
    }
    for delta in transaction.deltas() {
        assert_eq!((delta.page, delta.base_hash), (3, page_hash(&base)));
        for (offset, bytes) in delta.pieces() {
            found[offset..offset + bytes.len()].copy_from_slice(bytes);
        }
    }
    assert!(found == page);
    let mut found = committed;
    match transaction.device_state() {
        DeviceState::Whole(bytes) => found = bytes.to_vec(),
        DeviceState::Delta(delta) => delta.apply(&mut found),
    }
    assert!(found == state);
}

pub fn seeds() -> Vec<Vec<u8>> {
    vec![
        vec![0, 16, 8, 2, 100, 0, 4, 1],
        vec![0xff, 0x0f, 255, 9, 0, 8, 200, 3, 9, 9, 100, 4, 1],
        [
            [0, 0, 255, 1],
            [255, 0, 255, 1],
            [0, 8, 255, 1],
            [0, 1, 255, 2],
        ]
        .concat(),
    ]
}
