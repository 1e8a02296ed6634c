//! Lets the buffers of a busy guest grow while the host has memory to spare. Without it, checkpoints are only slower.

use std::time::Instant;

use super::Capture;
use crate::checkpoint::StagingRequest;
use crate::limits::MEMORY_ANSWER_LIFETIME;
use crate::role::growth::Growth;
use crate::role::primary::{Engine, Peer, Ports};

/// The room for the overshoot of an epoch, as a multiple of the staging area's initial capacity.
const OVERSHOOT_FACTOR: usize = 3;

/// The growth steps of the send queue that need no spare memory. They hold the copy of a staging area that has not grown.
const QUEUE_UNCHECKED_STEPS: usize = 4;

/// The host's last answer for one buffer, and its time.
#[derive(Debug, Default)]
pub(super) struct SpareMemory(Option<(bool, Instant)>);

impl SpareMemory {
    /// Whether the host can spare `bytes`. The answer is reused, so `bytes` must be all that the buffer will take meanwhile.
    pub(super) fn allows<P: Ports>(&mut self, engine: &Engine<P>, bytes: usize) -> bool {
        let now = engine.now();
        self.0
            .take_if(|(_, at)| now >= *at + MEMORY_ANSWER_LIFETIME);
        (self
            .0
            .get_or_insert_with(|| (engine.ports.has_spare_memory(bytes), now)))
        .0
    }
}

/// Whether the send queue may take further batches. On a slow link, it would otherwise hold a compressed copy of the whole
/// staging area.
pub(super) fn may_queue<P: Ports>(growth: &mut Growth, engine: &Engine<P>, peer: &Peer<P>) -> bool {
    let copied = peer.link().map_or(0, |link| link.outgoing.copied_bytes());
    let bytes = copied.saturating_sub(QUEUE_UNCHECKED_STEPS * engine.sizes.growth_step_bytes);
    growth.allows(bytes, engine.now(), |step| {
        engine.ports.has_spare_memory(step)
    })
}

impl Capture {
    /// Makes room for three times the expected checkpoint, up to `epoch_mib` and its overshoot.
    pub(super) fn resize_staging<P: Ports>(&mut self, engine: &Engine<P>) {
        let limit = usize::try_from(engine.spec.epoch_bounds().pages).unwrap_or(0);
        let most = limit + OVERSHOOT_FACTOR * engine.sizes.staging_pages;
        let wanted = (3 * self.expected_pages()).next_power_of_two();
        let wanted = wanted.min(most).min(self.pending.capacity());
        let has_room = |request| match request {
            StagingRequest::Needed(bytes) => engine.ports.has_memory(bytes),
            StagingRequest::Spare(bytes) => engine.ports.has_spare_memory(bytes),
        };
        let adapted = (self.staging_size).adapt(&mut self.staging, wanted, engine.now(), has_room);
        if let Err(error) = adapted {
            tracing::debug!(%error, "failed to resize the staging area");
        }
    }

    pub fn release_unused(&mut self) {
        self.encoder.release_unused();
    }
}
