//! Sends the pages of a checkpoint in batches. The secondary receives one batch while the primary encodes the next.
//!
//! Between two batches, the data thread writes to the link and serves the guest's packets. Workers compare and compress the
//! batches of a large checkpoint. One further thread encrypts them, because TLS records are sequential.

use std::time::Duration;

use super::encoding::Encoded;
use super::spare_memory::may_queue;
use super::{Capture, Checkpoints};
use crate::checkpoint::SyncMode;
use crate::role::primary::{Engine, Fatal, Peer, Ports};
use crate::support::fault::{Fault, is_injected};

/// Queued bytes of an unfinished transaction that are worth a write of their own. Each write costs a system call, a TLS record
/// and a wake-up of the secondary.
const EARLY_WRITE_MIN_BYTES: usize = 4 << 10;

/// Sends the queued frames, unless they are small enough to join the next write.
pub(super) fn flush_early<P: Ports>(peer: &mut Peer<P>, staged: &[u8]) {
    if (peer.link()).is_some_and(|link| link.outgoing.pending_bytes() >= EARLY_WRITE_MIN_BYTES) {
        peer.flush(staged);
    }
}

impl<P: Ports> Checkpoints<'_, P> {
    /// Encodes staged pages for which the staging area has no room until the ack. Their bases cannot be updated.
    pub(super) fn encode_excess(&mut self) {
        let Capture {
            staging, encoder, ..
        } = &mut *self.capture;
        if !is_injected(Fault::KeepBasesOfParts) {
            (staging.staged_pages()).for_each(|(page, _)| encoder.forget_page(page));
        }
        if let Some(link) = self.peer.sender() {
            link.encoder().pages(staging.body(), staging.runs());
        }
    }

    /// Sends the staged pages. `all` means that none were sent during the pause. With `serves_guest`, packets flow and the
    /// epoch limits apply between the batches. `wait` is the result of [`Self::wait_for_reads`].
    pub(super) fn send_pages(
        &mut self,
        engine: &mut Engine<P>,
        all: bool,
        serves_guest: bool,
        wait: Option<Duration>,
    ) -> Result<(), Fatal> {
        let began = engine.now();
        let early_bytes = self.unsent_early_bytes();
        self.await_reads(engine, wait);
        let Self {
            guest,
            output,
            peer,
            ingress,
            comparison,
            ..
        } = self;
        let Capture {
            staging,
            encoder,
            costs,
            digest_memory,
            queue_growth,
            ..
        } = &mut *self.capture;
        // A follower would miss the input that precedes its checkpoint.
        let serves_guest = serves_guest
            && guest.may_run()
            && peer.is_confirmed()
            && engine.tuning.sync_mode != SyncMode::Compare;
        let mut serve = |engine: &mut Engine<P>, peer: &mut Peer<P>, must_wait: bool| {
            ingress.deliver(engine, guest, output, peer, comparison, true)?;
            output.read(engine, guest)?;
            let (now, policy) = (engine.now(), &guest.policy);
            if guest.may_run()
                && (must_wait
                    || policy.is_full(now)
                    || policy.backlog_full_at().is_some_and(|at| now >= at))
            {
                guest.pause_for_backlog(engine)?;
            }
            Ok::<_, Fatal>(())
        };
        let (encoded, written) = (peer.bytes_encoded(), peer.bytes_written());
        let (mut writing, mut served) = (Duration::ZERO, Ok(()));
        let mut write = |engine: &Engine<P>, peer: &mut Peer<P>, waits: bool| {
            let began = engine.now();
            if waits {
                peer.drain(engine, staging.body());
            } else {
                flush_early(peer, staging.body());
            }
            writing += engine.now() - began;
        };
        let creates_digests = encoder.prepare(staging, |bytes| digest_memory.allows(engine, bytes));
        let codec = costs.chooser.codec();
        let new_pages = encoder.encode(staging, codec, creates_digests, |batch| {
            if let Some(link) = peer.sender() {
                link.encoder().batch(batch, staging.body());
            }
            write(engine, peer, false);
            peer.alive(engine)();
            let must_wait = !may_queue(queue_growth, engine, peer);
            if serves_guest && served.is_ok() {
                served = serve(engine, peer, must_wait);
            }
            if must_wait {
                write(engine, peer, true);
            }
        });
        let time = engine.now() - began;
        costs.written(peer.bytes_written() - written, writing);
        let bytes = peer.bytes_encoded() - encoded;
        // The estimates of the link exclude the encoding.
        let sending_from = began + time.saturating_sub(writing);
        costs.encoded = Encoded {
            sending_from: Some(sending_from),
            new_pages,
            bytes,
            disk_bytes: 0,
            early_bytes,
            references: new_pages.references,
            time,
            writing,
        };
        if all {
            output.record_burst(sending_from);
        }
        served
    }
}
