//! The scrub compares the replica's RAM with the guest's, and so checks I5 while the guest runs.
//!
//! ```text
//!  ScrubRequest ──► ScrubDigests ──► suspect ────────────────► mismatch
//!                   the running      the next checkpoint       that checkpoint
//!                   guest differs    lacks the page, and the   sends the page
//!                                    paused guest differs
//! ```
//! Frames are ordered, so the digests describe the last acknowledged checkpoint. A page that is pending or in flight needs no
//! comparison, because the secondary is about to replace it. Only the paused guest can confirm a suspect: a page can change and
//! change back without a report from the tracker.

use std::ops::Range;
use std::time::{Duration, Instant, SystemTime};

use super::{Engine, Peer, Ports};
use crate::checkpoint::ScrubPace;
use crate::control::messages::ScrubStatus;
use crate::guest::Ram;
use crate::role::ram_hasher::RamHasher;
use crate::support::fault::{Fault, is_injected};
use crate::support::page_set::PageSet;
use crate::wire::ControlKind;
use crate::wire::scrub::{Digest, encode_request};

/// With this many suspects, the scrub waits for a checkpoint. That bounds its work in one pause.
const SUSPECTS_MAX: usize = 256;
/// Requests that a commanded pass sends at once. Beside a busy guest, each round trip waits for a whole checkpoint.
const COMMANDED_REQUESTS: usize = 16;

/// The position and the findings of the scrub.
pub struct Scrub {
    pages: usize,
    pace: ScrubPace,
    /// The pace of a pass that a command has started, until that pass ends.
    commanded: Option<ScrubPace>,
    /// The first page of this pass that has not been compared.
    next: usize,
    /// The pages of the unanswered requests.
    requested: Range<usize>,
    rest_until: Instant,
    /// Pages in ascending order, with the secondary's digests.
    suspects: Vec<(usize, Digest)>,
    /// When the last pass over this replica ended.
    ended_at: Option<SystemTime>,
    /// A page has differed since the last initial sync.
    has_found: bool,
    hasher: RamHasher,
}

impl Scrub {
    pub fn new(pages: usize, pace: ScrubPace, now: Instant) -> Self {
        Self {
            pages,
            pace,
            commanded: None,
            next: 0,
            requested: 0..0,
            rest_until: now,
            suspects: Vec::new(),
            ended_at: None,
            has_found: false,
            hasher: RamHasher::default(),
        }
    }

    /// Starts a new pass at once.
    pub fn command(&mut self, bytes_per_s: u64, now: Instant) {
        self.commanded = Some(ScrubPace::Fixed(bytes_per_s));
        (self.next, self.rest_until) = (0, now);
        self.suspects.clear();
    }

    /// Whether the replica may have further wrong pages, which a resync would preserve.
    pub fn distrusts_base(&self) -> bool {
        self.has_found
    }

    /// Records that the secondary has found a wrong page under a delta or a reference.
    pub fn note_wrong_base(&mut self) {
        self.has_found = true;
    }

    /// Prepares the first pass over a new replica.
    pub fn begin_replica(&mut self) {
        (self.next, self.ended_at, self.has_found) = (0, None, false);
        self.commanded = None;
    }

    /// Makes the next link repeat the unfinished comparisons.
    pub fn lose_link(&mut self) {
        self.next = self.suspects.first().map_or(self.next, |(page, _)| *page);
        self.requested = 0..0;
        self.suspects.clear();
    }

    /// When the next request is due. `None` while the scrub is off, or waits for the secondary or for a checkpoint.
    pub fn due(&self) -> Option<Instant> {
        let may_request = self.commanded.unwrap_or(self.pace) != ScrubPace::Off
            && self.requested.is_empty()
            && self.next < self.pages
            && self.suspects.len() < SUSPECTS_MAX;
        may_request.then_some(self.rest_until)
    }

    /// Queues the next requests.
    pub fn request<P: Ports>(&mut self, engine: &Engine<P>, peer: &mut Peer<P>, generation: u64) {
        // The rest counts from the request, so that the round trip does not lower the rate.
        self.rest_until = engine.now();
        let step = engine.sizes.scrub_pages;
        let requests = self.commanded.map_or(1, |_| COMMANDED_REQUESTS);
        self.requested = self.next..self.pages.min(self.next + requests * step);
        for first in self.requested.clone().step_by(step) {
            let payload = encode_request(&(first..self.requested.end.min(first + step)));
            peer.queue(ControlKind::ScrubRequest, generation, 0, &payload);
        }
    }

    /// Compares the secondary's digests with the running guest. Returns false if they do not answer a request.
    pub fn compare<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        ram: &impl Ram,
        payload: &[u8],
        is_owed: impl Fn(usize) -> bool,
    ) -> bool {
        let Range { start, end } = self.requested;
        let pages = start..end.min(start + engine.sizes.scrub_pages);
        if pages.is_empty() || payload.len() != pages.len() * size_of::<Digest>() {
            return false;
        }
        self.requested.start = pages.end;
        // A command has restarted the pass since the request.
        if pages.start != self.next {
            return true;
        }
        let began = engine.now();
        let pairs = self.hasher.digests(ram, &pages).zip(payload.as_chunks().0);
        for (page, (ours, &theirs)) in pages.clone().zip(pairs) {
            if ours != theirs && (!is_owed(page) || is_injected(Fault::ScrubPagesInFlight)) {
                self.suspects.push((page, theirs));
            }
        }
        let (pace, cost) = (self.commanded.unwrap_or(self.pace), engine.now() - began);
        // One wrong page suggests others.
        let is_urgent = self.ended_at.is_none() || self.has_found;
        self.rest_until += pace.rest(pages.len(), self.pages, is_urgent, cost);
        self.next = pages.end;
        self.end_pass_if_complete(engine);
        true
    }

    /// Returns the wrong pages that the paused guest's `checkpoint` would not replace. Does not allocate.
    pub fn confirm(&mut self, ram: &impl Ram, checkpoint: &PageSet) -> &[(usize, Digest)] {
        self.suspects.retain(|&(page, theirs)| {
            !checkpoint.contains(page)
                && (self.hasher.digests(ram, &(page..page + 1)).ne([theirs])
                    || is_injected(Fault::ReportSuspects))
        });
        &self.suspects
    }

    /// Reports the confirmed pages, after the pause.
    pub fn report<P: Ports>(&mut self, engine: &Engine<P>) {
        if let Some(&(first, _)) = self.suspects.first() {
            engine.report_mismatch(Some(first as u64), self.suspects.len());
            self.has_found = true;
            self.suspects.clear();
        }
        self.end_pass_if_complete(engine);
    }

    fn end_pass_if_complete<P: Ports>(&mut self, engine: &Engine<P>) {
        if self.next == self.pages && self.suspects.is_empty() {
            (self.next, self.commanded, self.ended_at) = (0, None, Some(engine.wall()));
        }
    }

    pub fn status(&self) -> ScrubStatus {
        let since_1970 = |at: SystemTime| at.duration_since(SystemTime::UNIX_EPOCH).ok();
        let milliseconds = |time: Duration| u64::try_from(time.as_millis()).ok();
        ScrubStatus {
            pages: self.pages as u64,
            compared_pages: self.next as u64,
            commanded: self.commanded.is_some(),
            pass_ended_ms: self.ended_at.and_then(since_1970).and_then(milliseconds),
        }
    }
}
