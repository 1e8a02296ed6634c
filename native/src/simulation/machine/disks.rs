//! Simulated guest disks and their backends: one shared and one replicated.

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use super::copies::Copying;
use crate::disk::{
    BulkLog, ChangeRecord, Content, DiskRead, Extents, OtherHolders, Part, Storage, StoreError,
    TakeOverError, WriteBuffer, WritebackError, Writes,
};
use crate::limits::{DISK_ENTRY_BYTES, PAGE_BYTES};
use crate::release::{Acked, Solo};
use crate::simulation::world::World;

pub(super) const DISKS: usize = 2;
/// The only disk that guests use in compare mode.
const REPLICATED: usize = 1;
/// Blocks per disk.
pub(super) const BLOCKS: usize = 4;
/// A block can equal a page, so that references can name it.
pub(super) const BLOCK_BYTES: usize = PAGE_BYTES;
pub(super) const DISK_BYTES: usize = BLOCKS * BLOCK_BYTES;
/// Write buffer size at which guest writes block.
const BOUND_BYTES: usize = 15 * (BLOCK_BYTES + PAGE_BYTES + DISK_ENTRY_BYTES);

/// Disk contents, indexed by disk and offset.
pub(in super::super) type Contents = [[u8; DISK_BYTES]; DISKS];

/// Contents of new disks.
pub(in super::super) static EMPTY_DISKS: Contents = [[0; DISK_BYTES]; DISKS];

/// The disks of one machine.
pub(in super::super) struct SimulatedDisks {
    pub(super) world: Rc<World>,
    pub(super) node: usize,
    pub(super) copying: RefCell<Copying>,
    state: RefCell<State>,
    /// A write-back failed with `ENOSPC`.
    has_refused: Cell<bool>,
}

struct State {
    buffer: WriteBuffer,
    bulk: BulkLog,
    changes: ChangeRecord,
    is_held: bool,
    is_open: bool,
    is_unbounded: bool,
}

impl SimulatedDisks {
    pub(super) fn new(world: &Rc<World>, node: usize, is_open: bool) -> Self {
        Self {
            world: Rc::clone(world),
            node,
            copying: RefCell::default(),
            state: RefCell::new(State {
                buffer: WriteBuffer::new(DISKS),
                bulk: BulkLog::default(),
                changes: ChangeRecord::new(DISKS),
                is_held: false,
                is_open,
                is_unbounded: false,
            }),
            has_refused: Cell::new(false),
        }
    }

    /// The backend contents as seen from this host.
    #[expect(clippy::large_stack_arrays, reason = "two disks of four blocks")]
    pub(super) fn backend_contents(&self) -> Contents {
        let [shared, _] = *self.world.stores.borrow();
        [shared, self.world.copies[self.node].borrow().bytes]
    }

    /// The contents that the guest reads, including buffered writes.
    pub(super) fn read(&self) -> Contents {
        let mut contents = self.backend_contents();
        let state = self.state.borrow();
        for (disk, contents) in contents.iter_mut().enumerate() {
            let all = 0..contents.len() as u64;
            state.buffer.find(disk, &all).overlay(0, contents);
        }
        contents
    }

    /// Reads one or two random blocks of the replicated disk.
    pub(super) fn read_blocks(&self) -> Vec<u8> {
        let place = self.random_blocks();
        let (range, mut data) = (
            place.start as u64..place.end as u64,
            self.world.copies[self.node].borrow().bytes[place].to_vec(),
        );
        let state = &mut *self.state.borrow_mut();
        state
            .buffer
            .find(REPLICATED, &range)
            .overlay(range.start, &mut data);
        state.bulk.add_read(DiskRead {
            disk: REPLICATED,
            range,
        });
        data
    }

    fn random_blocks(&self) -> Range<usize> {
        let first = self.world.below(BLOCKS);
        first * BLOCK_BYTES..BLOCKS.min(first + 1 + self.world.below(2)) * BLOCK_BYTES
    }

    /// Writes `value` or pages of `ram` to random blocks, or discards them, and records that in `expected_disks`. Or flushes a
    /// disk. Does nothing if the guest would block.
    pub(super) fn act(&self, value: u64, ram: &[u8], expected_disks: &mut Contents) {
        let state = &mut *self.state.borrow_mut();
        let charged = state.buffer.charged();
        let waits = if state.is_held {
            charged >= BOUND_BYTES && !state.is_unbounded
        } else {
            !state.buffer.is_settled()
        };
        if waits {
            return;
        }
        assert!(
            state.is_open,
            "the guest runs while its backends are closed"
        );
        let (disk, place) = (self.world.below(DISKS), self.random_blocks());
        let disk = self.world.compare.map_or(disk, |_| REPLICATED);
        if self.world.one_in(4) {
            if state.is_held {
                state.buffer.flush(disk);
            }
            return;
        }
        let (range, written) = (
            place.start as u64..place.end as u64,
            &mut expected_disks[disk][place],
        );
        let content = if value.is_multiple_of(8) {
            written.fill(0);
            Content::Discarded
        } else {
            for (block, value) in written.chunks_mut(BLOCK_BYTES).zip(value..) {
                if self.world.one_in(2) {
                    block.copy_from_slice(&block_of(value));
                } else {
                    block.copy_from_slice(
                        &ram[self.world.below(self.world.pages) * PAGE_BYTES..][..PAGE_BYTES],
                    );
                }
            }
            Content::Data(written.to_vec().into())
        };
        if state.is_held {
            if let Content::Data(data) = &content {
                state.bulk.add_write(data);
            }
            state.buffer.current().put(disk, range, content);
        } else {
            let mut writes = Writes::new(DISKS);
            writes.put(disk, range, content);
            state.changes.mark(&writes);
            self.carry_out(&writes);
        }
    }

    pub(super) fn no_writes() -> Writes {
        Writes::new(DISKS)
    }

    /// The contents that a follower with `overlay` reads.
    pub(super) fn read_overlaid(&self, overlay: &Writes) -> Contents {
        let (mut contents, mut found) = (self.backend_contents(), Extents::default());
        overlay.find(REPLICATED, &(0..DISK_BYTES as u64), &mut found);
        found.overlay(0, &mut contents[REPLICATED]);
        contents
    }

    /// Writes `value` to a random block of a follower's `overlay`, and records that in `expected_disks`.
    pub(super) fn write_overlay(
        &self,
        value: u64,
        overlay: &mut Writes,
        expected_disks: &mut Contents,
    ) {
        let (place, bytes) = (self.world.below(BLOCKS) * BLOCK_BYTES, block_of(value));
        expected_disks[REPLICATED][place..][..BLOCK_BYTES].copy_from_slice(&bytes);
        overlay.write(REPLICATED, place as u64, bytes.into());
    }

    /// Makes a promoted follower's `overlay` the held writes of the current epoch.
    pub(super) fn attach(&self, overlay: Writes) {
        self.hold();
        self.state.borrow_mut().buffer.current().append(overlay);
    }

    fn carry_out(&self, writes: &Writes) {
        for segment in writes.segments() {
            self.write(&segment.disks, |_| true);
        }
    }

    /// Writes the extents selected by `reaches` to the backends.
    fn write(&self, disks: &[Part], reaches: impl Fn(&Range<u64>) -> bool) {
        let stores = &mut *self.world.stores.borrow_mut();
        let [shared, copied] = disks else {
            panic!("a guest has {DISKS} disks");
        };
        put(&shared.written, &mut stores[0], &reaches);
        self.write_copy(&copied.written, &reaches);
    }

    /// Simulates a host crash, which stores a random subset of the writes in progress.
    pub(super) fn die(&self) {
        let state = &mut *self.state.borrow_mut();
        if !std::mem::take(&mut state.is_open) {
            return;
        }
        let writes = state.buffer.next();
        let Some(first) = writes.as_ref().and_then(|writes| writes.segments().first()) else {
            return;
        };
        self.write(&first.disks, |_| self.world.one_in(2));
    }
}

fn block_of(value: u64) -> Vec<u8> {
    value.to_le_bytes().repeat(BLOCK_BYTES / 8)
}

/// Writes the extents selected by `reaches` to `store`.
pub(super) fn put(
    written: &Extents,
    store: &mut [u8; DISK_BYTES],
    reaches: impl Fn(&Range<u64>) -> bool,
) {
    let mut all = *store;
    written.overlay(0, &mut all);
    for (range, _) in written.iter().filter(|(range, _)| reaches(range)) {
        let place = |at: u64| usize::try_from(at).expect("the value fits the integer type");
        let place = place(range.start)..place(range.end);
        store[place.clone()].copy_from_slice(&all[place]);
    }
}

impl Storage for SimulatedDisks {
    fn sizes(&self) -> Vec<u64> {
        vec![DISK_BYTES as u64; DISKS]
    }

    fn are_consistent(&self) -> bool {
        self.world.copies[self.node].borrow().is_consistent
    }

    fn take_over(&self, last: &Writes, _: OtherHolders) -> Result<(), TakeOverError> {
        self.store_all();
        if !self.are_consistent() {
            let store = "disk-1".to_owned();
            return Err(StoreError::Inconsistent { store }.into());
        }
        self.state.borrow_mut().is_open = true;
        self.carry_out(last);
        Ok(())
    }

    fn close(&self) {
        self.state.borrow_mut().is_open = false;
    }

    fn hold(&self) {
        self.state.borrow_mut().is_held = true;
    }

    fn seal(&self, epoch: u64) -> Arc<Writes> {
        let state = &mut *self.state.borrow_mut();
        state.bulk.end_epoch();
        state.buffer.seal(epoch)
    }

    fn unseal(&self) {
        self.state.borrow_mut().buffer.unseal();
    }

    fn start_writeback(&self, permit: &Acked) {
        let state = &mut *self.state.borrow_mut();
        if let Some(writes) = state.buffer.start_writeback(permit) {
            state.changes.mark(&writes);
        }
    }

    fn enable_write_through(&self, permit: &Solo) {
        let mut state = self.state.borrow_mut();
        state.is_held = false;
        let writes = state.buffer.start_writeback_of_all(permit);
        state.changes.mark(&writes);
    }

    fn with_changes<T: Default>(
        &self,
        action: impl FnOnce(&mut ChangeRecord, &WriteBuffer) -> T,
    ) -> T {
        let state = &mut *self.state.borrow_mut();
        action(&mut state.changes, &state.buffer)
    }

    fn with_bulk_log<T: Default>(&self, action: impl FnOnce(&mut BulkLog) -> T) -> T {
        action(&mut self.state.borrow_mut().bulk)
    }

    /// Write-back takes a random number of polls and can fail.
    fn is_settled(&self) -> bool {
        let state = &mut *self.state.borrow_mut();
        if state.is_open
            && let Some(writes) = state.buffer.next()
            && self.world.one_in(3)
        {
            if !self.world.fault_free.get() && self.world.one_in(30) {
                self.has_refused.set(true);
            } else {
                self.carry_out(&writes);
                state.buffer.complete_writeback();
            }
        }
        state.buffer.is_settled()
    }

    fn take_writeback_error(&self) -> Option<WritebackError> {
        self.has_refused.take().then(|| WritebackError::Io {
            store: "a disk".to_owned(),
            source: io::ErrorKind::StorageFull.into(),
        })
    }

    fn buffered_bytes(&self) -> usize {
        self.state.borrow().buffer.charged()
    }

    fn has_buffered_writes(&self) -> bool {
        self.state.borrow().buffer.charged_to_epoch() > 0
    }

    fn has_buffered_flush(&self) -> bool {
        self.state.borrow().buffer.load().flushes > 0
    }

    fn wants_checkpoint(&self) -> bool {
        let state = self.state.borrow();
        state.is_held && state.buffer.charged_to_epoch() >= BOUND_BYTES / 4
    }

    fn set_unbounded(&self, is_unbounded: bool) {
        self.state.borrow_mut().is_unbounded = is_unbounded;
    }
}
