//! Promotes the follower, whose state is the only one that covers the matched output.

use super::Following;
use crate::control::messages::PromotionTimes;
use crate::control::{ErrorCode, PromoteMode, ReplyHandle};
use crate::fault::{Fault, is_injected};
use crate::guest::{Devices, Drives, Network, RunControl};
use crate::release::{Promoted, Solo};
use crate::report;
use crate::role::primary::PrimaryInit;
use crate::role::secondary::Secondary;
use crate::role::{Engine, Fatal, Next, Ports, Primary};

impl<P: Ports> Secondary<P> {
    pub(super) const FOLLOWER_LOST: &str =
        "the follower failed after it had matched output that the replica lacks";

    /// Whether clients may have seen output that only the follower's state covers.
    pub(crate) fn is_follower_ahead(&self) -> bool {
        self.following.as_ref().is_some_and(Following::is_ahead)
    }

    /// Whether this node has no state that covers all released output. The next checkpoint repairs that.
    pub(crate) fn is_follower_lost(&self) -> bool {
        let is_lost = |it: &Following<_>| it.is_ahead() && it.failure().is_some();
        self.following.as_ref().is_some_and(is_lost)
    }

    /// Stops a follower that is to be promoted, because the takeover reopens its disks. Drops any other follower.
    pub(in crate::role::secondary) fn prepare_follower(&mut self) -> Option<(ErrorCode, String)> {
        (self.following).take_if(|following| !following.is_ahead());
        self.following.as_mut()?.stop();
        if is_injected(Fault::PromoteWithoutFollower) {
            (self.following).take_if(|following| following.failure().is_some());
        }
        let refusal = || (ErrorCode::ReplicaIncomplete, Self::FOLLOWER_LOST.to_owned());
        self.is_follower_lost().then(refusal)
    }

    /// The former primary holds no replica, even if it has prepared a role reversal. It offers the guest only after a final
    /// checkpoint, and that would have superseded the follower.
    pub(in crate::role::secondary) fn promote_follower(
        mut self,
        engine: &mut Engine<P>,
        generation: u64,
        reply: ReplyHandle,
    ) -> Result<Next<P>, Fatal> {
        let started = engine.now();
        let follower = self.following.take().and_then(Following::into_promotable);
        let follower = follower.expect("prepare_follower has found the follower");
        self.guest.cancel_change();
        if let Err(error) = follower.vm.replace(&mut self.guest) {
            reply.error(ErrorCode::EngineFailed, report::chain(&error));
            return Err(error.into());
        }
        self.guest.announce()?;
        self.guest.resume()?;
        let buffered = self.ingress_buffer.recent(engine.now());
        let queries = engine.egress.membership_queries();
        let inputs = follower.inputs.waiting().chain(buffered);
        for packet in inputs.chain(queries.iter().map(Vec::as_slice)) {
            self.guest.deliver(packet).map_err(Fatal::Network)?;
        }
        self.guest.start_vnc();
        let total = engine.now().saturating_duration_since(started);
        let total = u64::try_from(total.as_micros()).unwrap_or(u64::MAX);
        engine.promotion = Some(PromotionTimes { load: 0, total });
        tracing::info!(
            generation,
            from_epoch = self.replica.epoch,
            replayed = follower.unsent.len(),
            "promoted the follower"
        );
        let beginning = PrimaryInit {
            fingerprint: self.fingerprint,
            primary_buffers: self.primary_buffers,
        };
        let permit = Solo::promoted(Promoted::ordered(generation));
        let primary =
            Primary::begin_with_backlog(engine, self.guest, permit, &follower.unsent, beginning);
        reply.promoted(PromoteMode::Hot);
        Ok(Next::Primary(Box::new(primary)))
    }
}
