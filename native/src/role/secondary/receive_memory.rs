//! Keeps the data that the secondary receives within the node's memory.
//!
//! A transaction must be buffered whole, and can be as large as guest RAM. If it does not fit, the secondary requests a resync
//! (`resync_request.rs`), which writes directly to guest RAM.

use super::{Engine, Ports};
use crate::link::LinkError;
use crate::role::growth::Growth;
use crate::wire::Assembler;

/// The growth of the receive buffers.
#[derive(Debug)]
pub struct ReceiveMemory {
    growth: Growth,
}

impl ReceiveMemory {
    pub fn new(step_bytes: usize) -> Self {
        Self {
            growth: Growth::new(step_bytes),
        }
    }

    /// Fails if the node has no room for further frames. `batch_bytes` is the size of a partial disk resync batch.
    pub fn check<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        assembly: &mut Assembler,
        batch_bytes: usize,
    ) -> Result<(), LinkError> {
        // The replica copies the packets after the ack, when it can no longer refuse them.
        let copy_bytes = assembly.packet_bytes();
        let bytes = assembly.memory_bytes() + copy_bytes + batch_bytes;
        let has_room = |step_bytes| engine.ports.has_memory(step_bytes + copy_bytes);
        if self.growth.allows(bytes, engine.now(), has_room) {
            return Ok(());
        }
        assembly.free();
        Err(LinkError::NoMemory { mib: bytes >> 20 })
    }
}
