//! Encodes the staged pages of a checkpoint against what the secondary has.
//!
//! | The page | Sent as |
//! |---|---|
//! | Is in the delta cache | Its changed words |
//! | Has block digests | Its changed blocks |
//! | Has neither, and equals a block that the secondary has | A reference |
//! | Is none of these | A whole page |
//!
//! The digests change while a checkpoint is encoded. That is safe, because a failed transaction closes the connection, and each
//! connection starts without bases.

mod lane;
mod neighbours;
#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::sync::mpsc;

use rayon::{ThreadPool, ThreadPoolBuilder};

use self::lane::{Input, Lane};
use self::neighbours::Neighbours;
use super::block_digests::{BlockDigests, PageDigests};
use super::{DeltaCache, ReferenceIndex, Staging};
use crate::guest::Ram;
use crate::limits::Sizes;
use crate::support::fault::{Fault, is_injected};
use crate::support::page_set::PageSet;
use crate::sys::affinity;
use crate::wire::{Codec, PageBatch};

/// A checkpoint with fewer batches wakes no worker.
const PARALLEL_MIN_BATCHES: usize = 4;

/// A guest that rewrites whole pages gains nothing from digests. If fewer than one page in this many gains, that many
/// checkpoints create none.
const WASTE_FACTOR: usize = 16;

/// The pages of a checkpoint that were not in the delta cache. Their number grows with the guest's run time.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewPages {
    /// Their number.
    pub count: usize,
    /// Their estimated cost.
    pub cost: usize,
    /// The estimated cost of all pages, in the same unit.
    pub total_cost: usize,
    /// The pages that were sent as references.
    pub references: usize,
}

/// Owns the delta bases and the encoding workers.
#[derive(Debug)]
pub struct PageEncoder {
    sizes: Sizes,
    guest_pages: usize,
    cache: DeltaCache,
    /// `None` until a checkpoint needs digests.
    digests: Option<BlockDigests>,
    neighbours: Neighbours,
    /// `None` unless the secondary allows references on this connection.
    pub references: Option<ReferenceIndex>,
    /// The checkpoints that still create no digests.
    resting: usize,
    pages: Vec<(usize, usize)>,
    /// The workers fill one set of lanes while the caller sends the other.
    lanes: [Vec<Lane>; 2],
    workers: usize,
    pool: OnceCell<Option<ThreadPool>>,
}

impl PageEncoder {
    /// The threads of the `workers` start with the first large checkpoint.
    pub fn new(sizes: Sizes, guest_pages: usize, cache: DeltaCache, workers: usize) -> Self {
        Self {
            sizes,
            guest_pages,
            cache,
            digests: None,
            resting: 0,
            neighbours: Neighbours::default(),
            references: None,
            pages: Vec::new(),
            lanes: Default::default(),
            workers,
            pool: OnceCell::new(),
        }
    }

    /// The delta cache.
    pub fn cache(&self) -> &DeltaCache {
        &self.cache
    }

    /// Whether the host has CPUs for further threads.
    pub fn has_workers(&self) -> bool {
        self.workers > 0
    }

    /// Adds the staged checkpoint to the delta cache.
    pub fn update_cache(&mut self, staging: &Staging) {
        self.cache.note(staging.body(), staging.runs());
        self.cache.store_device_state(staging.device_state());
    }

    /// Returns the unused memory of the delta cache and of the neighbours.
    pub fn release_unused(&mut self) {
        self.cache.release_unused();
        self.neighbours.release_unused();
    }

    /// Forgets all bases.
    pub fn forget(&mut self) {
        self.cache.forget();
        self.neighbours.clear();
        if let Some(digests) = &mut self.digests
            && !is_injected(Fault::KeepDigestsOfLostLink)
        {
            digests.clear();
        }
    }

    /// Forgets the base of `page`, so that it is sent whole.
    pub fn forget_page(&mut self, page: usize) {
        self.cache.forget_page(page as u64);
        if let Some(index) = &mut self.references {
            index.forget_page(page);
        }
        if let Some(digests) = &mut self.digests {
            digests.set(page, None);
        }
    }

    /// Copies unchanged pages of the paused guest, for which [`PageEncoder::encode`] then creates digests.
    pub fn copy_neighbours(&mut self, ram: &impl Ram, checkpoint: &PageSet) {
        if let Some(digests) = &self.digests {
            self.neighbours.copy(ram, checkpoint, digests);
        }
    }

    /// Encodes the staged pages, and passes the batches to `send` in order. `creates_digests` is the result of
    /// [`PageEncoder::prepare`].
    pub fn encode(
        &mut self,
        staging: &Staging,
        codec: Option<Codec>,
        creates_digests: bool,
        mut send: impl FnMut(&PageBatch),
    ) -> NewPages {
        let batch_pages = self.sizes.batch_pages;
        let is_large = self.pages.len() >= PARALLEL_MIN_BATCHES * batch_pages;
        let pool = (is_large && self.workers > 0)
            .then(|| self.pool.get_or_init(|| start(self.workers)).as_ref())
            .flatten();
        let width = pool.map_or(1, ThreadPool::current_num_threads);
        let [filling, full] = &mut self.lanes;
        let (mut new, mut gains, mut unsent) = (NewPages::default(), 0, 0);
        let mut wasted = 0;
        for pages in self.pages.chunks(width * batch_pages) {
            let (body, cache, digests) = (staging.body(), &self.cache, self.digests.as_ref());
            let input = Input {
                body,
                cache,
                digests,
                creates_digests,
                references: self.references.as_ref().filter(|index| index.is_on),
                codec,
            };
            filling.resize_with(filling.len().max(width), Lane::default);
            let filled = if let Some(pool) = pool {
                pool.in_place_scope(|scope| {
                    let (busy, all_done) = mpsc::channel::<()>();
                    for (lane, pages) in filling.iter_mut().zip(pages.chunks(batch_pages)) {
                        let busy = busy.clone();
                        scope.spawn(move |_| {
                            lane.encode(input, pages);
                            drop(busy);
                        });
                    }
                    full[..unsent].iter().for_each(|lane| send(&lane.batch));
                    // The scope would wait by yielding, because this thread may belong to the pool of `sys::helpers`.
                    drop(busy);
                    let _ = all_done.recv();
                });
                std::mem::swap(filling, full);
                unsent = pages.len().div_ceil(batch_pages);
                &full[..unsent]
            } else {
                filling[0].encode(input, pages);
                send(&filling[0].batch);
                &filling[..1]
            };
            for outcome in filled.iter().flat_map(|lane| &lane.outcomes) {
                new.total_cost += outcome.cost;
                new.references += usize::from(outcome.named_source.is_some());
                if let Some((index, source)) = self.references.as_mut().zip(outcome.named_source) {
                    index.note_named(source);
                }
                if let Some((index, digest)) = self.references.as_mut().zip(outcome.source_digest) {
                    index.set_page(outcome.page, &digest);
                }
                wasted += usize::from(outcome.has_wasted);
                gains += usize::from(outcome.has_gained);
                if !outcome.is_cached {
                    (new.count, new.cost) = (new.count + 1, new.cost + outcome.cost);
                }
                let Some(digests) = &mut self.digests else {
                    continue;
                };
                if creates_digests && !outcome.is_cached && !digests.has(outcome.page) {
                    self.neighbours.propose(outcome.page);
                }
                if outcome.digests.is_some() || !is_injected(Fault::KeepOldDigests) {
                    digests.set(outcome.page, outcome.digests);
                }
            }
        }
        full[..unsent].iter().for_each(|lane| send(&lane.batch));
        // Only a guest that gains from its digests gets more of them in advance.
        if wasted > WASTE_FACTOR * gains.max(1) {
            (self.resting, gains) = (WASTE_FACTOR, 0);
        }
        self.neighbours.accept(gains);
        new
    }

    /// Selects the staged pages for [`PageEncoder::encode`]. Returns whether they should all get digests. `has_room` decides
    /// whether the digests may take that many more bytes.
    pub fn prepare(&mut self, staging: &Staging, has_room: impl FnOnce(usize) -> bool) -> bool {
        self.pages.clear();
        self.pages.extend(staging.staged_pages());
        // A lane must not refer to the old contents of a page that another lane is encoding.
        if let Some(index) = &mut self.references {
            for (page, _) in &self.pages {
                index.forget_page(*page);
            }
        }
        if let Some(digests) = &mut self.digests {
            self.neighbours.store(digests);
        }
        let mut misses =
            (self.pages.iter()).filter(|&&(page, _)| self.cache.base(page as u64).is_none());
        let missing = self.guest_pages - self.digests.as_ref().map_or(0, BlockDigests::count);
        self.resting = self.resting.saturating_sub(1);
        let is_wanted = self.resting == 0
            && misses.nth(self.sizes.scattered_pages - 1).is_some()
            && has_room(missing * size_of::<PageDigests>());
        if is_wanted && self.digests.is_none() {
            self.digests = BlockDigests::new(self.guest_pages).ok();
        }
        is_wanted
    }
}

fn start(workers: usize) -> Option<ThreadPool> {
    let builder = ThreadPoolBuilder::new()
        .num_threads(workers)
        .start_handler(|_| affinity::leave_isolation());
    let pool = builder
        .thread_name(|index| format!("encode-{index}"))
        .build();
    pool.inspect_err(|error| tracing::warn!(%error, "failed to start the encoding workers; encoding on one thread")).ok()
}
