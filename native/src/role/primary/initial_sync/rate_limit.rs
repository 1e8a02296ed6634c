//! Applies `resync_rate` to an initial sync.

use std::time::Instant;

use crate::role::primary::{Engine, Mode, Ports, Primary};

#[derive(Debug)]
pub(super) struct RateLimit {
    /// Earliest time for the next disk batch or chunk of RAM.
    pub(super) due: Instant,
    /// The limit applies to RAM, because the rounds still shrink under it.
    pub(super) covers_ram: bool,
}

impl RateLimit {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            due: now,
            covers_ram: true,
        }
    }
}

impl<P: Ports> Primary<P> {
    /// Whether `resync_rate` applies to RAM. It does not while clients or a switchover wait for the replica.
    pub(super) fn limits_ram_rate(&self, engine: &Engine<P>) -> bool {
        engine.tuning.resync_mib_per_s > 0
            && matches!(self.output.mode(), Mode::Solo(_))
            && self.demotion.is_none()
            && self
                .initial_sync
                .as_ref()
                .is_some_and(|it| it.limit.covers_ram)
    }

    pub(super) fn encoded_bytes(&self) -> u64 {
        (self.peer.link()).map_or(0, |link| link.outgoing.bytes_encoded())
    }

    /// Charges the chunk that was started at `began`, when the link had encoded `before` bytes.
    pub(super) fn delay_next_chunk(&mut self, engine: &Engine<P>, began: Instant, before: u64) {
        let bytes = self.encoded_bytes().saturating_sub(before);
        if let (Some(initial_sync), Some(link)) = (&mut self.initial_sync, self.peer.link()) {
            initial_sync.limit.due = began + engine.tuning.resync_time(bytes);
            if link.outgoing.is_empty() {
                // The delay must not count as transfer time.
                initial_sync.chunks.drained(engine.now());
            }
        }
    }
}
