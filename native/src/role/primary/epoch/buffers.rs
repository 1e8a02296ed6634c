//! The primary's preallocated buffers. The secondary allocates them before promotion, because allocation takes 20 ms,
//! during which guest output would not be read.

use std::io;

use super::{Capture, EncodingCosts, Mode, OutputCommit};
use crate::checkpoint::{Compression, DeltaCache, Staging};
use crate::guest::pages::PageSet;
use crate::limits::{PACKET_MAX_BYTES, Sizes};
use crate::output_buffer::OutputBuffer;

/// The buffers of the primary's data path.
pub struct PrimaryBuffers {
    hold: OutputBuffer,
    staging: Staging,
    delta_cache: DeltaCache,
    pending: PageSet,
    captured: PageSet,
    packet: Box<[u8]>,
}

impl PrimaryBuffers {
    /// Allocates the buffers for a guest with `pages` pages of RAM.
    ///
    /// # Errors
    /// If allocation fails.
    pub fn new(sizes: Sizes, hold_bytes: usize, pages: usize) -> io::Result<Self> {
        Ok(Self {
            hold: OutputBuffer::new(hold_bytes),
            staging: Staging::new(sizes)?,
            delta_cache: DeltaCache::new(sizes)?,
            pending: PageSet::new(pages),
            captured: PageSet::new(pages),
            packet: vec![0; PACKET_MAX_BYTES].into_boxed_slice(),
        })
    }

    /// Distributes the buffers to their owners. The last element is the scratch buffer for one packet.
    pub(in crate::role::primary) fn into_parts(
        self,
        mode: Mode,
        compression: Compression,
    ) -> (OutputCommit, Capture, Box<[u8]>) {
        let capture = Capture {
            staging: self.staging,
            delta_cache: self.delta_cache,
            costs: EncodingCosts::new(compression),
            pending: self.pending,
            captured: self.captured,
            last_pages: 0,
        };
        (OutputCommit::new(mode, self.hold), capture, self.packet)
    }
}
