//! Stages the dirty pages of a large epoch while the guest still runs. The pause then copies only the pages that have
//! changed since.
//!
//! Copying dominates the pause of such an epoch. A pre-copy costs a second scan, so the engine skips it if that scan would cost
//! more than the copy.

use super::{Capture, Checkpoints, Pages};
use crate::guest::Memory;
use crate::guest::dirty::Purpose;
use crate::role::primary::{Engine, Failure, Ports};
use crate::support::fault::{Fault, is_injected};

/// Comparing this many pages costs about as much as capturing one.
const COMPARISONS_PER_COPY: usize = 2;

/// The outcome of an attempt to pre-copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PreCopy {
    /// The staging area holds the pages of [`Capture::captured`].
    Staged,
    /// Nothing was staged.
    Skipped,
}

/// Whether copying `expected` pages before the pause is worth a second scan, which compares `compared` pages.
fn is_worthwhile(expected: usize, compared: usize, min_pages: usize) -> bool {
    expected >= min_pages && compared <= expected * COMPARISONS_PER_COPY
}

impl<P: Ports> Checkpoints<'_, P> {
    /// Stages the running guest's dirty pages if the epoch is expected to be large.
    pub(super) fn pre_copy(&mut self, engine: &mut Engine<P>) -> Result<PreCopy, Failure> {
        let limit = self.capture.staging.pages();
        let expected = self.capture.expected_pages();
        if self.guest.reasons().any()
            || !is_worthwhile(
                expected,
                self.guest.vm.compared_pages(),
                engine.sizes.pre_copy_pages,
            )
        {
            return Ok(PreCopy::Skipped);
        }
        if !self.scan(engine, Purpose::Capture)? || self.capture.pending.count() > limit {
            return Ok(PreCopy::Skipped);
        }
        let capture = &mut *self.capture;
        capture.captured.union_with(&capture.pending);
        capture.pending.clear();
        capture.stage(&mut self.guest.vm, Pages::Captured, 0, limit);
        Ok(PreCopy::Staged)
    }
}

impl Capture {
    /// Completes a pre-copy with the pending pages of the paused guest. Returns false if the checkpoint no longer fits in the
    /// staging area.
    pub(super) fn complete_pre_copy(&mut self, guest: &mut impl Memory) -> bool {
        let fits = self.captured.count() <= self.staging.pages();
        if fits && !is_injected(Fault::KeepPreCopy) {
            self.staging
                .update(|offset, into| guest.capture(offset, into), &self.pending);
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::Sizes;

    #[test]
    fn only_a_large_epoch_with_a_cheap_scan_is_pre_copied() {
        for (expected, compared, wanted) in [
            (64, 0, false),
            (2500, 0, true),
            (1000, 0, false),
            (2100, 8192, false),
            (2500, 4096, true),
            // The compare tracker with 256 MiB of RAM.
            (2500, 65_536, false),
        ] {
            let found = is_worthwhile(expected, compared, Sizes::FULL.pre_copy_pages);
            assert_eq!(found, wanted, "{expected} dirty, {compared} compared");
        }
    }
}
