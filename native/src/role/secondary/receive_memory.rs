//! Keeps the data that the secondary receives within the node's memory.
//!
//! A transaction must be buffered whole, and can be as large as guest RAM. If it does not fit, the secondary closes the link and
//! keeps its replica. It then refuses that generation for a while, because the primary would send the same pages again. For the
//! cluster, this is a link failure: a failover is still possible, and the primary enters solo mode in the usual way. The resync
//! that follows writes directly to guest RAM, and needs no buffer.
//!
//! If the primary has not entered solo mode by then, the secondary gives up the replica and accepts an initial sync.

use std::time::Instant;

use super::{Engine, Ports};
use crate::limits::MEMORY_REFUSAL_TIME;
use crate::link::LinkError;
use crate::role::admission::Admission;
use crate::role::growth::Growth;
use crate::wire::{Assembler, RefuseCode};

/// A transfer that did not fit.
#[derive(Debug, Clone, Copy)]
struct Shortage {
    generation: u64,
    refuses_until: Instant,
}

/// The growth of the receive buffers, and the shortage that has closed the last link.
#[derive(Debug)]
pub struct ReceiveMemory {
    growth: Growth,
    shortage: Option<Shortage>,
}

impl ReceiveMemory {
    pub fn new(step_bytes: usize) -> Self {
        Self {
            growth: Growth::new(step_bytes),
            shortage: None,
        }
    }

    /// Fails if the node has no room for further frames of `generation`. `batch_bytes` is the size of a partial disk resync batch.
    pub fn check<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        assembly: &mut Assembler,
        batch_bytes: usize,
        generation: u64,
    ) -> Result<(), LinkError> {
        // The replica copies the packets after the ack, when it can no longer refuse them.
        let copy_bytes = assembly.packet_bytes();
        let bytes = assembly.memory_bytes() + copy_bytes + batch_bytes;
        let has_room = |step_bytes| engine.ports.has_memory(step_bytes + copy_bytes);
        if self.growth.allows(bytes, engine.now(), has_room) {
            return Ok(());
        }
        assembly.free();
        self.shortage = Some(Shortage {
            generation,
            refuses_until: engine.now() + MEMORY_REFUSAL_TIME,
        });
        Err(LinkError::NoMemory { mib: bytes >> 20 })
    }

    /// Revises the `admission` of a primary of `generation`.
    pub fn admit(
        &self,
        admission: Admission,
        generation: u64,
        now: Instant,
    ) -> Result<Admission, (RefuseCode, String)> {
        match self.shortage.filter(|it| it.generation == generation) {
            Some(shortage) if now < shortage.refuses_until => {
                let message = "the secondary has too little memory for the checkpoint: free memory there, or lower epoch_mib";
                Err((RefuseCode::Memory, message.to_owned()))
            }
            Some(_) if admission == Admission::Continue => Ok(Admission::Discard),
            _ => Ok(admission),
        }
    }

    /// Records that a primary is connected again.
    pub fn forget_shortage(&mut self) {
        self.shortage = None;
    }
}
