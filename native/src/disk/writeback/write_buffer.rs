//! The write buffer: writes that have completed for the guest but may not be on stable storage yet.
//!
//! ```text
//!  write, flush ─► open ──seal──► sealed ──Acked──► due ──ordered writeback──► stored
//!                   ▲                │                ▲
//!                   └─────unseal─────┘                └── Solo: all of it
//! ```

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::extents::Extents;
use super::pace::Load;
use super::writes::Writes;
use crate::release::{Acked, Solo};

/// The buffered writes of all disks of a guest.
#[derive(Debug)]
pub struct WriteBuffer {
    disks: usize,
    open: Writes,
    sealed: Option<(u64, Arc<Writes>)>,
    due: VecDeque<Arc<Writes>>,
    /// Shared by all epochs without writes, to avoid an allocation while the guest is paused.
    none: Arc<Writes>,
    /// For each disk, whether its last request before the current epoch was a buffered flush.
    was_flushed: Vec<bool>,
}

impl WriteBuffer {
    /// Creates an empty buffer for `disks` disks.
    pub fn new(disks: usize) -> Self {
        Self {
            disks,
            open: Writes::new(disks),
            sealed: None,
            due: VecDeque::new(),
            none: Arc::new(Writes::new(disks)),
            was_flushed: vec![false; disks],
        }
    }

    /// Adds a write to the current epoch.
    pub fn write(&mut self, disk: usize, offset: u64, data: Bytes) {
        self.open.write(disk, offset, data);
    }

    /// Adds a flush to the current epoch, unless the disk [needs none](Self::is_flushed).
    pub fn flush(&mut self, disk: usize) {
        if !self.is_flushed(disk) {
            self.open.flush(disk);
        }
    }

    /// Whether the last request for `disk` was a buffered flush, in any epoch. That flush covers all writes, and later output
    /// already waits for it. QEMU flushes at every pause, so a further flush would give every epoch work for the disks.
    pub fn is_flushed(&self, disk: usize) -> bool {
        (self.open.ends_with_flush_of(disk)).unwrap_or(self.was_flushed[disk])
    }

    /// The writes of the current epoch.
    pub fn current(&mut self) -> &mut Writes {
        &mut self.open
    }

    /// The work in the current epoch.
    pub fn load(&self) -> Load {
        self.open.load()
    }

    /// Memory used by the current epoch, in bytes.
    pub fn charged_to_epoch(&self) -> usize {
        self.open.charged()
    }

    /// Memory used by the whole buffer, in bytes.
    pub fn charged(&self) -> usize {
        let due: usize = self.due.iter().map(|writes| writes.charged()).sum();
        let sealed = self
            .sealed
            .as_ref()
            .map_or(0, |(_, writes)| writes.charged());
        self.open.charged() + sealed + due
    }

    /// Returns the latest buffered data within `range`.
    pub fn find(&self, disk: usize, range: &Range<u64>) -> Extents {
        let mut found = self.find_due(disk, range);
        if let Some((_, writes)) = &self.sealed {
            writes.find(disk, range, &mut found);
        }
        self.open.find(disk, range, &mut found);
        found
    }

    /// Returns the latest data within `range` that is queued for writeback.
    pub fn find_due(&self, disk: usize, range: &Range<u64>) -> Extents {
        let mut found = Extents::default();
        for writes in &self.due {
            writes.find(disk, range, &mut found);
        }
        found
    }

    /// Closes the current epoch as `epoch` and returns its writes for the checkpoint.
    ///
    /// # Panics
    /// If another epoch is sealed already.
    pub fn seal(&mut self, epoch: u64) -> Arc<Writes> {
        assert!(self.sealed.is_none(), "only one epoch may be in flight");
        for disk in 0..self.disks {
            self.was_flushed[disk] = self.is_flushed(disk);
        }
        let writes = if self.open.is_empty() {
            Arc::clone(&self.none)
        } else {
            Arc::new(std::mem::replace(&mut self.open, Writes::new(self.disks)))
        };
        self.sealed = Some((epoch, Arc::clone(&writes)));
        writes
    }

    /// Merges the sealed epoch back into the current one after its transaction failed.
    pub fn unseal(&mut self) {
        if let Some((_, writes)) = self.sealed.take().filter(|(_, writes)| !writes.is_empty()) {
            let later = std::mem::replace(&mut self.open, Arc::unwrap_or_clone(writes));
            self.open.append(later);
        }
    }

    /// Queues the sealed epoch for writeback if `permit` acknowledges it, and returns its writes.
    pub fn start_writeback(&mut self, permit: &Acked) -> Option<Arc<Writes>> {
        let (_, writes) = self.sealed.take_if(|(epoch, _)| *epoch == permit.epoch())?;
        Some(self.queue_writeback(writes))
    }

    /// Queues all writes for writeback because the guest runs unprotected, and returns them.
    pub fn start_writeback_of_all(&mut self, _permit: &Solo) -> Arc<Writes> {
        self.unseal();
        // Further writes bypass the buffer.
        self.was_flushed.fill(false);
        let writes = std::mem::replace(&mut self.open, Writes::new(self.disks));
        self.queue_writeback(Arc::new(writes))
    }

    /// Queues the last acknowledged epoch of a failed host. Later writes wait behind it, even if it is empty.
    pub fn queue_replay(&mut self, last: Arc<Writes>) {
        self.due.push_back(last);
    }

    fn queue_writeback(&mut self, writes: Arc<Writes>) -> Arc<Writes> {
        if !writes.is_empty() {
            self.due.push_back(Arc::clone(&writes));
        }
        writes
    }

    /// The next epoch to write back. It stays in the buffer to serve reads until its writeback completes.
    pub fn next(&self) -> Option<Arc<Writes>> {
        self.due.front().cloned()
    }

    /// Removes the oldest queued epoch, which is now on stable storage.
    pub fn complete_writeback(&mut self) {
        self.due.pop_front();
    }

    /// Whether the writeback queue is empty.
    pub fn is_settled(&self) -> bool {
        self.due.is_empty()
    }
}

#[cfg(test)]
#[expect(clippy::cast_possible_truncation, reason = "a disk of a few bytes")]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::disk::writeback::extents::Content;
    use crate::release::Awaited;
    use crate::wire::Header;

    const BYTES: u64 = 8;

    #[derive(Debug, Clone)]
    enum Step {
        Write(Range<u64>),
        Zero(Range<u64>),
        Flush,
        Seal,
        Unseal,
        Ack,
        WriteBack,
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let range =
            (0..BYTES, 1..=BYTES).prop_map(|(from, length)| from..(from + length).min(BYTES));
        let step = prop_oneof![
            6 => range.clone().prop_map(Step::Write),
            1 => range.prop_map(Step::Zero),
            1 => Just(Step::Flush),
            2 => Just(Step::Seal),
            1 => Just(Step::Unseal),
            2 => Just(Step::Ack),
            2 => Just(Step::WriteBack),
        ];
        prop::collection::vec(step, 0..60)
    }

    fn acked(epoch: u64) -> Acked {
        let awaited = Awaited {
            generation: 1,
            epoch,
        };
        Acked::from_frame(&Header::forged_ack(1, epoch), awaited)
            .expect("the ack matches the epoch")
    }

    /// A write buffer, a model backend and the contents that the guest must read.
    struct Model {
        buffer: WriteBuffer,
        store: [u8; BYTES as usize],
        wanted: [u8; BYTES as usize],
        /// The disk contents when the in-flight epoch was sealed.
        sealed: Option<[u8; BYTES as usize]>,
        acked: [u8; BYTES as usize],
        epoch: u64,
    }

    impl Model {
        fn new() -> Self {
            let empty = [0; BYTES as usize];
            Self {
                buffer: WriteBuffer::new(1),
                store: empty,
                wanted: empty,
                sealed: None,
                acked: empty,
                epoch: 0,
            }
        }

        fn step(&mut self, number: usize, step: Step) {
            let byte = u8::try_from(number + 1).expect("the step number fits in u8");
            let place = |range: &Range<u64>| range.start as usize..range.end as usize;
            match step {
                Step::Write(range) => {
                    self.wanted[place(&range)].fill(byte);
                    self.buffer
                        .write(0, range.start, vec![byte; place(&range).len()].into());
                }
                Step::Zero(range) => {
                    self.wanted[place(&range)].fill(0);
                    self.buffer.current().zero(0, range, true);
                }
                Step::Flush => self.buffer.flush(0),
                Step::Seal if self.sealed.is_none() => {
                    self.epoch += 1;
                    self.buffer.seal(self.epoch);
                    self.sealed = Some(self.wanted);
                }
                Step::Unseal => {
                    self.buffer.unseal();
                    self.sealed = None;
                }
                Step::Ack => {
                    if let Some(then) = self.sealed.take() {
                        self.buffer.start_writeback(&acked(self.epoch));
                        self.acked = then;
                    }
                }
                Step::WriteBack => self.write_back(),
                Step::Seal => {}
            }
        }

        fn write_back(&mut self) {
            for segment in self
                .buffer
                .next()
                .iter()
                .flat_map(|writes| writes.segments())
            {
                segment.disks[0].written.overlay(0, &mut self.store);
            }
            self.buffer.complete_writeback();
        }
    }

    proptest! {
        #[test]
        fn reads_see_all_writes_and_backend_gets_only_acked_writes(steps in steps()) {
            let mut model = Model::new();
            for (number, step) in steps.into_iter().enumerate() {
                model.step(number, step);
                let mut read = model.store;
                model.buffer.find(0, &(0..BYTES)).overlay(0, &mut read);
                prop_assert_eq!(read, model.wanted);
            }
            while model.buffer.next().is_some() {
                model.write_back();
            }
            prop_assert_eq!(model.store, model.acked);
        }
    }

    #[test]
    fn empty_epoch_needs_no_writeback() {
        let mut buffer = WriteBuffer::new(1);
        buffer.seal(1);
        buffer.start_writeback(&acked(1));
        assert!(buffer.is_settled());
        buffer.flush(0);
        buffer.seal(2);
        assert!(buffer.is_settled());
        buffer.start_writeback(&acked(2));
        assert!(!buffer.is_settled());
        buffer.complete_writeback();
        assert!(buffer.is_settled());
    }

    #[test]
    fn a_flush_covers_only_its_own_disk_and_survives_a_failed_transaction() {
        let mut buffer = WriteBuffer::new(2);
        buffer.current().zero(0, 0..1, false);
        buffer.current().zero(1, 0..1, false);
        buffer.flush(0);
        buffer.seal(1);
        assert_eq!([0, 1].map(|disk| buffer.is_flushed(disk)), [true, false]);
        buffer.flush(0);
        buffer.current().zero(0, 1..2, false);
        buffer.flush(1);
        buffer.unseal();
        assert_eq!([0, 1].map(|disk| buffer.is_flushed(disk)), [false, true]);
        assert_eq!(buffer.load().flushes, 2);
    }

    #[test]
    fn ack_for_another_epoch_releases_nothing() {
        let mut buffer = WriteBuffer::new(1);
        buffer.current().zero(0, 0..1, false);
        buffer.seal(2);
        buffer.start_writeback(&acked(1));
        assert!(buffer.next().is_none());
        let found = buffer.find(0, &(0..1));
        assert_eq!(
            found.iter().next(),
            Some((0..1, &Content::Zeroes { unmap: false }))
        );
    }
}
