//! The life of references on the primary: they start with the secondary's key, and end with the link.

use super::Capture;
use super::disk_reads::DiskReads;
use super::disk_writes::EarlyWrites;
use crate::checkpoint::ReferenceIndex;
use crate::disk::Storage;
use crate::role::primary::{Engine, Ports};
use crate::wire::references::Offer;

impl Capture {
    /// Handles `ReferenceKey`. Returns false if it is malformed or repeated.
    pub fn start_references<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        disks: &impl Storage,
        payload: &[u8],
    ) -> bool {
        let Some(offer) = Offer::decode(payload).filter(|_| self.encoder.references.is_none())
        else {
            return false;
        };
        let pages = self.pending.capacity();
        if engine.ports.has_spare_memory(ReferenceIndex::bytes(pages)) {
            self.encoder.references = Some(ReferenceIndex::new(&offer, pages));
            self.switch_references(engine, disks);
        }
        true
    }

    /// Applies the setting `references`. While it is off, the index only forgets the pages that change.
    pub fn switch_references<P: Ports>(&mut self, engine: &Engine<P>, disks: &impl Storage) {
        if let Some(index) = &mut self.encoder.references
            && index.is_on != engine.tuning.references
        {
            index.is_on = engine.tuning.references;
            disks.with_bulk_log(|log| log.restart(index.is_on && index.window().size() > 0));
        }
    }

    /// Handles `ReadDigests` for the blocks from number `first` on.
    pub fn note_read(&mut self, first: u64, payload: &[u8]) {
        if let Some(index) = &mut self.encoder.references {
            self.disk_reads.answer(index, first, payload);
        }
    }

    /// Whether further early writes may be waiting.
    pub fn has_early_writes(&self) -> bool {
        self.early_writes.may_continue
    }

    /// Makes the sources of the unacknowledged references pending. The secondary closes the link if it finds one of them wrong,
    /// and a frame that named the page could be lost with that link.
    pub fn end_references(&mut self, disks: &impl Storage) {
        if let Some(index) = self.encoder.references.take() {
            for pages in index.unverified_pages() {
                self.pending.union_with(pages);
            }
        }
        (self.disk_reads, self.early_writes) = (DiskReads::default(), EarlyWrites::default());
        disks.with_bulk_log(|log| log.restart(false));
    }
}
