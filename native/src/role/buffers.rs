//! The secondary's preallocated buffers. Allocation takes 100 ms or more on a busy host, so it is done in advance.

use std::io;

use super::{Engine, Ports, Provisions};
use crate::limits::Sizes;
use crate::wire::{Assembly, limits};

/// Buffers for incoming transactions and for a later promotion.
pub struct Kit {
    pub(super) assembly: Assembly,
    pub(super) provisions: Provisions,
}

/// The parameters that determine the buffer sizes.
#[derive(Debug, Clone)]
pub struct Measures {
    sizes: Sizes,
    hold_bytes: usize,
    pages: usize,
    disk_bytes: Vec<u64>,
}

impl Measures {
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

impl Kit {
    /// Allocates the buffers.
    ///
    /// # Errors
    /// If allocation fails.
    pub fn new(measures: Measures) -> io::Result<Self> {
        let Measures {
            sizes,
            hold_bytes,
            pages,
            disk_bytes,
        } = measures;
        let limit = limits::default_staging_bytes(pages as u64);
        let mut assembly = Assembly::new(pages as u64, limit).with_disks(disk_bytes);
        // Detect a memory shortage now instead of during a checkpoint.
        assembly
            .reserve(sizes.assembly_bytes.min(limit))
            .map_err(io::Error::other)?;
        let provisions = Provisions::new(sizes, hold_bytes, pages)?;
        Ok(Self {
            assembly,
            provisions,
        })
    }
}
