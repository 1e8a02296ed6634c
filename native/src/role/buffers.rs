//! The secondary's preallocated buffers. Allocation takes 100 ms or more on a busy host, so it is done in advance.

use std::io;

use super::{Engine, Ports, PrimaryBuffers};
use crate::limits::Sizes;
use crate::wire::{Assembler, limits};

/// Buffers for incoming transactions and for a later promotion.
pub struct SecondaryBuffers {
    pub(super) assembly: Assembler,
    pub(super) primary_buffers: PrimaryBuffers,
}

/// The parameters that determine the buffer sizes.
#[derive(Debug, Clone)]
pub struct BufferSizes {
    sizes: Sizes,
    hold_bytes: usize,
    pages: usize,
    disk_bytes: Vec<u64>,
}

impl BufferSizes {
    /// For a guest with `pages` pages of RAM and disks of the given sizes.
    pub(super) fn new<P: Ports>(engine: &Engine<P>, pages: usize, disk_bytes: Vec<u64>) -> Self {
        Self {
            sizes: engine.sizes,
            hold_bytes: engine.spec.limits.hold_bytes,
            pages,
            disk_bytes,
        }
    }
}

impl SecondaryBuffers {
    /// Allocates the buffers.
    ///
    /// # Errors
    /// If allocation fails.
    pub fn new(measures: BufferSizes) -> io::Result<Self> {
        let BufferSizes {
            sizes,
            hold_bytes,
            pages,
            disk_bytes,
        } = measures;
        let limit = limits::default_staging_bytes(pages as u64);
        let mut assembly = Assembler::new(pages as u64, limit).with_disks(disk_bytes);
        // Detect a memory shortage now instead of during a checkpoint.
        assembly
            .reserve(sizes.assembly_bytes.min(limit))
            .map_err(io::Error::other)?;
        let primary_buffers = PrimaryBuffers::new(sizes, hold_bytes, pages)?;
        Ok(Self {
            assembly,
            primary_buffers,
        })
    }
}
