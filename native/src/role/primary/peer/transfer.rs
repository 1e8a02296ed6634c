//! Reads and writes the link, and enforces its timeouts. `staged` is the staging area, to which queued frames may refer.

use std::time::{Duration, Instant};

use super::Peer;
use super::delay::Sample;
use crate::disk::Storage;
use crate::link::LinkError;
use crate::role::primary::{Engine, OutputCommit, PeerLink, Ports};
use crate::wire::{ControlKind, Frame, FrameReader};

impl<P: Ports> Peer<P> {
    /// The link, unless a write has failed on it.
    pub fn sender(&mut self) -> Option<&mut PeerLink<P>> {
        self.link.as_mut().filter(|_| self.failure.is_none())
    }

    /// Whether a write has failed on a link that is not closed yet.
    pub fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    /// Whether the link works and has no queued frames.
    pub fn is_idle(&self) -> bool {
        !self.has_failed() && self.link().is_some_and(|link| link.outgoing.is_empty())
    }

    pub fn bytes_encoded(&self) -> u64 {
        self.link().map_or(0, |link| link.outgoing.bytes_encoded())
    }

    pub fn bytes_written(&self) -> u64 {
        self.link().map_or(0, |link| link.outgoing.bytes_written())
    }

    /// Queues a control frame.
    pub fn queue(&mut self, kind: ControlKind, generation: u64, epoch: u64, payload: &[u8]) {
        if let Some(link) = self.sender() {
            link.encoder().control(kind, generation, epoch, payload);
        }
    }

    /// Writes queued data without blocking. Only records an error, so that the link never ends in the middle of an operation.
    pub fn flush(&mut self, staged: &[u8]) {
        if let Some(link) = self.sender() {
            self.failure = link.flush(staged).err();
        }
    }

    /// Blocks until all queued data is written.
    pub fn flush_all(&mut self, engine: &Engine<P>, staged: &[u8]) -> Result<(), LinkError> {
        let timeout = self.ack_timeout.write_timeout(engine.spec.ack_timeout());
        let link = self.sender().ok_or(LinkError::Closed)?;
        let beat = || engine.shared_status.beat();
        link.flush_all(staged, timeout, &engine.clock, beat)
    }

    /// Like [`Self::flush_all`], but only records an error.
    pub fn drain(&mut self, engine: &Engine<P>, staged: &[u8]) {
        if self.sender().is_some() {
            tracing::debug!("no spare memory for the send queue; waiting for the link");
            self.failure = self.flush_all(engine, staged).err();
        }
    }

    /// Writes and reads without blocking. Returns a recorded write error too.
    pub fn exchange(&mut self, staged: &[u8]) -> Result<(), LinkError> {
        self.flush(staged);
        // Read even after a failed write. The secondary may have sent an outdate notice, which permits solo mode.
        let filled = self.link.as_mut().map_or(Ok(false), PeerLink::<P>::fill);
        self.failure.take().map_or(filled.map(drop), Err)
    }

    /// Writes queued data, waits up to `timeout` for data, and adds that to the reader. Only records an error.
    pub fn read_ahead(&mut self, staged: &[u8], timeout: Duration) -> Option<&FrameReader> {
        self.flush(staged);
        let link = self.link.as_mut().filter(|_| self.failure.is_none())?;
        if !link.wait_readable(timeout) {
            return None;
        }
        self.failure = link.fill().err();
        Some(&link.reader)
    }

    pub fn next_frame(&mut self) -> Result<Option<Frame<'_>>, LinkError> {
        (self.link.as_mut()).map_or(Ok(None), |link| Ok(link.reader.next()?))
    }

    /// Returns a callback that sends heartbeats to the supervisor and the peer during a long operation.
    pub fn alive(&mut self, engine: &Engine<P>) -> impl FnMut() {
        move || {
            engine.shared_status.beat();
            if let Some(link) = self.sender() {
                link.send_heartbeat(engine.now());
            }
        }
    }

    /// Records that the secondary has started to apply `pages` pages.
    pub fn record_ack(&mut self, pages: usize) {
        self.ack_timeout.acked(pages);
        self.delay.note_pages(pages);
    }

    /// Records that the secondary is still applying them.
    pub fn record_progress(&mut self, now: Instant) {
        self.ack_timeout.record_progress(now);
    }

    /// Ends the wait for an ack. `awaits_disks`: the secondary has yet to store the epoch.
    pub fn measure_ack(&mut self, engine: &mut Engine<P>, awaits_disks: bool) {
        let tcp = || self.link.as_ref()?.tcp_info();
        if let Some((cause, delay)) = self.delay.acked(awaits_disks, engine.now(), tcp) {
            engine.statistics.delays.add(cause, delay);
        }
    }

    /// Ends the wait for the secondary's disks.
    pub fn measure_disks(&mut self, engine: &mut Engine<P>) {
        let tcp = || self.link.as_ref()?.tcp_info();
        if let Some((cause, delay)) = self.delay.stored(engine.now(), tcp) {
            engine.statistics.delays.add(cause, delay);
        }
    }

    /// Sends a prompt if the secondary is late. See `delay.rs`.
    pub fn prompt_if_due(&mut self, engine: &mut Engine<P>, generation: u64, disks: &impl Storage) {
        let now = engine.now();
        let is_due = self.delay.due().is_some_and(|due| now >= due);
        let Some(link) = self.sender().filter(|_| is_due) else {
            return;
        };
        let sample = Sample {
            tcp: link.tcp_info(),
            has_backlog: link.has_backlog(),
            arrivals: link.arrivals(),
            is_writing: !disks.is_settled(),
        };
        link.send_heartbeat_now(generation, 0);
        if let Some((cause, delay)) = self.delay.prompt(now, &sample) {
            engine.statistics.delays.add_part(cause, delay);
        }
        if self.delay.is_congested(&sample) {
            engine.ports.request_link();
        }
    }

    /// Enforces the timeouts, and sends a heartbeat if one is due.
    pub fn keep_alive(
        &mut self,
        engine: &Engine<P>,
        output: &mut OutputCommit,
    ) -> Result<(), LinkError> {
        let Some(link) = &mut self.link else {
            return Ok(());
        };
        let (timer, timeout, now) = (
            &mut self.ack_timeout,
            engine.spec.ack_timeout(),
            engine.now(),
        );
        timer.watch_stall(now);
        let silent = |what, waited| Err(LinkError::Silent { what, waited });
        let stalled = link.stalled(now);
        if let Some((waited, now)) = output.ack_wait(link.sent_at_most(), &engine.clock) {
            timer.watch_queue(waited, now, || link.queued_bytes());
            if timer.is_over(waited, timeout, now) {
                return silent("acknowledged", waited);
            }
        }
        if timer.is_over(stalled, timeout, now) {
            return silent("accepted any data", stalled);
        }
        let kept = link.keep_alive(engine.now());
        (engine.shared_status).record_peer_activity(link.last_received_at());
        kept
    }
}
