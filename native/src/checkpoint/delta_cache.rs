//! The delta cache: the secondary's committed versions of hot pages and of the device state.
//!
//! The primary updates the cache from each transaction before it starts the next. The secondary commits them in order, so it
//! has every base that a transaction uses. A failed transaction closes the connection. Each connection starts with an empty
//! cache.
//!
//! Deltas are always on. Comparing a page costs a fraction of encrypting, sending and receiving it, even on a fast link. A single
//! epoch could not probe the saving either, because the cache needs many epochs to fill.

use std::io;

use crate::limits::{DELTA_CACHE_PAGES, PAGE_BYTES, Sizes};
use crate::sys::private_memory::PrivateBuffer;
use crate::wire::{Base, CapturedRun, DeviceBase, device_state_hash, page_hash};

/// Associativity of the cache.
const WAYS: usize = 4;
/// The most pages that one epoch evicts. A guest that writes all over its RAM would otherwise thrash the cache.
const EVICTIONS_MAX: usize = 64;

#[derive(Debug, Clone, Copy, Default)]
struct Entry {
    page: Option<u64>,
    hash: u64,
    /// Value of the cache's epoch counter when the page was last written.
    written_at: u64,
}

/// A set-associative page cache that evicts the least recently written page.
#[derive(Debug)]
pub struct DeltaCache {
    contents: PrivateBuffer,
    entries: Box<[Entry]>,
    now: u64,
    /// The value of `now` at the last [`Self::release_unused`].
    released_at: u64,
    device_state: Vec<u8>,
    device_state_hash: Option<u64>,
}

impl DeltaCache {
    /// Maps the cache, which takes memory as it fills.
    ///
    /// # Errors
    /// If the allocation fails.
    pub fn new(sizes: Sizes) -> io::Result<Self> {
        let pages = sizes.delta_cache_pages;
        Ok(Self {
            contents: PrivateBuffer::lazy(pages * PAGE_BYTES)?,
            entries: vec![Entry::default(); pages].into_boxed_slice(),
            now: 0,
            released_at: 0,
            device_state: Vec::with_capacity(sizes.device_state_bytes),
            device_state_hash: None,
        })
    }

    /// Clears the cache. Call this whenever the secondary's contents may differ from it.
    pub fn forget(&mut self) {
        self.device_state_hash = None;
        if self.now > 0 {
            self.entries.fill(Entry::default());
            self.contents.release(0..self.entries.len());
            (self.now, self.released_at) = (0, 0);
        }
    }

    /// Evicts the pages that were not written since the last call, and returns their memory.
    ///
    /// Only a cache of the minimum size does that. A larger one is a small share of its guest, and refilling it would load the link.
    pub fn release_unused(&mut self) {
        if self.entries.len() > DELTA_CACHE_PAGES {
            return;
        }
        let since = std::mem::replace(&mut self.released_at, self.now);
        for (slot, entry) in self.entries.iter_mut().enumerate() {
            if entry.page.is_some() && entry.written_at <= since {
                *entry = Entry::default();
                self.contents.release(slot..slot + 1);
            }
        }
    }

    /// The secondary's committed device state, if cached.
    pub fn device_state(&self) -> Option<DeviceBase<'_>> {
        self.device_state_hash.map(|hash| DeviceBase {
            bytes: &self.device_state,
            hash,
        })
    }

    /// Caches the device state of the last transaction.
    pub fn store_device_state(&mut self, state: &[u8]) {
        self.device_state.clear();
        self.device_state.extend_from_slice(state);
        self.device_state_hash = Some(device_state_hash(state));
    }

    /// The secondary's committed version of `page`, if cached.
    pub fn base(&self, page: u64) -> Option<Base<'_>> {
        let slot = self.find(page)?;
        let (pages, _) = self.contents.as_chunks::<PAGE_BYTES>();
        Some(Base {
            bytes: &pages[slot],
            hash: self.entries[slot].hash,
        })
    }

    /// Caches the pages of the last transaction. `runs` locates them in `body`.
    pub fn note(&mut self, body: &[u8], runs: &[CapturedRun]) {
        self.now += 1;
        let mut evictions = 0;
        for run in runs {
            let (pages, _) = body[run.body_offset..][..run.pages as usize * PAGE_BYTES]
                .as_chunks::<PAGE_BYTES>();
            for (page, bytes) in (run.first_page..).zip(pages) {
                let slot = self.find(page).unwrap_or_else(|| self.oldest(page));
                let evicts = self.entries[slot].page.is_some_and(|held| held != page);
                evictions += usize::from(evicts);
                if !evicts || evictions <= EVICTIONS_MAX {
                    self.put(slot, page, bytes);
                }
            }
        }
    }

    /// Removes `page` from the cache.
    pub fn forget_page(&mut self, page: u64) {
        if let Some(slot) = self.find(page) {
            self.entries[slot] = Entry::default();
        }
    }

    fn put(&mut self, slot: usize, page: u64, bytes: &[u8; PAGE_BYTES]) {
        self.contents[slot * PAGE_BYTES..][..PAGE_BYTES].copy_from_slice(bytes);
        self.entries[slot] = Entry {
            page: Some(page),
            hash: page_hash(bytes),
            written_at: self.now,
        };
    }

    fn find(&self, page: u64) -> Option<usize> {
        self.slots(page)
            .find(|&slot| self.entries[slot].page == Some(page))
    }

    fn oldest(&self, page: u64) -> usize {
        self.slots(page)
            .min_by_key(|&slot| self.entries[slot].written_at)
            .expect("a cache set is never empty")
    }

    /// Returns the slots of the page's set. Adjacent pages, which are often written together, map to different sets.
    fn slots(&self, page: u64) -> std::ops::Range<usize> {
        let sets = (self.entries.len() / WAYS) as u64;
        let first = usize::try_from(page % sets).expect("value fits the integer type") * WAYS;
        first..first + WAYS
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::private_memory::resident_pages;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn note(delta_cache: &mut DeltaCache, pages: &[(u64, u8)]) {
        let body: Vec<u8> = pages
            .iter()
            .flat_map(|&(_, value)| [value; PAGE_BYTES])
            .collect();
        let run = |(index, &(first_page, _)): (usize, &(u64, u8))| CapturedRun {
            first_page,
            pages: 1,
            body_offset: index * PAGE_BYTES,
        };
        let runs: Vec<_> = pages.iter().enumerate().map(run).collect();
        delta_cache.note(&body, &runs);
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, cases: 64, ..ProptestConfig::default() })]
        /// A lookup returns the latest contents or nothing.
        #[test]
        fn cached_base_is_never_stale(epochs in vec(vec((0..6000u64, any::<u8>()), 1..40), 1..40)) {
            let (mut delta_cache, mut model) = (DeltaCache::new(Sizes::FULL).expect("allocate the delta cache"), BTreeMap::new());
            for epoch in epochs {
                let epoch: BTreeMap<u64, u8> = epoch.into_iter().collect();
                let pages: Vec<_> = epoch.into_iter().collect();
                note(&mut delta_cache, &pages);
                model.extend(pages);
                for (page, value) in &model {
                    if let Some(base) = delta_cache.base(*page) {
                        prop_assert_eq!(base.bytes, &[*value; PAGE_BYTES]);
                        prop_assert_eq!(base.hash, page_hash(base.bytes));
                    }
                }
            }
        }
    }

    #[test]
    fn size_follows_ram_within_its_bounds() {
        let mib = |ram_mib: usize| Sizes::FULL.for_guest(ram_mib << 8).delta_cache_pages >> 8;
        assert_eq!(
            [256, 1040, 3000, 8192, 1 << 20].map(mib),
            [8, 16, 32, 128, 256]
        );
    }

    #[test]
    fn hot_pages_are_not_evicted() {
        let mut delta_cache = DeltaCache::new(Sizes::FULL).expect("allocate the delta cache");
        for epoch in 0..100u8 {
            let other = 10_000 + u64::from(epoch) * 200;
            let mut pages = vec![(5, epoch), (6, epoch)];
            pages.extend((other..other + 200).map(|page| (page, 1)));
            note(&mut delta_cache, &pages);
            assert!(delta_cache.base(5).is_some() && delta_cache.base(6).is_some());
        }
        delta_cache.forget();
        assert!(delta_cache.base(5).is_none());
    }

    #[test]
    fn only_a_small_cache_releases_the_pages_that_are_no_longer_written() {
        for (ram_mib, keeps_all) in [(128, false), (1024, true)] {
            let mut delta_cache = DeltaCache::new(Sizes::FULL.for_guest(ram_mib << 8))
                .expect("allocate the delta cache");
            note(&mut delta_cache, &[(5, 1), (6, 1)]);
            delta_cache.release_unused();
            assert!(delta_cache.base(5).is_some());
            note(&mut delta_cache, &[(6, 2)]);
            let before = resident_pages(&delta_cache.contents);
            delta_cache.release_unused();
            assert_eq!(delta_cache.base(5).is_some(), keeps_all);
            assert_eq!(delta_cache.base(6).expect("cached").bytes, &[2; PAGE_BYTES]);
            assert_eq!(
                before - resident_pages(&delta_cache.contents),
                usize::from(!keeps_all)
            );
        }
    }

    #[test]
    fn device_state_is_cached_until_cleared() {
        let mut delta_cache = DeltaCache::new(Sizes::FULL).expect("allocate the delta cache");
        assert!(delta_cache.device_state().is_none());
        for state in [&[1; 900][..], &[2; 300]] {
            delta_cache.store_device_state(state);
            let base = delta_cache.device_state().expect("cached device state");
            assert_eq!((base.bytes, base.hash), (state, device_state_hash(state)));
        }
        delta_cache.forget();
        assert!(delta_cache.device_state().is_none());
    }

    #[test]
    fn large_epoch_updates_its_cached_pages_and_evicts_few() {
        let mut delta_cache = DeltaCache::new(Sizes::FULL).expect("allocate the delta cache");
        note(&mut delta_cache, &[(300, 1)]);
        let large: Vec<_> = (0..8 * Sizes::FULL.delta_cache_pages as u64)
            .map(|page| (page, 2))
            .collect();
        note(&mut delta_cache, &large);
        assert_eq!(delta_cache.base(300).expect("cached").bytes[0], 2);
        let late = (4096..16_384).filter(|&page| delta_cache.base(page).is_some());
        assert!(late.count() <= EVICTIONS_MAX);
    }
}
