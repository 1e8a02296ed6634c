//! Synthetic checkpoints for the benchmarks.

// No benchmark uses every item.
#![allow(dead_code)]

use std::ops::Range;

use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::wire::{Base, CapturedRun, Encoder, Known, PageBatch, page_hash};

/// Pages of the guest.
pub const GUEST_PAGES: u64 = 65_536;
/// Size of a small machine's device state.
const DEVICE_STATE_BYTES: usize = 24 << 10;
/// Runs of up to four pages that fill one batch.
const RUNS_PER_BATCH: usize = 64;

/// The contents of an epoch's dirty pages.
#[derive(Debug, Clone, Copy)]
pub enum Contents {
    /// Unrelated to the secondary's pages.
    New,
    /// A few bytes differ from what the secondary has.
    Changed,
    /// All zeros.
    Zero,
}

impl Contents {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::New, Self::Changed, Self::Zero];

    /// The label in the benchmark report.
    pub fn name(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Changed => "changed",
            Self::Zero => "zero",
        }
    }
}

/// A captured epoch in the staging area.
pub struct Capture {
    /// Pages, and the device state after them.
    pub body: Vec<u8>,
    /// The guest page ranges, in short runs.
    pub runs: Vec<CapturedRun>,
    /// Position of the device state in `body`.
    pub device_state: Range<usize>,
    /// The delta base of each page.
    pub bases: Vec<u8>,
    /// The hash of each base. Empty unless the secondary has the bases.
    hashes: Vec<u64>,
}

impl Capture {
    /// Builds a checkpoint with `pages` dirty pages.
    pub fn new(pages: usize, contents: Contents) -> Self {
        let bases = noise(pages * PAGE_BYTES, 1);
        let mut body = match contents {
            Contents::New => noise(pages * PAGE_BYTES, 2),
            Contents::Changed => bases.clone(),
            Contents::Zero => vec![0; pages * PAGE_BYTES],
        };
        if matches!(contents, Contents::Changed) {
            for page in body.chunks_mut(PAGE_BYTES) {
                for place in [8, 1000, 2048, 4000] {
                    page[place] ^= 0x55;
                }
            }
        }
        let runs = (0..pages)
            .step_by(4)
            .map(|first| CapturedRun {
                // Leave gaps between runs.
                first_page: (first * 3) as u64,
                pages: u32::try_from((pages - first).min(4))
                    .expect("the value fits the integer type"),
                body_offset: first * PAGE_BYTES,
            })
            .collect();
        let device_state = body.len()..body.len() + DEVICE_STATE_BYTES;
        body.extend_from_slice(&noise(DEVICE_STATE_BYTES, 3));
        let hashes = match contents {
            Contents::Changed => bases.as_chunks().0.iter().map(page_hash).collect(),
            Contents::New | Contents::Zero => Vec::new(),
        };
        Self {
            body,
            runs,
            device_state,
            bases,
            hashes,
        }
    }

    /// Adds the pages to the open transaction, in batches as the primary does.
    pub fn encode_pages(&self, encoder: &mut Encoder<'_>, batch: &mut PageBatch) {
        let (pages, bases) = (self.body.as_chunks().0, self.bases.as_chunks().0);
        for runs in self.runs.chunks(RUNS_PER_BATCH) {
            batch.restart();
            for run in runs {
                for (page, offset) in (run.first_page..).zip(run.body_range().step_by(PAGE_BYTES)) {
                    let index = offset / PAGE_BYTES;
                    let known = self.hashes.get(index).map_or(Known::Nothing, |&hash| {
                        Known::Contents(Base {
                            bytes: &bases[index],
                            hash,
                        })
                    });
                    batch.add(page, offset, &pages[index], known, || None);
                }
            }
            batch.seal(&self.body, None);
            encoder.batch(batch, &self.body);
        }
    }
}

/// Generates pseudo-random bytes.
fn noise(bytes: usize, seed: u64) -> Vec<u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(seed);
    (0..bytes)
        .map(|_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()[3]
        })
        .collect()
}
