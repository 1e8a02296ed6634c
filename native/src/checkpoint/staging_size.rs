//! Adapts the staging area to the guest's load, between checkpoints.
//!
//! The *resident* part follows the expected checkpoint. The capacity is at least [`Sizes::staging_pages`], so that a sudden burst is
//! still copied in one piece. A node without memory lowers the capacity to the resident part, which only makes pauses longer.

use std::io;
use std::time::Instant;

use super::Staging;
use crate::limits::{MEMORY_ANSWER_LIFETIME, PAGE_BYTES, Sizes};

/// The memory that the staging area asks its node for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StagingRequest {
    /// Bytes of the initial capacity.
    Needed(usize),
    /// Bytes beyond it.
    Spare(usize),
}

/// Decides when the staging area grows and shrinks. The caller supplies the time.
#[derive(Debug)]
pub struct StagingSize {
    sizes: Sizes,
    /// When a checkpoint last wanted the whole resident part.
    wanted_at: Instant,
    /// The node is not asked again before this time.
    refused_until: Instant,
}

impl StagingSize {
    /// For a staging area that was created with `sizes`.
    pub fn new(sizes: Sizes, now: Instant) -> Self {
        Self {
            sizes,
            wanted_at: now,
            refused_until: now,
        }
    }

    /// Makes `wanted` pages resident, as far as `has_room` agrees. Returns the surplus after [`Sizes::staging_kept`]. No frame may
    /// refer to the buffer.
    ///
    /// # Errors
    /// If the kernel refuses a new capacity. The staging area stays usable.
    pub fn adapt(
        &mut self,
        staging: &mut Staging,
        wanted: usize,
        now: Instant,
        mut has_room: impl FnMut(StagingRequest) -> bool,
    ) -> io::Result<()> {
        let (least, initial) = (
            self.sizes.initial_sync_chunk_pages,
            self.sizes.staging_pages,
        );
        let wanted = wanted.max(least);
        if wanted >= staging.resident_pages() {
            self.wanted_at = now;
        } else if now >= self.wanted_at + self.sizes.staging_kept {
            staging.release(wanted);
            staging.resize(staging.pages().min(wanted.max(initial)))?;
        }
        // A refusal has lowered the capacity, which must return before the next burst.
        while (staging.resident_pages() < wanted || staging.pages() < initial)
            && now >= self.refused_until
        {
            let resident = staging.resident_pages();
            let (request, capacity) = if resident < initial {
                (
                    StagingRequest::Needed((initial - resident) * PAGE_BYTES),
                    initial,
                )
            } else {
                (
                    StagingRequest::Spare(initial * PAGE_BYTES),
                    wanted.min(resident + initial),
                )
            };
            if !has_room(request) {
                self.refused_until = now + MEMORY_ANSWER_LIFETIME;
                return staging.resize(resident.max(least));
            }
            staging.resize(capacity)?;
            staging.prefault(wanted.min(capacity));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::StagingRequest::{Needed, Spare};
    use super::*;

    const MIB: usize = 1 << 20;
    const KEPT: Duration = Sizes::FULL.staging_kept;

    struct Rig {
        staging: Staging,
        size: StagingSize,
        began: Instant,
        requests: Vec<StagingRequest>,
    }

    impl Rig {
        fn new() -> Self {
            let began = Instant::now();
            Self {
                staging: Staging::new(Sizes::FULL).expect("staging"),
                size: StagingSize::new(Sizes::FULL, began),
                began,
                requests: Vec::new(),
            }
        }

        /// Returns the resident pages and the capacity.
        fn adapt(&mut self, wanted: usize, after: Duration, has_room: bool) -> (usize, usize) {
            let ask = |request| {
                self.requests.push(request);
                has_room
            };
            (self
                .size
                .adapt(&mut self.staging, wanted, self.began + after, ask))
            .expect("resize");
            (self.staging.resident_pages(), self.staging.pages())
        }
    }

    #[test]
    fn the_area_grows_before_a_large_epoch_and_asks_for_each_step() {
        let mut rig = Rig::new();
        assert_eq!(rig.adapt(1, Duration::ZERO, true), (256, 4096));
        assert_eq!(rig.adapt(256, Duration::ZERO, true), (256, 4096));
        assert_eq!(rig.adapt(10_000, Duration::ZERO, true), (10_000, 10_000));
        let steps = [
            Needed(16 * MIB),
            Needed(15 * MIB),
            Spare(16 * MIB),
            Spare(16 * MIB),
        ];
        assert_eq!(rig.requests, steps);
    }

    #[test]
    fn the_area_shrinks_only_after_a_period_of_smaller_epochs() {
        let mut rig = Rig::new();
        rig.adapt(8192, Duration::ZERO, true);
        assert_eq!(rig.adapt(512, KEPT / 2, true), (8192, 8192));
        rig.adapt(8192, KEPT / 2, true);
        assert_eq!(rig.adapt(512, KEPT, true), (8192, 8192));
        assert_eq!(rig.adapt(512, KEPT * 2, true), (512, 4096));
    }

    #[test]
    fn a_node_without_memory_limits_the_capacity_to_the_resident_part() {
        let mut rig = Rig::new();
        rig.adapt(512, Duration::ZERO, true);
        assert_eq!(rig.adapt(2048, Duration::ZERO, false), (512, 512));
        assert_eq!(rig.adapt(2048, Duration::ZERO, true), (512, 512));
        assert_eq!(rig.adapt(1, KEPT, false), (256, 256));
        assert_eq!(rig.adapt(1, KEPT * 2, true), (256, 4096));
        assert_eq!(rig.adapt(2048, KEPT * 2, true), (2048, 4096));
    }
}
