//! Write-back, and its replay at failover.

use super::state::{BLOCKS, Contents, State, Step, Write};
use super::{Disks, Guard, written};

impl Disks {
    /// The steps that write back and flush one epoch.
    pub(super) fn carry_out(self, writes: &[Write]) -> Vec<Step> {
        let mark = Step::Mark(written(writes));
        let mut steps: Vec<_> = writes.iter().copied().map(Step::Write).collect();
        steps.push(Step::Write(Write::Flush));
        if self.has_copies() && self.keeps(Guard::MarkBeforeWrite) {
            steps.insert(0, mark);
        } else if self.has_copies() {
            steps.push(mark);
        }
        steps
    }

    /// The steps that complete a partially written epoch.
    pub(super) fn carry_on(self, writes: &[Write], there: Contents) -> Vec<Step> {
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
        let rest = self.carry_out(&segments[done..].concat());
        let first = (done > 0).then_some(Step::Write(Write::Flush));
        first.into_iter().chain(rest).collect()
    }

    /// Performs one backend operation on `host`.
    pub(super) fn step(self, state: &mut State, host: usize, step: Step) {
        let marks = &mut state.marks[host];
        match step {
            Step::Mark(parts) => {
                for (mark, part) in marks.differ.iter_mut().zip(parts) {
                    // The resync source tracks the dirty blocks of an inconsistent replica.
                    *mark |= part && marks.is_whole;
                }
            }
            Step::Write(write) => state.stores[self.store_of(host)].write(write),
            Step::Become => (marks.is_whole, marks.differ) = (false, [false; BLOCKS]),
            Step::BeginEpoch => (marks.is_whole, marks.differ) = (true, [false; BLOCKS]),
            Step::Copied(block) => self.confirm(state, block),
            Step::Stored => {
                state.has_good_copy = true;
                if let Some(guest) = &mut state.guest
                    && state.replica.is_some()
                {
                    guest.copies_have_it = true;
                }
                self.release_stored(state);
            }
        }
    }
}
