//! The secondary's part in compare mode. The follower is a second VM beside the one that waits with the replica, so the replica
//! is always a plain checkpoint. `wire/compare.rs` shows the frames.
//!
//! A follower that hangs, dies or is in the middle of a rollback therefore never damages the replica, and a fallback has nothing
//! to undo.
//!
//! The secondary compares the output, so it knows exactly which output may have left, and which state it may promote. The link
//! orders candidates and checkpoints, so a match cannot race with a rollback. The parser of guest packets also runs away from the
//! guest.

mod driver;
mod state;

use std::os::fd::BorrowedFd;
use std::time::Duration;

use self::state::{Following, Promotable};
use super::checks::Refusal;
use super::{Engine, Peer, Ports};
use crate::checkpoint::SyncMode;
use crate::compare::{Reason, Unmatched};
use crate::control::ErrorCode;
use crate::link::LinkError;
use crate::role::replica::{Replica, ReplicaState};
use crate::support::fault::{Fault, is_injected};
use crate::wire::compare::Follow;
use crate::wire::{Fingerprint, FrameKind, Header};

pub const FOLLOWER_LOST: &str =
    "the follower failed after it had matched output that the replica lacks";

/// The follower, if there is one.
pub struct Comparison<P: Ports> {
    pub following: Option<Following<P::Vm>>,
}

impl<P: Ports> Comparison<P> {
    /// Whether clients may have seen output that only the follower's state covers.
    pub fn is_ahead(&self) -> bool {
        self.following.as_ref().is_some_and(Following::is_ahead)
    }

    /// Whether this node has no state that covers all released output. The next checkpoint repairs that.
    pub fn is_lost(&self) -> bool {
        (self.following.as_ref()).is_some_and(|it| it.is_ahead() && it.failure().is_some())
    }

    /// Checks and parses a `Follow` frame.
    pub fn parse(
        &self,
        replica: &Replica,
        header: &Header,
        payload: &[u8],
    ) -> Result<Follow, LinkError> {
        let is_in_use = |following: &Following<_>| following.is_ahead() || following.is_comparing();
        let is_expected = replica.state == ReplicaState::InSync
            && (header.generation, header.epoch) == (replica.generation, replica.epoch)
            && !self.following.as_ref().is_some_and(is_in_use);
        let request = Follow::decode(payload).filter(|_| is_expected);
        let state = "no checkpoint precedes it, or its payload is invalid";
        request.ok_or(LinkError::unexpected(FrameKind::Follow, state))
    }

    /// Begins a comparison, or returns why it cannot. Starts a follower if there is none.
    pub fn follow(
        &mut self,
        engine: &Engine<P>,
        guest: &P::Vm,
        wanted: &Fingerprint,
        request: &Follow,
    ) -> Option<Unmatched> {
        if let Some(refusal) = refusal(engine) {
            return Some(refusal);
        }
        let start = || Following::new(engine.ports.start_follower(&engine.spec, guest, wanted));
        let following = self.following.get_or_insert_with(start);
        let unmatched = following.begin(request).err()?;
        // The primary's next attempt starts another follower.
        (self.following).take_if(|following| following.failure().is_some());
        Some(unmatched)
    }

    /// Runs the follower for one step, and reports matches to the primary.
    pub fn advance(
        &mut self,
        engine: &Engine<P>,
        guest: &P::Vm,
        replica: &Replica,
        are_disks_stored: bool,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        let Some(following) = &mut self.following else {
            return Ok(());
        };
        let (matched, unmatched) = following.advance(guest, replica, are_disks_stored);
        // A primary that has ended the comparison is already taking a checkpoint.
        let unmatched =
            (unmatched.or_else(|| refusal(engine))).filter(|_| following.is_comparing());
        if matched > 0 {
            peer.send(|encoder| encoder.matched(replica.generation, replica.epoch, matched))?;
        }
        unmatched.map_or(Ok(()), |unmatched| self.end(replica, peer, unmatched))
    }

    /// Ends the comparison, and tells the primary to take a checkpoint.
    pub fn end(
        &mut self,
        replica: &Replica,
        peer: &mut Peer<P>,
        unmatched: Unmatched,
    ) -> Result<(), LinkError> {
        self.interrupt();
        peer.send(|encoder| encoder.unmatched(replica.generation, replica.epoch, unmatched))
    }

    pub fn interrupt(&mut self) {
        if let Some(following) = &mut self.following {
            following.interrupt();
        }
    }

    /// Drops a follower that the settings no longer allow, unless it is ahead.
    pub fn apply_settings(&mut self, engine: &Engine<P>) {
        (self.following).take_if(|following| refusal(engine).is_some() && !following.is_ahead());
    }

    /// Stops a follower that is to be promoted, because the takeover reopens its disks. Drops any other follower.
    pub fn prepare_promotion(&mut self) -> Refusal {
        (self.following).take_if(|following| !following.is_ahead());
        self.following.as_mut()?.stop();
        if is_injected(Fault::PromoteWithoutFollower) {
            (self.following).take_if(|following| following.failure().is_some());
        }
        (self.is_lost()).then(|| (ErrorCode::ReplicaIncomplete, FOLLOWER_LOST.to_owned()))
    }

    pub fn take_promotable(&mut self) -> Option<Promotable<P::Vm>> {
        self.following.take()?.into_promotable()
    }

    pub fn publish(&self, engine: &Engine<P>) {
        let shown = self.following.as_ref().map(Following::shown);
        (engine.shared_status).update(|status| status.follower = shown);
    }

    /// The number of packets that the present follower has matched.
    pub fn matched_packets(&self) -> u64 {
        (self.following.as_ref()).map_or(0, Following::matched_packets)
    }

    /// See [`Following::interest`].
    pub fn interest(&self) -> (Option<BorrowedFd<'_>>, Option<Duration>) {
        (self.following.as_ref()).map_or((None, None), Following::interest)
    }
}

/// Why the secondary's own settings allow no follower.
fn refusal<P: Ports>(engine: &Engine<P>) -> Option<Unmatched> {
    if engine.tuning.sync_mode != SyncMode::Compare {
        return Some(Reason::PeerMode.into());
    }
    // Otherwise the follower's TCP timestamps would stay behind the primary's after a promotion.
    let detail = "compare mode needs time_catch_up=1s or more: raise it, or set sync_mode=adaptive";
    (engine.spec.time_catch_up_max() < Duration::from_secs(1))
        .then(|| Unmatched::because(Reason::Unsupported, detail))
}
