//! Sync points reveal a disk replica that has returned from a snapshot together with its bitmap. Performs no I/O.
//!
//! Such a replica has the right ID, but it lacks chunks whose bits the peer has cleared. The two hosts therefore number their
//! progress, and a cleared bit counts as dirty until both have recorded a later number:
//!
//! ```text
//!  primary                                    secondary
//!  clears bits
//!  records point N ─── SyncPoint N ─────────► records point N
//!                  ◄── SyncPoint N ──────────
//!  records point M ─── SyncPoint M ─────────► records point M
//!  forgets those bits                         forgets the bits that it cleared before N
//! ```
//!
//! A replica whose own point is older than the peer's common point has gone back in time. No crash has that effect, because a
//! host announces only what it has flushed. No write of the guest waits for a point.
//!
//! A point is the primary's time in milliseconds, or more if that clock is behind. Points of different pairs of hosts are
//! therefore comparable, and a new bitmap is not mistaken for an old one. The detection itself needs no correct clock.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use fixedbitset::FixedBitSet;

/// What a bitmap file records. Both are 0 if a release up to 0.7.0 has created the file or has shared its last resync.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncPoints {
    /// The last point that this replica has reached.
    pub own: u64,
    /// The last point that its peer is known to have recorded too. The bitmap covers the differences since then.
    pub common: u64,
}

impl SyncPoints {
    /// The points of a bitmap that is created at `now`.
    pub fn new(now: SystemTime) -> Self {
        let own = next_after(0, now);
        Self { own, common: 0 }
    }

    /// The points of a secondary that has received `point`.
    pub fn shared(point: u64) -> Self {
        Self {
            own: point,
            common: point,
        }
    }

    /// Whether both bitmaps together cover all differences between two replicas that have the same ID.
    pub fn are_in_step(self, other: Self) -> bool {
        self.own >= other.common && other.own >= self.common
    }

    /// Whether this replica provably lacks writes that `other` has.
    pub fn is_behind(self, other: Self) -> bool {
        self.own != 0 && self.own < other.common
    }

    /// The primary's points for a resync to a replica with `theirs`. A new point reveals a later rollback to before this
    /// resync. A primary that is behind gets none, so that the secondary also refuses the next attempt.
    #[must_use]
    pub fn for_resync(self, theirs: Self, now: SystemTime) -> Self {
        if self.is_behind(theirs) {
            return self;
        }
        let own = next_after(self.own.max(theirs.own), now);
        Self { own, ..self }
    }
}

fn next_after(point: u64, now: SystemTime) -> u64 {
    let now_ms = now
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis();
    u64::try_from(now_ms).map_or(u64::MAX, |now_ms| now_ms.max(point.saturating_add(1)))
}

/// One host's part of the exchange for one disk.
#[derive(Debug, Default)]
pub struct PointExchange {
    recorded: SyncPoints,
    /// The points that are being recorded.
    recording: Option<SyncPoints>,
    /// Whether the last resync was with a peer that records points. Otherwise a cleared bit is forgotten at once.
    is_paired: bool,
    /// The bits that were cleared since the last point, and those of the interval before it.
    cleared: [Option<FixedBitSet>; 2],
    /// Primary: the secondary has not confirmed the own point.
    is_unanswered: bool,
    /// The own point is due on the link.
    is_unsent: bool,
}

impl PointExchange {
    /// The state of an engine that has loaded `recorded`.
    pub fn new(recorded: SyncPoints) -> Self {
        Self {
            recorded,
            ..Self::default()
        }
    }

    /// The state at the start of a resync that has recorded `points`. The source's dirty bits must include [`Self::retained`].
    pub fn at_resync(points: SyncPoints) -> Self {
        Self {
            is_paired: points.own != 0,
            ..Self::new(points)
        }
    }

    /// The points on stable storage.
    pub fn recorded(&self) -> SyncPoints {
        self.recorded
    }

    /// The points that the caller must record, and then pass to [`Self::end_recording`].
    pub fn recording(&self) -> Option<SyncPoints> {
        self.recording
    }

    /// Whether cleared bits are retained.
    pub fn is_paired(&self) -> bool {
        self.is_paired
    }

    /// Retains the `bits` that the caller is about to clear.
    pub fn retain(&mut self, bits: &FixedBitSet) {
        if self.is_paired && !bits.is_clear() {
            self.cleared[0].get_or_insert_default().union_with(bits);
        }
    }

    /// Like [`Self::retain`], for a range of a bitmap with `length` bits.
    pub fn retain_range(&mut self, chunks: Range<usize>, length: usize) {
        if self.is_paired {
            let recent = self.cleared[0].get_or_insert_default();
            recent.grow(length);
            recent.insert_range(chunks);
        }
    }

    /// The cleared bits that still count as dirty.
    pub fn retained(&self) -> impl Iterator<Item = &FixedBitSet> {
        self.cleared.iter().flatten()
    }

    /// Converts the retained bits after a resize.
    pub fn convert(&mut self, convert: impl Fn(&FixedBitSet) -> FixedBitSet) {
        for bits in self.cleared.iter_mut().flatten() {
            *bits = convert(bits);
        }
    }

    /// Primary: begins the next point if bits are retained, or repeats an unanswered one. Returns whether it did either.
    pub fn advance(&mut self, now: SystemTime) -> bool {
        if self.recording.is_some() || self.retained().next().is_none() {
            return false;
        }
        if self.is_unanswered {
            self.is_unsent = true;
        } else {
            let common = self.recorded.own;
            let own = next_after(common, now);
            self.recording = Some(SyncPoints { own, common });
        }
        true
    }

    /// Primary: handles the secondary's confirmation.
    pub fn note_answer(&mut self, point: u64) {
        self.is_unanswered &= point != self.recorded.own;
    }

    /// Secondary: handles the primary's point. Returns whether it must be recorded. The primary repeats an ignored point.
    pub fn accept(&mut self, point: u64) -> bool {
        if self.recording.is_some() || !self.is_paired {
            return false;
        }
        let points = SyncPoints::shared(point);
        self.is_unsent = points == self.recorded;
        self.recording = (points != self.recorded).then_some(points);
        self.recording.is_some()
    }

    /// Ends the recording. If it `has_succeeded`, the oldest retained bits are forgotten.
    pub fn end_recording(&mut self, has_succeeded: bool) {
        if let Some(points) = self.recording.take().filter(|_| has_succeeded) {
            self.recorded = points;
            self.cleared = [None, self.cleared[0].take()];
            self.is_unanswered = points.own != points.common;
            self.is_unsent = true;
        }
    }

    /// Returns the own point if it is due on the link.
    pub fn take_unsent(&mut self) -> Option<u64> {
        std::mem::take(&mut self.is_unsent).then_some(self.recorded.own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A primary and a secondary after a resync, whose clocks stand still.
    fn pair() -> (PointExchange, PointExchange) {
        let points = SyncPoints::default().for_resync(SyncPoints::default(), UNIX_EPOCH);
        let secondary = PointExchange::at_resync(SyncPoints::shared(points.own));
        (PointExchange::at_resync(points), secondary)
    }

    fn exchange(primary: &mut PointExchange, secondary: &mut PointExchange) {
        assert!(primary.advance(UNIX_EPOCH));
        primary.end_recording(true);
        secondary.accept(primary.take_unsent().expect("a point"));
        secondary.end_recording(true);
        primary.note_answer(secondary.take_unsent().expect("an answer"));
    }

    #[test]
    fn a_cleared_bit_is_forgotten_only_once_an_earlier_snapshot_stands_out() {
        let (mut primary, mut secondary) = pair();
        let snapshots = [primary.recorded(), secondary.recorded()];
        primary.retain_range(3..4, 8);
        exchange(&mut primary, &mut secondary);
        assert!(snapshots[0].is_behind(secondary.recorded()));
        assert!(snapshots[1].are_in_step(primary.recorded()) && primary.retained().count() == 1);
        exchange(&mut primary, &mut secondary);
        assert!(snapshots[1].is_behind(primary.recorded()) && primary.retained().count() == 0);
        assert!(primary.recorded().are_in_step(secondary.recorded()));
        assert!(!primary.advance(UNIX_EPOCH), "an idle disk needs no point");
    }

    #[test]
    fn a_lost_point_or_answer_is_repeated() {
        let (mut primary, mut secondary) = pair();
        primary.retain_range(3..4, 8);
        primary.advance(UNIX_EPOCH);
        primary.end_recording(true);
        let point = primary.take_unsent().expect("a point");
        assert!(secondary.accept(point));
        secondary.end_recording(false);
        assert_eq!(secondary.take_unsent(), None);
        for must_record in [true, false] {
            assert!(primary.advance(UNIX_EPOCH) && primary.recording().is_none());
            assert_eq!(primary.take_unsent(), Some(point));
            assert_eq!(secondary.accept(point), must_record);
            secondary.end_recording(true);
            assert_eq!(secondary.take_unsent(), Some(point));
        }
    }

    #[test]
    fn a_primary_that_is_behind_stays_behind() {
        let (old, new) = (SyncPoints::shared(5), SyncPoints::shared(9));
        assert!(old.for_resync(new, SystemTime::now()).is_behind(new));
        assert_eq!(new.for_resync(old, UNIX_EPOCH).own, 10);
    }

    #[test]
    fn a_bitmap_without_points_is_out_of_step_but_not_behind() {
        let (none, some) = (SyncPoints::default(), SyncPoints::shared(5));
        assert!(none.are_in_step(none) && none.are_in_step(SyncPoints::new(SystemTime::now())));
        assert!(!none.are_in_step(some) && !none.is_behind(some));
    }
}
