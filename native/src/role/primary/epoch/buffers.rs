//! The primary's preallocated buffers. The secondary allocates them before promotion, because allocation takes 20 ms,
//! during which guest output would not be read.

use std::io;

use crate::checkpoint::{Shadow, Staging};
use crate::guest::pages::PageSet;
use crate::hold::Hold;
use crate::limits::{PACKET_MAX_BYTES, Sizes};

/// The buffers of the primary's data path.
pub struct Provisions {
    pub(in crate::role::primary) hold: Hold,
    pub(in crate::role::primary) staging: Staging,
    pub(in crate::role::primary) shadow: Shadow,
    pub(in crate::role::primary) owed: PageSet,
    pub(in crate::role::primary) captured: PageSet,
    pub(in crate::role::primary) packet: Box<[u8]>,
}

impl Provisions {
    /// Allocates the buffers for a guest with `pages` pages of RAM.
    ///
    /// # Errors
    /// If allocation fails.
    pub fn new(sizes: Sizes, hold_bytes: usize, pages: usize) -> io::Result<Self> {
        Ok(Self {
            hold: Hold::new(hold_bytes),
            staging: Staging::new(sizes)?,
            shadow: Shadow::new(sizes)?,
            owed: PageSet::new(pages),
            captured: PageSet::new(pages),
            packet: vec![0; PACKET_MAX_BYTES].into_boxed_slice(),
        })
    }
}
