//! Encodes page frames.

use std::mem;

use super::super::frame::FrameKind;
use super::super::limits::{HEADER_BYTES, PAGE_BYTES};
use super::super::page_batch::PageBatch;
use super::super::pages::is_zero;
use super::{CapturedRun, Encoder, EpochId};

impl Encoder<'_> {
    /// Adds the frames of a sealed batch to the transaction.
    pub fn batch(&mut self, batch: &PageBatch, body: &[u8]) {
        let epoch_id = self.epoch_id();
        for (kind, plain, seal) in batch.frames(body) {
            (plain.parts()).for_each(|part| self.direction.compressor.add_to_sample(part));
            let (header_at, payload) = (self.reserve_header(), seal.payload(plain));
            self.outgoing.head.extend_from_slice(payload.head);
            self.finish(
                kind,
                seal.codec,
                epoch_id,
                header_at,
                payload.bytes(),
                seal.checksum,
            );
            for range in payload.ranges {
                self.outgoing.push_body(range.clone());
            }
            self.direction.tally.add_frame(kind, seal.checksum);
        }
        self.direction.tally.pages += batch.pages();
    }

    pub(super) fn page_frames(
        &mut self,
        kind: FrameKind,
        epoch_id: EpochId,
        body: &[u8],
        runs: &[CapturedRun],
    ) {
        let mut header_at = self.open_page_frame();
        for run in runs {
            let bytes = &body[run.body_offset..][..run.pages as usize * PAGE_BYTES];
            let (pages, _) = bytes.as_chunks::<PAGE_BYTES>();
            for ((page, offset), contents) in (run.first_page..)
                .zip((run.body_offset..).step_by(PAGE_BYTES))
                .zip(pages)
            {
                let zero = is_zero(contents);
                if !self
                    .direction
                    .page_frame
                    .add(&mut self.outgoing.head, page, offset, zero)
                {
                    self.finish_pages(kind, epoch_id, header_at, body);
                    header_at = self.open_page_frame();
                    let added =
                        self.direction
                            .page_frame
                            .add(&mut self.outgoing.head, page, offset, zero);
                    assert!(added, "an empty frame has room for a page");
                }
            }
        }
        if self.direction.page_frame.is_empty() {
            self.outgoing.head.truncate(header_at);
        } else {
            self.finish_pages(kind, epoch_id, header_at, body);
        }
    }

    fn open_page_frame(&mut self) -> usize {
        self.direction.page_frame.restart();
        let header_at = self.reserve_header();
        self.outgoing.head.extend_from_slice(&[0; 4]);
        header_at
    }

    fn finish_pages(&mut self, kind: FrameKind, epoch_id: EpochId, header_at: usize, body: &[u8]) {
        let frame = &mut self.direction.page_frame;
        frame.close_run(&mut self.outgoing.head);
        let table = &mut self.outgoing.head[header_at + HEADER_BYTES..];
        table[..4].copy_from_slice(&frame.runs().to_le_bytes());
        let ranges = mem::take(&mut frame.ranges);
        let pages = frame.pages();
        self.finish_bulk(kind, epoch_id, header_at, body, &ranges);
        self.direction.page_frame.ranges = ranges;
        if kind == FrameKind::Pages {
            self.direction.tally.pages += pages;
        }
    }
}
