//! The secondary's part in compare mode. The follower is a second VM beside the one that waits with the replica, so the replica
//! is always a plain checkpoint. `wire/compare.rs` shows the frames.

mod driver;
mod promotion;
mod state;

use std::os::fd::BorrowedFd;
use std::time::Duration;

pub(super) use self::state::Following;
use super::Secondary;
use super::connection::Connection;
use crate::checkpoint::SyncMode;
use crate::compare::{Reason, Unmatched};
use crate::link::LinkError;
use crate::role::replica::ReplicaState;
use crate::role::{Engine, Ports};
use crate::wire::compare::Follow;
use crate::wire::{FrameKind, Header};

impl<P: Ports> Secondary<P> {
    /// Handles `Follow`. Starts a follower if there is none.
    pub(super) fn follow(
        &mut self,
        engine: &Engine<P>,
        header: &Header,
        request: Option<Follow>,
    ) -> Result<(), LinkError> {
        let is_in_use = |following: &Following<_>| following.is_ahead() || following.is_comparing();
        let is_expected = self.replica.state == ReplicaState::InSync
            && (header.generation, header.epoch) == (self.replica.generation, self.replica.epoch)
            && !self.following.as_ref().is_some_and(is_in_use);
        let request = request.filter(|_| is_expected);
        let request = request.ok_or(LinkError::UnexpectedFrame {
            found: FrameKind::Follow,
            state: "no checkpoint precedes it, or its payload is invalid",
        })?;
        if let Some(refusal) = refusal(engine) {
            return self.send_unmatched(refusal);
        }
        let following = self.following.get_or_insert_with(|| {
            let (spec, wanted) = (&engine.spec, &self.fingerprint);
            Following::new(engine.ports.start_follower(spec, &self.guest, wanted))
        });
        let Err(unmatched) = following.begin(&request) else {
            return Ok(());
        };
        // The primary's next attempt starts another follower.
        (self.following).take_if(|following| following.failure().is_some());
        self.send_unmatched(unmatched)
    }

    /// Runs the follower for one step, and reports matches to the primary.
    pub(super) fn advance_follower(&mut self, engine: &Engine<P>) {
        if self.following.is_none() {
            return;
        }
        if let Err(error) = self.compare(engine) {
            self.lose_link(engine, &error);
        }
        if self.is_follower_lost() && self.link.is_none() {
            engine.report_error(format!("{}; discarding the replica", Self::FOLLOWER_LOST));
            self.discard_replica();
            self.publish_status(engine);
        }
        if refusal(engine).is_some() {
            (self.following).take_if(|following| !following.is_ahead());
        }
        self.publish_follower(engine);
    }

    fn compare(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let Some(following) = &mut self.following else {
            return Ok(());
        };
        let are_disks_stored = self.stored_epoch >= self.queued_epoch;
        let (matched, unmatched) = following.advance(&self.guest, &self.replica, are_disks_stored);
        // A primary that has ended the comparison is already taking a checkpoint.
        let unmatched =
            (unmatched.or_else(|| refusal(engine))).filter(|_| following.is_comparing());
        if matched > 0
            && let Some(Connection { link, .. }) = &mut self.link
        {
            let (generation, epoch) = (self.replica.generation, self.replica.epoch);
            (link.encoder()).matched(generation, epoch, matched);
            link.flush(&[])?;
        }
        unmatched.map_or(Ok(()), |unmatched| self.send_unmatched(unmatched))
    }

    /// Ends the comparison, and tells the primary to take a checkpoint.
    pub(super) fn send_unmatched(&mut self, unmatched: Unmatched) -> Result<(), LinkError> {
        self.interrupt_follower();
        if let Some(Connection { link, .. }) = &mut self.link {
            (link.encoder()).unmatched(self.replica.generation, self.replica.epoch, unmatched);
            link.flush(&[])?;
        }
        Ok(())
    }

    pub(super) fn interrupt_follower(&mut self) {
        if let Some(following) = &mut self.following {
            following.interrupt();
        }
    }

    pub(super) fn publish_follower(&self, engine: &Engine<P>) {
        let shown = self.following.as_ref().map(Following::shown);
        (engine.shared_status).update(|status| status.follower = shown);
    }

    /// The number of packets that the present follower has matched.
    pub(super) fn matched_packets(&self) -> u64 {
        (self.following.as_ref()).map_or(0, Following::matched_packets)
    }

    /// See [`Following::interest`].
    pub(super) fn follower_interest(&self) -> (Option<BorrowedFd<'_>>, Option<Duration>) {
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
