//! Resync of the peer's disk replica.

use super::state::{BLOCKS, Sending, State, Step, Write};
use super::{Disks, Guard, other};

impl Disks {
    /// Handles the peer's confirmation that `block` is durable.
    pub(super) fn confirm(self, state: &mut State, block: usize) {
        let Some(guest) = &mut state.guest else {
            return;
        };
        let Some(sending) = &mut guest.sending else {
            return;
        };
        if let Some(at) = sending.sent.iter().position(|sent| *sent == block) {
            sending.sent.remove(at);
        }
        let is_newer = sending.pending[block] || sending.sent.contains(&block);
        if !is_newer || !self.has_guard(Guard::ConfirmSparesNewer) {
            state.bitmap[guest.host].dirty[block] = false;
        }
    }

    pub(super) fn begin_initial_sync(self, state: &mut State) -> Option<()> {
        let guest = state.guest.as_mut()?;
        let (ours, theirs) = (guest.host, other(guest.host));
        let mut sending = Sending::default();
        state.has_good_copy = false;
        if self.has_copies() {
            let both = state.bitmap.map(|bitmap| bitmap.dirty);
            sending.pending = std::array::from_fn(|block| both[0][block] || both[1][block]);
            if self.has_guard(Guard::MergeBeforeResync) {
                state.bitmap[ours].dirty = sending.pending;
            }
            state.receiving.push_back(Step::BeginResync);
            debug_assert!(state.bitmap[theirs].is_consistent || both[theirs] == [false; BLOCKS]);
        }
        guest.sending = Some(sending);
        Some(())
    }

    pub(super) fn send_part(self, state: &mut State, block: usize) -> Option<()> {
        let guest = state.guest.as_mut()?;
        let sending = guest.sending.as_mut()?;
        sending.pending[block] = false;
        sending.sent.push(block);
        let backend = &mut state.backends[self.backend_of(guest.host)];
        let read = backend.cached[block];
        if self.has_guard(Guard::FlushWhatIsRead) {
            backend.write(Write::Flush);
        }
        let part = Step::Write(Write::Block(block, read));
        let flush = Step::Write(Write::Flush);
        state.receiving.extend([part, flush, Step::Copied(block)]);
        Some(())
    }
}
