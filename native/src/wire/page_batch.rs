//! Some pages of a transaction, as the payloads of one `Pages`, one `Deltas` and one `References` frame. A batch does not
//! depend on the connection, so any thread can encode it.

use super::compression::{Codec, PayloadCompressor};
use super::deltas::{Base, DeltaFrame, Difference};
use super::frame::FrameKind;
use super::limits::{PAGE_BYTES, PATCH_MAX_BLOCKS};
use super::page_frame::PageFrame;
use super::pages::is_zero;
use super::payload::Payload;
use super::references::{PAGE_REFERENCE_BYTES, Reference};

/// What is known about the secondary's version of a page.
#[derive(Debug, Clone, Copy)]
pub enum Known<'a> {
    /// Nothing.
    Nothing,
    /// Its contents.
    Contents(Base<'a>),
    /// The blocks in which it differs.
    Blocks {
        /// Its [`page_hash`](super::page_hash).
        hash: u64,
        /// One bit for each block, lowest first.
        changed: u16,
    },
}

/// How a page has joined a batch.
#[derive(Debug, Clone, Copy)]
pub struct Added {
    /// Its encoded size.
    pub bytes: usize,
    /// It is neither zero nor a delta.
    pub is_new: bool,
}

/// The form in which a payload is sent.
#[derive(Debug, Default)]
pub(super) struct Seal {
    pub(super) codec: Option<Codec>,
    pub(super) checksum: u64,
    compressed: Vec<u8>,
}

impl Seal {
    pub(super) fn payload<'a>(&'a self, plain: Payload<'a>) -> Payload<'a> {
        (self.codec).map_or(plain, |_| Payload::contiguous(&self.compressed))
    }
}

/// The uncompressed payloads.
#[derive(Debug, Default)]
struct Plain {
    table: Vec<u8>,
    whole: PageFrame,
    deltas: DeltaFrame,
    references: Vec<u8>,
}

impl Plain {
    fn payloads<'a>(&'a self, body: &'a [u8]) -> impl Iterator<Item = (FrameKind, Payload<'a>)> {
        let (head, ranges) = (&self.table, &self.whole.ranges);
        let whole =
            (self.whole.pages() > 0).then_some((FrameKind::Pages, Payload { head, body, ranges }));
        let deltas = (self.deltas.payload()).map(|it| (FrameKind::Deltas, Payload::contiguous(it)));
        let references = (!self.references.is_empty())
            .then(|| (FrameKind::References, Payload::contiguous(&self.references)));
        whole.into_iter().chain(deltas).chain(references)
    }
}

/// Holds up to [`MAX_RAW_PAGES_PER_FRAME`](super::limits::MAX_RAW_PAGES_PER_FRAME) pages. Its buffers are reused.
#[derive(Debug, Default)]
pub struct PageBatch {
    plain: Plain,
    seals: [Seal; 3],
    compressor: PayloadCompressor,
}

impl PageBatch {
    /// Starts an empty batch.
    pub fn restart(&mut self) {
        self.plain.table.resize(4, 0);
        self.plain.whole.restart();
        self.plain.deltas.restart();
        self.plain.references.clear();
    }

    /// Adds the page at `offset` in the body. The page numbers must ascend. `refer` is asked for a page that would be sent whole.
    ///
    /// # Panics
    /// If the batch is full.
    pub fn add(
        &mut self,
        page: u64,
        offset: usize,
        contents: &[u8; PAGE_BYTES],
        known: Known<'_>,
        refer: impl FnOnce() -> Option<Reference>,
    ) -> Added {
        let (
            Plain {
                table,
                whole,
                deltas,
                references,
            },
            zero,
        ) = (&mut self.plain, is_zero(contents));
        let size = |deltas: &DeltaFrame| deltas.payload().map_or(0, <[u8]>::len);
        let before = size(deltas);
        let is_delta = match known {
            Known::Contents(base) if !zero => deltas.add(page, base, contents) != Difference::Whole,
            Known::Blocks { hash, changed }
                if !zero && changed.count_ones() <= PATCH_MAX_BLOCKS =>
            {
                deltas.add_blocks(page, hash, changed, contents);
                true
            }
            _ => false,
        };
        let is_new = !is_delta && !zero;
        let bytes = if is_delta {
            size(deltas) - before
        } else if let Some(reference) = is_new.then(refer).flatten() {
            references.extend_from_slice(&page.to_le_bytes());
            reference.encode(references);
            PAGE_REFERENCE_BYTES
        } else {
            assert!(whole.add(table, page, offset, zero), "the batch is full");
            if zero { 0 } else { PAGE_BYTES }
        };
        Added { bytes, is_new }
    }

    /// Compresses the payloads and computes their checksums. No page may follow.
    pub fn seal(&mut self, body: &[u8], codec: Option<Codec>) {
        let Plain { table, whole, .. } = &mut self.plain;
        whole.close_run(table);
        table[..4].copy_from_slice(&whole.runs().to_le_bytes());
        self.compressor.choose(codec);
        for ((kind, plain), seal) in self.plain.payloads(body).zip(&mut self.seals) {
            seal.codec = None;
            if kind.may_be_compressed()
                && self.compressor.wants(plain.bytes())
                && let Some((codec, payload)) = self.compressor.compress_parts(plain.parts())
            {
                seal.codec = Some(codec);
                payload.clone_into(&mut seal.compressed);
            }
            seal.checksum = seal.payload(plain).checksum();
        }
    }

    pub(super) fn frames<'a>(
        &'a self,
        body: &'a [u8],
    ) -> impl Iterator<Item = (FrameKind, Payload<'a>, &'a Seal)> {
        (self.plain.payloads(body).zip(&self.seals))
            .map(|((kind, plain), seal)| (kind, plain, seal))
    }

    pub(super) fn pages(&self) -> u64 {
        let references = (self.plain.references.len() / PAGE_REFERENCE_BYTES) as u64;
        self.plain.whole.pages() + u64::from(self.plain.deltas.count()) + references
    }
}
