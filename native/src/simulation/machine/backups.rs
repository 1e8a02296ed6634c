//! Simulated backups, which check that the change record never lacks a changed block.

use uuid::Uuid;

use super::disks::{BLOCK_BYTES, DISK_BYTES, SimulatedDisks};
use crate::disk::{ChunkSet, Storage};
use crate::simulation::invariant::Invariant;

impl SimulatedDisks {
    /// Makes an incremental backup on each recorded base, compares it with a full one, and records the full one.
    pub(super) fn back_up(&self) {
        let mut full = self.backend_contents();
        let backups = &mut *self.world.backups.borrow_mut();
        let place = |at: u64| usize::try_from(at).expect("the value fits the integer type");
        self.with_changes(|record, buffer| {
            for (disk, full) in full.iter_mut().enumerate() {
                (buffer.find_due(disk, &(0..DISK_BYTES as u64))).overlay(0, full);
                for base in record.backups(disk) {
                    let mut copy = backups[place(base.as_u64_pair().1)][disk];
                    for range in record.since(disk, base).expect("listed").ranges() {
                        let range = place(range.start)..place(range.end);
                        copy[range.clone()].copy_from_slice(&full[range]);
                    }
                    if copy != *full {
                        let node = self.node;
                        let message = format!(
                            "the change record of disk {disk} on host {node} lacks a write"
                        );
                        (self.world.oracle.borrow_mut()).violated(Invariant::Disk, message);
                    }
                }
                let nothing = ChunkSet::with_chunk_bytes(DISK_BYTES as u64, BLOCK_BYTES as u64);
                record.add(disk, Uuid::from_u64_pair(0, backups.len() as u64), nothing);
            }
        });
        backups.push(full);
    }
}
