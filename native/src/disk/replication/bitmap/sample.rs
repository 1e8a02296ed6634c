//! Records the [sample](crate::disk::replication::sample) of a bitmap.

use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, PoisonError, Weak};
use std::thread;

use super::Bitmap;
use crate::disk::replication::bitmap_file::history_offset;
use crate::disk::replication::history_file::{SECTOR_BYTES, encode_sample};
use crate::disk::replication::sample::{CANDIDATES_MAX, Sampler};
use crate::limits::{SAMPLE_ENTRIES_PER_INTERVAL, SAMPLE_INTERVAL};

impl Bitmap {
    /// Runs the disk's `flush`, after which the sample may vouch for the completed writes.
    ///
    /// # Errors
    /// The error of `flush`.
    pub fn flush(self: &Arc<Self>, flush: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let is_covering = self.lock().sampler.begin_flush();
        let flushed = flush();
        let mut state = self.lock();
        if flushed.is_err() {
            state.sampler.forget_unflushed();
        }
        if is_covering {
            state.sampler.end_flush();
        }
        if state.sampler.has_flushed() && !state.is_sampling {
            let bitmap = Arc::downgrade(self);
            let recorder = thread::Builder::new().name("disk-sample".to_owned());
            state.is_sampling = recorder.spawn(move || record_until_idle(&bitmap)).is_ok();
        }
        flushed
    }

    /// Records all flushed writes that the sampler knows, before a clean close.
    pub fn complete_sample(&self) {
        self.record_sample(CANDIDATES_MAX, Sampler::has_flushed);
    }

    /// Durably removes the entries for a write that has begun.
    pub(super) fn withdraw_sample(&self, range: &Range<u64>) {
        self.record_sample(0, |sampler| sampler.is_stored(range));
    }

    /// A failure must not fail the guest's write. An outdated entry only makes the next start distrust this copy.
    fn record_sample(&self, added: usize, is_needed: impl Fn(&Sampler) -> bool) {
        let _header = self.header.lock().unwrap_or_else(PoisonError::into_inner);
        let entries = {
            let sampler = &mut self.lock().sampler;
            if !is_needed(sampler) {
                return;
            }
            sampler.begin_record(added)
        };
        let (file, offset) = (
            self.file(),
            history_offset(self.bytes()) + SECTOR_BYTES as u64,
        );
        let written = file.write_all_at(&encode_sample(&entries), offset);
        match written.and_then(|()| file.sync_data()) {
            Ok(()) => self.lock().sampler.end_record(entries),
            // The supervisor reports a state directory that is not writable.
            Err(error) => tracing::debug!(%error, "failed to record the sample of a disk"),
        }
    }
}

fn record_until_idle(bitmap: &Weak<Bitmap>) {
    loop {
        thread::sleep(SAMPLE_INTERVAL);
        let Some(bitmap) = bitmap.upgrade() else {
            return;
        };
        bitmap.record_sample(SAMPLE_ENTRIES_PER_INTERVAL, Sampler::has_flushed);
        let mut state = bitmap.lock();
        state.is_sampling = state.sampler.has_flushed();
        if !state.is_sampling {
            return;
        }
    }
}
