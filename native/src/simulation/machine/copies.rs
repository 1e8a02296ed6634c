//! The simulated replicated disk: contents, dirty bitmap, sync points and resync. A crash may return it to a snapshot.

use std::cell::RefMut;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::disks::{BLOCK_BYTES, BLOCKS, DISK_BYTES, DISKS, SimulatedDisks, put};
use crate::disk::{
    DiskRead, DiskReplicas, Extents, Identity, PointExchange, ReadDone, ReadFailures,
    ReplicaBitmap, Rest, Storage, StoreError, Stored, WritebackError, Writes,
};
use crate::simulation::invariant::Invariant;
use crate::support::fault::{Fault, is_injected};

/// Index of the replicated disk.
const DISK: usize = 1;

type Marks = [bool; BLOCKS];

/// One host's disk replica. It survives engine restarts.
pub(in super::super) struct DiskCopy {
    pub(super) bytes: [u8; DISK_BYTES],
    /// Blocks that may differ from the peer replica with the same `name`.
    marks: Marks,
    name: u128,
    pub(in super::super) is_consistent: bool,
    exchange: PointExchange,
    snapshot: Option<Box<Self>>,
    /// The contents at each crash since the last resync. A confirmation of them may still be on its way to the primary.
    at_crash: Vec<[u8; DISK_BYTES]>,
}

impl DiskCopy {
    /// What a crash would leave.
    fn durable(&self) -> Self {
        Self {
            marks: self.marked(),
            exchange: PointExchange::new(self.exchange.recorded()),
            snapshot: None,
            at_crash: Vec::new(),
            ..*self
        }
    }

    /// No cluster recovers if a rollback destroys the last whole copy. A snapshot from a resync therefore needs another one.
    pub(in super::super) fn crash(&mut self, returns_to_snapshot: bool, is_another_whole: bool) {
        let snapshot = (self.snapshot.take())
            .filter(|snapshot| returns_to_snapshot && (snapshot.is_consistent || is_another_whole));
        let mut at_crash = std::mem::take(&mut self.at_crash);
        at_crash.push(self.bytes);
        *self = snapshot.map_or_else(|| self.durable(), |snapshot| *snapshot);
        self.at_crash = at_crash;
    }

    fn marked(&self) -> Marks {
        let is_retained = |block| self.exchange.retained().any(|bits| bits.contains(block));
        std::array::from_fn(|block| self.marks[block] || is_retained(block))
    }

    fn clear(&mut self, blocks: Range<usize>) {
        for block in blocks {
            if std::mem::take(&mut self.marks[block]) {
                self.exchange.retain_range(block..block + 1, BLOCKS);
            }
        }
    }
}

impl Default for DiskCopy {
    fn default() -> Self {
        Self {
            bytes: [0; DISK_BYTES],
            marks: [true; BLOCKS],
            name: 0,
            is_consistent: true,
            exchange: PointExchange::default(),
            at_crash: Vec::new(),
            snapshot: None,
        }
    }
}

enum Item {
    Become(Identity),
    Parts(Writes),
    Epoch(u64, Arc<Writes>),
}

/// Resync state for the sending and receiving sides.
#[derive(Default)]
pub(super) struct Copying {
    sending: Option<Sending>,
    queue: VecDeque<Item>,
    reads: Vec<(DiskRead, ReadDone)>,
    /// The blocks whose read has failed, until a resync begins.
    unreadable: Marks,
    unreported_reads: u64,
    /// The number of epochs that have been queued.
    pub(super) epochs: u64,
}

impl Copying {
    /// Whether a received epoch has yet to reach the disk replica.
    pub(super) fn has_queued_epoch(&self) -> bool {
        (self.queue.iter()).any(|item| matches!(item, Item::Epoch(..)))
    }
}

struct Sending {
    theirs: Option<ReplicaBitmap>,
    begun: bool,
    unsent_bytes: Marks,
    ready: Option<(Vec<usize>, Arc<Writes>)>,
    unconfirmed: VecDeque<Vec<usize>>,
}

fn blocks(range: &Range<u64>) -> Range<usize> {
    let block =
        |at: u64| usize::try_from(at).expect("the value fits the integer type") / BLOCK_BYTES;
    block(range.start)..block(range.end + BLOCK_BYTES as u64 - 1)
}

impl SimulatedDisks {
    fn copy(&self) -> RefMut<'_, DiskCopy> {
        self.world.copies[self.node].borrow_mut()
    }

    /// Sets the dirty bits, then writes.
    pub(super) fn write_copy(&self, written: &Extents, reaches: impl Fn(&Range<u64>) -> bool) {
        let copy = &mut *self.copy();
        for (range, _) in written.iter() {
            for block in blocks(&range) {
                copy.marks[block] |= !is_injected(Fault::SkipDirtyBitmap);
                if let Some(sending) = &mut self.copying.borrow_mut().sending {
                    sending.unsent_bytes[block] = true;
                }
            }
        }
        put(written, &mut copy.bytes, reaches);
    }

    fn store(&self, item: &Item) {
        match item {
            Item::Become(source) => {
                let copy = &mut *self.copy();
                (copy.name, copy.at_crash) = (source.id.as_u128(), Vec::new());
                (copy.is_consistent, copy.marks) = (false, [false; BLOCKS]);
                let point = source.points.own;
                copy.exchange = PointExchange::at_resync(source.points.shared(point));
            }
            Item::Parts(parts) => {
                self.write_parts(parts);
                self.copy().clear(0..BLOCKS);
            }
            Item::Epoch(_, writes) => {
                {
                    let copy = &mut *self.copy();
                    copy.is_consistent = true;
                    copy.clear(0..BLOCKS);
                }
                self.write_parts(writes);
            }
        }
    }

    fn write_parts(&self, writes: &Writes) {
        for segment in writes.segments() {
            self.write_copy(&segment.disks[DISK].written, |_| true);
        }
    }

    /// Completes some reads in any order. A read can lag behind the queued epochs, fail, or return corrupted data.
    fn complete_reads(&self) {
        let reads = std::mem::take(&mut self.copying.borrow_mut().reads);
        for (read, done) in reads {
            if self.world.one_in(2) {
                self.copying.borrow_mut().reads.push((read, done));
                continue;
            }
            assert_eq!(read.disk, DISK, "the secondary has read the shared disk");
            let mut data =
                self.copy().bytes.as_chunks::<BLOCK_BYTES>().0[blocks(&read.range)].concat();
            data[77] ^= u8::from(self.world.one_in(16));
            let has_failed = self.world.one_in(16);
            // The other failures are those of a closed backend.
            if has_failed && !self.world.fault_free.get() && self.world.one_in(2) {
                let copying = &mut *self.copying.borrow_mut();
                copying.unreadable[blocks(&read.range)].fill(true);
                copying.unreported_reads += 1;
            }
            done((!has_failed).then(|| data.into()));
        }
    }

    /// Stores all queued items.
    pub(super) fn store_all(&self) {
        loop {
            let next = self.copying.borrow_mut().queue.pop_front();
            let Some(item) = next else { return };
            self.store(&item);
        }
    }

    /// Merges the dirty bitmaps of both hosts. This is a separate step to simulate its latency.
    fn merge_bitmaps(&self) -> Option<Identity> {
        let theirs = {
            let copying = &mut *self.copying.borrow_mut();
            let sending = copying.sending.as_mut()?;
            sending.theirs.take()?
        };
        let copy = &mut *self.copy();
        let ours = copy.exchange.recorded();
        let is_in_step =
            ours.are_in_step(&theirs.copy.points) || is_injected(Fault::IgnoreSyncPoints);
        copy.marks = copy.marked();
        if copy.name == 0 || copy.name != theirs.copy.id.as_u128() || !is_in_step {
            copy.name = self.world.with_rng(|rng| rng.u128(1..));
            copy.marks = [true; BLOCKS];
        } else {
            for (mark, theirs) in copy.marks.iter_mut().zip(&theirs.marks) {
                *mark |= *theirs != 0;
            }
        }
        if let Some(sending) = &mut self.copying.borrow_mut().sending {
            (sending.begun, sending.unsent_bytes) = (true, copy.marks);
        }
        let points = ours.for_resync(&theirs.copy.points);
        copy.exchange = PointExchange::at_resync(points);
        Some(Identity {
            id: Uuid::from_u128(copy.name),
            points,
            ..theirs.copy
        })
    }

    /// Reads a random number of pending blocks: at least `least`, if that many remain.
    fn read_pending(
        &self,
        sending: &mut Sending,
        least: usize,
    ) -> Option<(Vec<usize>, Arc<Writes>)> {
        let most = least.max(1 + self.world.below(BLOCKS));
        let taken: Vec<usize> = (0..BLOCKS)
            .filter(|&block| sending.unsent_bytes[block])
            .take(most)
            .collect();
        let bytes = self.world.copies[self.node].borrow().bytes;
        let mut writes = Writes::new(DISKS);
        for &block in &taken {
            sending.unsent_bytes[block] = false;
            let at = block * BLOCK_BYTES;
            writes.write(DISK, at as u64, bytes[at..][..BLOCK_BYTES].to_vec().into());
        }
        writes.flush(DISK);
        (!taken.is_empty()).then(|| (taken, Arc::new(writes)))
    }
}

impl DiskReplicas for SimulatedDisks {
    fn copies(&self) -> usize {
        1
    }

    fn marks(&self) -> Vec<ReplicaBitmap> {
        let is_stale = self.with_changes(|record, _| record.tracks(DISK));
        assert!(!is_stale, "an initial sync must drop the change record");
        self.store_all();
        let mut copy = self.copy();
        let unreadable = std::mem::take(&mut self.copying.borrow_mut().unreadable);
        for (mark, is_unreadable) in copy.marks.iter_mut().zip(unreadable) {
            *mark |= is_unreadable;
        }
        vec![ReplicaBitmap {
            copy: Identity {
                disk: 1,
                id: Uuid::from_u128(copy.name),
                points: copy.exchange.recorded(),
                has_boots: true,
            },
            marks: copy.marked().map(u8::from).to_vec(),
        }]
    }

    fn send(&self, theirs: Vec<ReplicaBitmap>) {
        self.copying.borrow_mut().sending = theirs.into_iter().next().map(|theirs| Sending {
            theirs: Some(theirs),
            begun: false,
            unsent_bytes: [false; BLOCKS],
            ready: None,
            unconfirmed: VecDeque::new(),
        });
    }

    fn begun(&self) -> Option<Vec<Identity>> {
        Some(vec![self.merge_bitmaps()?])
    }

    fn next(&self) -> Option<Arc<Writes>> {
        let copying = &mut *self.copying.borrow_mut();
        let sending = copying.sending.as_mut().filter(|sending| sending.begun)?;
        if let Some((blocks, writes)) = sending.ready.take() {
            sending.unconfirmed.push_back(blocks);
            return Some(writes);
        }
        if self.world.one_in(2) {
            sending.ready = self.read_pending(sending, 1);
        }
        None
    }

    fn rest(&self, _most: Duration) -> io::Result<Rest> {
        let copying = &mut *self.copying.borrow_mut();
        let Some(sending) = &mut copying.sending else {
            return Ok(Rest::Nothing);
        };
        if self.world.one_in(8) {
            return Ok(Rest::Awaited);
        }
        if sending.ready.is_none() && !is_injected(Fault::ForgetRest) {
            sending.ready = self.read_pending(sending, BLOCKS);
        }
        let Some((blocks, writes)) = sending.ready.take() else {
            return Ok(Rest::Nothing);
        };
        sending.unconfirmed.push_back(blocks);
        Ok(Rest::Batch(writes))
    }

    fn unsent_bytes(&self) -> Option<u64> {
        let copying = self.copying.borrow();
        let sending = copying.sending.as_ref()?;
        // Report a count even before the bitmaps are merged.
        (sending.begun || sending.theirs.is_some()).then(|| {
            let unsent_bytes = sending
                .unsent_bytes
                .iter()
                .filter(|unsent_bytes| **unsent_bytes)
                .count();
            (unsent_bytes * BLOCK_BYTES) as u64
        })
    }

    fn confirm(&self) {
        let copying = &mut *self.copying.borrow_mut();
        let Some(sending) = &mut copying.sending else {
            return;
        };
        for block in sending.unconfirmed.pop_front().into_iter().flatten() {
            let read = sending.ready.iter().map(|(blocks, _)| blocks);
            let mut later = read.chain(&sending.unconfirmed);
            let is_sent_again = later.any(|blocks| blocks.contains(&block));
            if !sending.unsent_bytes[block] && !is_sent_again {
                self.copy().clear(block..block + 1);
            }
        }
    }

    fn end_sending(&self) {
        self.copying.borrow_mut().sending = None;
    }

    fn mark_clean(&self) {
        self.copy().clear(0..BLOCKS);
        let copies = || self.world.copies.iter().enumerate();
        let ours = self.copy().bytes;
        let is_equal = |copy: &DiskCopy| copy.bytes == ours || copy.at_crash.contains(&ours);
        if !copies().any(|(node, copy)| node != self.node && is_equal(&copy.borrow())) {
            let message =
                "the dirty bitmap was cleared although the disk replicas differ".to_owned();
            let mut oracle = self.world.oracle.borrow_mut();
            oracle.violated(Invariant::Disk, message);
        }
    }

    fn advance_points(&self) -> bool {
        self.copy().exchange.advance()
    }

    fn record_boot(&self) -> Result<(), StoreError> {
        let id = self.world.with_rng(|rng| rng.u64(..));
        let exchange = &mut self.copy().exchange;
        exchange.note_boot(exchange.recorded().booted(id));
        Ok(())
    }

    /// Also lets a recording end, and takes the snapshots.
    fn take_unsent_point(&self) -> Option<(u8, u64)> {
        let copy = &mut *self.copy();
        if copy.exchange.recording().is_some() && self.world.one_in(2) {
            copy.exchange.end_recording(!self.world.one_in(16));
        }
        if copy.snapshot.is_none() && self.world.one_in(8) {
            copy.snapshot = Some(Box::new(copy.durable()));
        }
        Some((1, copy.exchange.take_unsent()?))
    }

    fn note_point_answer(&self, _disk: u8, point: u64) {
        self.copy().exchange.note_answer(point);
    }

    fn accept_point(&self, _disk: u8, point: u64) {
        self.copy().exchange.accept(point);
    }

    fn receive(&self, copies: Vec<Identity>) {
        let become_ = copies.into_iter().map(Item::Become);
        self.copying.borrow_mut().queue.extend(become_);
    }

    fn queue_batch(&self, parts: Writes) {
        self.copying
            .borrow_mut()
            .queue
            .push_back(Item::Parts(parts));
    }

    fn queue_epoch(&self, epoch: u64, writes: &Arc<Writes>) {
        let item = Item::Epoch(epoch, Arc::clone(writes));
        let copying = &mut *self.copying.borrow_mut();
        copying.queue.push_back(item);
        copying.epochs += 1;
    }

    fn queue_read(&self, read: DiskRead, done: ReadDone) {
        self.copying.borrow_mut().reads.push((read, done));
    }

    fn take_read_failures(&self) -> ReadFailures {
        let copying = &mut *self.copying.borrow_mut();
        let count = std::mem::take(&mut copying.unreported_reads);
        ReadFailures {
            count,
            message: (count > 0).then(|| "failed to read the replicated disk".to_owned()),
            needs_resync: copying.unreadable.contains(&true),
        }
    }

    fn stored(&self) -> Result<Stored, WritebackError> {
        self.complete_reads();
        let mut stored = Stored::default();
        while self.world.one_in(2) {
            let next = self.copying.borrow_mut().queue.pop_front();
            let Some(item) = next else { break };
            self.store(&item);
            match item {
                Item::Become(_) => {}
                Item::Parts(_) => stored.batches += 1,
                Item::Epoch(epoch, _) => stored.epoch = Some(epoch),
            }
        }
        Ok(stored)
    }
}
