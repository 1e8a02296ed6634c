//! The buffers of both roles. They are mapped in advance, and take memory only when they are used. The secondary also maps the
//! primary's buffers, so that a promotion cannot fail for lack of them.

use std::io;

use crate::checkpoint::{DeltaCache, Staging};
use crate::limits::{PACKET_MAX_BYTES, Sizes};
use crate::output_buffer::OutputBuffer;
use crate::spec::Spec;
use crate::support::page_set::PageSet;
use crate::wire::{Assembler, limits};

/// The buffers of the primary's data path.
pub struct PrimaryBuffers {
    pub(super) output: OutputBuffer,
    pub(super) capture: CaptureBuffers,
    /// Scratch buffer for one packet.
    pub(super) packet: Box<[u8]>,
}

/// The buffers that capture a checkpoint.
pub(super) struct CaptureBuffers {
    pub(super) staging: Staging,
    pub(super) delta_cache: DeltaCache,
    pub(super) pending: PageSet,
    pub(super) captured: PageSet,
    pub(super) overlapped: PageSet,
}

impl PrimaryBuffers {
    /// Allocates the buffers for a guest with `pages` pages of RAM.
    ///
    /// # Errors
    /// If allocation fails.
    pub fn new(sizes: Sizes, hold_bytes: usize, pages: usize) -> io::Result<Self> {
        Ok(Self {
            output: OutputBuffer::new(hold_bytes),
            capture: CaptureBuffers {
                staging: Staging::new(sizes)?,
                delta_cache: DeltaCache::new(sizes.for_guest(pages))?,
                pending: PageSet::new(pages),
                captured: PageSet::new(pages),
                overlapped: PageSet::new(pages),
            },
            packet: vec![0; PACKET_MAX_BYTES].into_boxed_slice(),
        })
    }
}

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
    pub(super) fn new(sizes: Sizes, spec: &Spec, pages: usize, disk_bytes: Vec<u64>) -> Self {
        Self {
            sizes,
            hold_bytes: spec.limits.hold_bytes,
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
