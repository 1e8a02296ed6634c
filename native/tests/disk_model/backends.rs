//! Write-back, and its replay at failover.

use super::state::{BLOCKS, Contents, State, Step, Write};
use super::{Disks, Guard, written};

impl Disks {
    /// The steps that write back and flush one epoch.
    pub(super) fn write_back(self, writes: &[Write]) -> Vec<Step> {
        let mark = Step::Mark(written(writes));
        let mut steps: Vec<_> = writes.iter().copied().map(Step::Write).collect();
        steps.push(Step::Write(Write::Flush));
        if self.has_copies() && self.has_guard(Guard::MarkBeforeWrite) {
            steps.insert(0, mark);
        } else if self.has_copies() {
            steps.push(mark);
        }
        steps
    }

    /// The steps that complete a partially written epoch.
    pub(super) fn replay(self, writes: &[Write], there: Contents) -> Vec<Step> {
        let segments: Vec<&[Write]> = writes
            .split_inclusive(|write| *write == Write::Flush)
            .collect();
        let last = |writes: &[Write], block: usize| {
            writes.iter().rev().find_map(|write| match write {
                Write::Block(at, number) if *at == block => Some(*number),
                _ => None,
            })
        };
        let is_explained = |done: usize| {
            (0..BLOCKS).all(|block| {
                let before = last(&segments[..done].concat(), block);
                let next = segments.get(done).and_then(|next| last(next, block));
                before.is_none_or(|before| there[block] == before || Some(there[block]) == next)
            })
        };
        let done = (0..=segments.len()).rev().find(|done| is_explained(*done));
        let done = done.unwrap_or(0);
        let rest = self.write_back(&segments[done..].concat());
        let first = (done > 0).then_some(Step::Write(Write::Flush));
        first.into_iter().chain(rest).collect()
    }

    /// Performs one backend operation on `host`.
    pub(super) fn step(self, state: &mut State, host: usize, step: Step) {
        let bitmap = &mut state.bitmap[host];
        match step {
            Step::Mark(parts) => {
                for (mark, part) in bitmap.dirty.iter_mut().zip(parts) {
                    // The resync source tracks the dirty blocks of an inconsistent replica.
                    *mark |= part && bitmap.is_consistent;
                }
            }
            Step::Write(write) => state.backends[self.backend_of(host)].write(write),
            Step::BeginResync => (bitmap.is_consistent, bitmap.dirty) = (false, [false; BLOCKS]),
            Step::BeginEpoch => (bitmap.is_consistent, bitmap.dirty) = (true, [false; BLOCKS]),
            Step::Copied(block) => self.confirm(state, block),
            Step::Stored => {
                state.has_good_copy = true;
                if let Some(guest) = &mut state.guest
                    && state.replica.is_some()
                {
                    guest.peer_has_stored = true;
                }
                self.release_stored(state);
            }
        }
    }
}
