//! Role reversal: the old primary keeps its RAM as the new replica, so the guest stays protected across a switchover.
//!
//! ```text
//!  source (the guest is running)                               target
//!    starts a standby QEMU on the same RAM       Prepare ─►      enables dirty tracking
//!                                              ◄─ Prepared
//!    final checkpoint, ack, output release      Handover ─►      enters the handed-over state
//!    becomes an in-sync secondary              ◄─ HandoverAck
//!                                                                is promoted and sends epoch 1 to the source
//! ```
//! If either side fails to prepare, the switchover still proceeds. The guest is then unprotected until an initial sync
//! completes.

use std::time::{Duration, Instant};

use uuid::Uuid;

use crate::control::messages::GuestState;
use crate::control::{DemoteOutcome, Role, State};
use crate::disk::Storage;
use crate::guest::{CapturedAt, Devices, Memory, RunControl, Standby};
use crate::limits::{
    PAGE_BYTES, SWAP_PREPARATION_ACK_TIMEOUTS, SWAP_PREPARATION_BASE, SWAP_PREPARATION_PER_GIB,
};
use crate::report;
use crate::role::primary::{Engine, Mode, Next, PeerLink, Ports, Primary, RoleStatus};
use crate::role::{BufferSizes, SecondaryBuffers};
use crate::wire::{ControlKind, Fingerprint};

/// Progress of the preparation.
pub enum RoleReversal<S> {
    /// Not requested, or not possible.
    Off,
    /// Requested, and waiting for a complete replica. The target will start `generation`.
    Wanted { generation: u64 },
    /// Both hosts are preparing.
    Preparing {
        generation: u64,
        standby: S,
        until: Instant,
        is_tracked: bool,
    },
    /// Both hosts are ready.
    Ready { generation: u64, standby: S },
}

impl<S> RoleReversal<S> {
    /// Whether the final checkpoint must wait for the preparation.
    pub fn is_pending(&self) -> bool {
        matches!(self, Self::Wanted { .. } | Self::Preparing { .. })
    }

    /// The generation that the target will start, once both hosts are ready.
    pub fn generation(&self) -> Option<u64> {
        match self {
            Self::Ready { generation, .. } => Some(*generation),
            _ => None,
        }
    }

    /// Deadline of the preparation.
    pub fn until(&self) -> Option<Instant> {
        match self {
            Self::Preparing { until, .. } => Some(*until),
            _ => None,
        }
    }

    /// Records that the target has enabled dirty tracking.
    pub fn note_tracked(&mut self) {
        if let Self::Preparing { is_tracked, .. } = self {
            *is_tracked = true;
        }
    }

    /// Restarts the preparation, because the target discards its part on a disconnection.
    pub fn restart(&mut self) {
        if let Self::Preparing { generation, .. } | Self::Ready { generation, .. } = *self {
            *self = Self::Wanted { generation };
        }
    }
}

/// How long a switchover waits for the preparation of a guest with `pages` pages, if `left` remains of the demotion.
fn preparation_time(pages: usize, left: Duration, ack_timeout: Duration) -> Duration {
    let gib = u32::try_from((pages * PAGE_BYTES) >> 30).unwrap_or(u32::MAX);
    // An administrator raises the ack timeout for slow hosts, which also need longer to start QEMU.
    let base = SWAP_PREPARATION_BASE.max(SWAP_PREPARATION_ACK_TIMEOUTS * ack_timeout);
    (base.min(left / 4) + SWAP_PREPARATION_PER_GIB * gib).min(left / 2)
}

/// The guest state that the old primary retains as a replica. It is identical to the target's.
pub struct RetainedReplica<P: Ports> {
    pub(in crate::role) guest: P::Vm,
    pub(in crate::role) secondary_buffers: SecondaryBuffers,
    pub(in crate::role) fingerprint: Fingerprint,
    pub(in crate::role) device_state: Vec<u8>,
    pub(in crate::role) captured: CapturedAt,
    /// The generation that the target starts.
    pub(in crate::role) generation: u64,
    pub(in crate::role) new_primary: Uuid,
    pub(in crate::role) node: String,
    pub(in crate::role) kernel: Option<String>,
    pub(in crate::role) link: Option<PeerLink<P>>,
}

impl<P: Ports> Primary<P> {
    /// Advances the preparation while the guest runs.
    pub(super) fn prepare_role_reversal(&mut self, engine: &Engine<P>) {
        let Some(demotion) = &mut self.demotion else {
            return;
        };
        let now = engine.now();
        // A drive change replaces the target's QEMU, which would end its dirty tracking.
        let is_protected = matches!(self.output.mode(), Mode::Replicated)
            && self.peer.is_confirmed()
            && !self.drive_changes.is_active();
        let failure = match std::mem::replace(&mut demotion.role_reversal, RoleReversal::Off) {
            // Tracking by comparison already keeps a copy of RAM, which leaves no memory for another.
            RoleReversal::Wanted { .. } if !self.guest.tracks_without_full_capture() => return,
            // The test restore covered only one direction. With different kernels or QEMU builds, the reverse needs its own.
            RoleReversal::Wanted { .. }
                if is_protected && self.peer.kernel() != Some(engine.kernel.as_str()) =>
            {
                "the hosts run different kernels or QEMU builds, so the replica needs a test restore".to_owned()
            }
            RoleReversal::Wanted { generation } if is_protected => {
                let disk_bytes = self.guest.disks().sizes();
                let measures = BufferSizes::new(engine.sizes, &engine.spec, self.guest.pages(), disk_bytes);
                let (ports, wanted) = (&engine.ports, &self.fingerprint);
                match ports.start_standby(&engine.spec, &self.guest, wanted, measures) {
                    Ok(standby) => {
                        let left = demotion.deadline.saturating_duration_since(now);
                        demotion.role_reversal = RoleReversal::Preparing {
                            generation,
                            standby,
                            until: now + preparation_time(self.guest.pages(), left, engine.spec.ack_timeout()),
                            is_tracked: false,
                        };
                        if let Some(link) = self.peer.sender() {
                            link.encoder().control(
                                ControlKind::Prepare,
                                self.generation,
                                self.output.acked_epoch(),
                                &generation.to_le_bytes(),
                            );
                        }
                        return self.flush_link();
                    }
                    Err(error) => report::chain(&error),
                }
            }
            RoleReversal::Preparing {
                generation,
                mut standby,
                until,
                is_tracked,
            } => match standby.outcome() {
                Some(Ok(())) if is_tracked => {
                    demotion.role_reversal = RoleReversal::Ready {
                        generation,
                        standby,
                    };
                    return;
                }
                Some(Err(why)) => why,
                _ if now >= until => "the preparation timed out".to_owned(),
                _ => {
                    demotion.role_reversal = RoleReversal::Preparing {
                        generation,
                        standby,
                        until,
                        is_tracked,
                    };
                    return;
                }
            },
            other => {
                demotion.role_reversal = other;
                return;
            }
        };
        engine.report_error(format!(
            "role reversal is not possible; the switchover will need a new initial sync: {failure}"
        ));
    }

    /// Converts the local guest to a replica after the switchover, if the role reversal is ready.
    pub(super) fn retain_replica(&mut self, engine: &Engine<P>) -> Option<Next<P>> {
        let demotion = self.demotion.as_mut()?;
        let RoleReversal::Ready {
            generation,
            standby,
        } = std::mem::replace(&mut demotion.role_reversal, RoleReversal::Off)
        else {
            return None;
        };
        let (guest, secondary_buffers) = standby.into_parts();
        let retained = RetainedReplica {
            guest,
            secondary_buffers,
            fingerprint: self.fingerprint.clone(),
            device_state: self.capture.staging().device_state().to_vec(),
            captured: self.halted_at(engine),
            generation,
            new_primary: self.peer.replica_holder()?,
            node: self.peer_name().to_owned(),
            kernel: self.peer.kernel().map(str::to_owned),
            link: self.peer.take_link(),
        };
        let role_status = RoleStatus {
            role: Role::Secondary,
            state: State::InSync,
            guest: GuestState::Incoming,
            generation,
            epoch: 0,
        };
        self.report_demoted(engine, DemoteOutcome::Swapped, role_status);
        Some(Next::Replica(Box::new(retained)))
    }

    /// When the halted guest was stopped.
    fn halted_at(&self, engine: &Engine<P>) -> CapturedAt {
        let paused = (self.guest.stopped_at())
            .and_then(|at| engine.wall().duration_since(at).ok())
            .unwrap_or(Duration::ZERO);
        let now = engine.now();
        CapturedAt {
            at: now.checked_sub(paused).unwrap_or(now),
            lag: self.guest.time().unwrap_or_default().lag,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn preparation_time_grows_with_ram_up_to_half_of_the_demotion() {
        for (gib, left_s, wanted_s) in [
            (0, 120, 15),
            (0, 20, 5),
            (128, 120, 47),
            (1024, 120, 60),
            (1024, 600, 271),
        ] {
            let found = preparation_time(
                gib << 18,
                Duration::from_secs(left_s),
                Duration::from_secs(3),
            );
            assert_eq!(found.as_secs(), wanted_s, "{gib} GiB, {left_s} s");
        }
    }

    #[test]
    fn only_a_long_ack_timeout_changes_the_preparation_time() {
        for (ack_s, left_s, wanted_s) in [(1, 120, 15), (5, 120, 25), (30, 120, 30), (30, 600, 150)]
        {
            let [left, ack_timeout] = [left_s, ack_s].map(Duration::from_secs);
            assert_eq!(
                preparation_time(0, left, ack_timeout).as_secs(),
                wanted_s,
                "{ack_s} s, {left_s} s"
            );
        }
    }
}
