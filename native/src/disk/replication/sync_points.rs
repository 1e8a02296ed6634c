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
//! Points are a counter, which each resync passes on to its target. Release 0.8.0 has raised it to the time in milliseconds.
//! The [boots](super::boots) tell apart two histories that have reached the same number.

use std::ops::Range;

use fixedbitset::FixedBitSet;

use super::boots::{Boot, Boots};

/// What a bitmap file records. Both points are 0 in a new file, and in a file of a release up to 0.7.0.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncPoints {
    /// The last point that this replica has reached.
    pub own: u64,
    /// The last point that its peer is known to have recorded too. The bitmap covers the differences since then.
    pub common: u64,
    /// The cold boots during which the points were recorded.
    pub boots: Boots,
}

impl SyncPoints {
    /// The points of a replica that has reached `own`, and knows no peer and no boot.
    pub fn at(own: u64) -> Self {
        Self {
            own,
            ..Self::default()
        }
    }

    /// The points of a secondary that has received `point` of this history.
    #[must_use]
    pub fn shared(&self, point: u64) -> Self {
        Self {
            own: point,
            common: point,
            ..*self
        }
    }

    /// The points after the cold boot `id`.
    #[must_use]
    pub fn booted(mut self, id: u64) -> Self {
        let after = self.own;
        self.boots.push(Boot { id, after });
        self
    }

    /// Whether both bitmaps together cover all differences between two replicas that have the same ID.
    pub fn are_in_step(&self, other: &Self) -> bool {
        !self.lacks(other) && !other.lacks(self)
    }

    /// Whether this replica lacks writes that `other` has shared with a peer. Two replicas can each lack the other's.
    pub fn lacks(&self, other: &Self) -> bool {
        let end = self.boots.end_of(other.boots.id_at(other.common));
        end.unwrap_or(self.own) < other.common
    }

    /// The primary's points for a resync to a replica with `theirs`. A new point reveals a later rollback to before this
    /// resync. A primary that lacks writes gets none, so that the secondary also refuses the next attempt.
    #[must_use]
    pub fn for_resync(&self, theirs: &Self) -> Self {
        if self.lacks(theirs) {
            return *self;
        }
        let own = self.own.max(theirs.own).saturating_add(1);
        Self { own, ..*self }
    }
}

/// One host's part of the exchange for one disk.
#[derive(Debug, Default)]
pub struct PointExchange {
    recorded: SyncPoints,
    /// The points that are being recorded.
    recording: Option<SyncPoints>,
    /// Whether a resync has begun since the engine started. Otherwise a cleared bit is forgotten at once.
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
            is_paired: true,
            ..Self::new(points)
        }
    }

    /// Notes that a cold boot has recorded `points`. The retained bits stay.
    pub fn note_boot(&mut self, points: SyncPoints) {
        (self.recorded, self.recording) = (points, None);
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
    pub fn advance(&mut self) -> bool {
        if self.recording.is_some() || self.retained().next().is_none() {
            return false;
        }
        if self.is_unanswered {
            self.is_unsent = true;
        } else {
            let common = self.recorded.own;
            let own = common.saturating_add(1);
            self.recording = Some(SyncPoints {
                own,
                common,
                ..self.recorded
            });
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
        let points = self.recorded.shared(point);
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

    /// A primary and a secondary after a resync.
    fn pair() -> (PointExchange, PointExchange) {
        let points = SyncPoints::default().for_resync(&SyncPoints::default());
        let secondary = PointExchange::at_resync(points.shared(points.own));
        (PointExchange::at_resync(points), secondary)
    }

    fn exchange(primary: &mut PointExchange, secondary: &mut PointExchange) {
        assert!(primary.advance());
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
        assert!(snapshots[0].lacks(&secondary.recorded()));
        assert!(snapshots[1].are_in_step(&primary.recorded()) && primary.retained().count() == 1);
        exchange(&mut primary, &mut secondary);
        assert!(snapshots[1].lacks(&primary.recorded()) && primary.retained().count() == 0);
        assert!(primary.recorded().are_in_step(&secondary.recorded()));
        assert!(!primary.advance(), "an idle disk needs no point");
    }

    #[test]
    fn a_lost_point_or_answer_is_repeated() {
        let (mut primary, mut secondary) = pair();
        primary.retain_range(3..4, 8);
        primary.advance();
        primary.end_recording(true);
        let point = primary.take_unsent().expect("a point");
        assert!(secondary.accept(point));
        secondary.end_recording(false);
        assert_eq!(secondary.take_unsent(), None);
        for must_record in [true, false] {
            assert!(primary.advance() && primary.recording().is_none());
            assert_eq!(primary.take_unsent(), Some(point));
            assert_eq!(secondary.accept(point), must_record);
            secondary.end_recording(true);
            assert_eq!(secondary.take_unsent(), Some(point));
        }
    }

    /// Resyncs `target` from `source`, and exchanges `count` points.
    fn replicate(source: &mut SyncPoints, target: &mut SyncPoints, count: u64) {
        let begun = source.for_resync(target);
        *target = begun.shared(begun.own + count);
        *source = *target;
    }

    #[test]
    fn a_primary_that_lacks_writes_keeps_lacking_them() {
        let [old, new] = [5, 9].map(|point| SyncPoints::default().shared(point));
        assert!(old.for_resync(&new).lacks(&new));
        assert_eq!(new.for_resync(&old).own, 10);
    }

    /// The agent's tests read the same cases.
    #[test]
    fn the_comparison_matches_the_contract() {
        type Side = (u64, u64, Vec<(u64, u64)>);
        #[derive(serde::Deserialize)]
        struct Case {
            #[serde(rename = "case")]
            name: String,
            one: Side,
            other: Side,
            lacks: [bool; 2],
        }
        let cases = include_str!("../../../../test/contract/lacks.json");
        for case in serde_json::from_str::<Vec<Case>>(cases).expect("JSON") {
            let [one, other] = [case.one, case.other].map(|(own, common, list)| {
                let mut boots = Boots::default();
                for (id, after) in list {
                    boots.push(Boot { id, after });
                }
                SyncPoints { own, common, boots }
            });
            assert_eq!(
                [one.lacks(&other), other.lacks(&one)],
                case.lacks,
                "{}",
                case.name
            );
        }
    }

    #[test]
    fn a_bitmap_without_points_lacks_all_shared_writes() {
        let none = SyncPoints::default();
        assert!(none.are_in_step(&none) && none.are_in_step(&SyncPoints::at(5)));
        assert!(none.lacks(&none.shared(5)));
    }

    #[test]
    fn a_boot_from_a_snapshot_does_not_overtake_the_newer_replica() {
        // The first snapshot is from before the first boot.
        let mut first = SyncPoints::default();
        let [mut second, mut third] = [first; 2];
        let mut snapshots = vec![first];
        for id in [1, 2] {
            first = first.booted(id);
            replicate(&mut first, &mut second, 3);
            snapshots.push(first);
            replicate(&mut first, &mut second, 3);
        }
        for snapshot in snapshots {
            let mut restored = snapshot.booted(7);
            replicate(&mut restored, &mut third, 1000);
            assert!(restored.own > second.common && restored.lacks(&second));
            assert!(second.lacks(&restored));
            third = SyncPoints::default();
        }
    }

    #[test]
    fn a_spare_is_older_than_the_pair_after_any_number_of_boots() {
        let mut first = SyncPoints::default().booted(1);
        let [mut second, mut spare] = [SyncPoints::default(); 2];
        replicate(&mut first, &mut spare, 3);
        for id in 2..40 {
            first = first.booted(id);
            replicate(&mut first, &mut second, id % 3);
            assert!(spare.lacks(&first) && !first.lacks(&spare), "boot {id}");
            assert!(first.booted(0).are_in_step(&second), "boot {id}");
        }
    }
}
