//! Sends checkpoints through the encoder to a copy of RAM.

use super::*;
use crate::checkpoint::staging::each_run;
use crate::limits::PAGE_BYTES;
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::wire::{
    Assembler, Codec, Content, FrameReader, Outgoing, SendState, TransactionHeader, page_hash,
};

const PAGES: usize = 4096;
const SIZES: Sizes = Sizes {
    delta_cache_pages: 64,
    batch_pages: 16,
    ..Sizes::FULL
};

struct Pair {
    guest: SharedMapping,
    replica: Vec<[u8; PAGE_BYTES]>,
    staging: Staging,
    encoder: PageEncoder,
    random: fastrand::Rng,
    has_room: bool,
}

impl Pair {
    fn new(workers: usize) -> Self {
        let file = MemoryFile::create("ram", PAGES * PAGE_BYTES).expect("memfd");
        let (mut guest, replica) = (
            SharedMapping::new(&file).expect("map"),
            vec![[1; PAGE_BYTES]; PAGES],
        );
        guest.copy_in(0, replica.as_flattened());
        Self {
            guest,
            replica,
            staging: Staging::new(SIZES).expect("staging"),
            encoder: PageEncoder::new(
                SIZES,
                PAGES,
                DeltaCache::new(SIZES).expect("cache"),
                workers,
            ),
            random: fastrand::Rng::with_seed(1),
            has_room: true,
        }
    }

    /// Makes `writes` writes of `bytes` each, and replicates them. Returns the bytes on the link for each page.
    fn checkpoint(&mut self, writes: usize, bytes: usize, codec: Option<Codec>) -> usize {
        let mut dirty = PageSet::new(PAGES);
        for _ in 0..writes {
            let (page, value) = (self.random.usize(..PAGES), self.random.u8(..64));
            let offset = page * PAGE_BYTES + self.random.usize(..=PAGE_BYTES - bytes);
            self.guest.copy_in(offset, &vec![value; bytes]);
            dirty.insert(page..page + 1);
        }
        (self.staging).copy(
            each_run(|offset, into| self.guest.copy_out(offset, into)),
            &dirty,
            0,
            PAGES,
        );
        self.encoder.copy_neighbours(&self.guest, &dirty);
        let (mut state, mut outgoing, body) =
            (SendState::new(), Outgoing::new(), self.staging.body());
        let mut frames = state.encoder(&mut outgoing);
        frames.begin(1, 1, &TransactionHeader::default());
        let creates_digests = self.encoder.prepare(&self.staging, |_| self.has_room);
        (self.encoder).encode(&self.staging, codec, creates_digests, |batch| {
            frames.batch(batch, body);
        });
        frames.device_state(body, 0..1, None);
        frames.commit();
        let mut stream = Vec::new();
        outgoing.write_to(&mut stream, body).expect("write");
        self.encoder.update_cache(&self.staging);
        self.receive(&stream);
        stream.len() / dirty.count()
    }

    fn receive(&mut self, mut stream: &[u8]) {
        let (mut reader, mut assembler) =
            (FrameReader::new(), Assembler::new(PAGES as u64, 1 << 30));
        assembler.expect(1, 1);
        while !stream.is_empty() {
            reader.fill(&mut stream).expect("read");
            while let Some(frame) = reader.next().expect("a valid frame") {
                assembler
                    .feed(&frame.header, frame.payload)
                    .expect("a valid transaction");
            }
        }
        let (transaction, index) = (assembler.transaction().expect("complete"), |page| {
            usize::try_from(page).expect("small")
        });
        for run in transaction.runs() {
            let pages =
                self.replica[index(run.first_page)..][..run.pages as usize].as_flattened_mut();
            match run.content {
                Content::Raw(bytes) => pages.copy_from_slice(bytes),
                Content::Zero => pages.fill(0),
            }
        }
        for delta in transaction.deltas() {
            let page = &mut self.replica[index(delta.page)];
            assert_eq!(page_hash(page), delta.base_hash);
            (delta.pieces())
                .for_each(|(at, bytes)| page[at..][..bytes.len()].copy_from_slice(bytes));
        }
        assert!(!self.guest.differs(0, self.replica.as_flattened()));
    }
}

#[test]
fn workers_send_the_same_bytes_as_one_thread() {
    let [alone, helped] = [0, 3].map(|workers| {
        let (mut pair, mut sizes) = (Pair::new(workers), Vec::new());
        for codec in [None, Some(Codec::Lz4), Some(Codec::Zstd)] {
            for (writes, bytes) in [(3000, 8), (5, 8), (70, 4096), (2000, 2800), (97, 3300)] {
                sizes.push(pair.checkpoint(writes, bytes, codec));
            }
        }
        assert_eq!(pair.encoder.pool.get().is_some(), workers > 0);
        sizes
    });
    assert_eq!(alone, helped);
}

#[test]
fn scattered_writes_cost_a_tenth_of_a_page_before_most_pages_were_sent() {
    let mut pair = Pair::new(0);
    let sizes = [(); 12].map(|()| pair.checkpoint(100, 8, None));
    assert!(
        sizes[0] > PAGE_BYTES && sizes[11] < PAGE_BYTES / 10,
        "{sizes:?}"
    );
    assert!(pair.checkpoint(20_000, 1, None) < PAGE_BYTES / 3);
}

#[test]
fn small_checkpoints_and_a_full_host_get_no_digests_and_no_threads() {
    let mut pair = Pair::new(3);
    for _ in 0..10 {
        pair.checkpoint(SIZES.scattered_pages - 1, 8, None);
    }
    assert!(pair.encoder.pool.get().is_none());
    pair.has_room = false;
    pair.checkpoint(1000, 8, None);
    assert!(pair.encoder.digests.is_none());
}

#[test]
fn rewritten_pages_lose_their_digests_until_small_writes_return() {
    let mut pair = Pair::new(0);
    pair.checkpoint(20_000, 8, None);
    for _ in 0..4 {
        pair.checkpoint(4000, PAGE_BYTES, None);
    }
    assert!(pair.encoder.digests.as_ref().expect("digests").count() < PAGES / 2);
    let sizes = [(); 30].map(|()| pair.checkpoint(100, 8, None));
    assert!(sizes[29] < PAGE_BYTES / 10, "{sizes:?}");
}
