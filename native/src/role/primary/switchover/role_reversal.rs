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

use crate::disk::Storage;
use crate::guest::{CapturedAt, Memory, RunControl, Standby};
use crate::limits::{
    PAGE_BYTES, SWAP_PREPARATION_ACK_TIMEOUTS, SWAP_PREPARATION_BASE, SWAP_PREPARATION_PER_GIB,
};
use crate::role::primary::{Engine, Execution, Peer, PeerLink, Ports};
use crate::role::{BufferSizes, SecondaryBuffers};
use crate::support::report;
use crate::wire::Fingerprint;

/// Progress of the preparation.
pub enum RoleReversal<P: Ports> {
    /// Not requested, or not possible.
    Off,
    /// Requested, and waiting for a complete replica. The target will start `generation`.
    Wanted { generation: u64 },
    /// Both hosts are preparing.
    Preparing(Preparation<P>),
    /// Both hosts are ready.
    Ready(Preparation<P>),
}

pub struct Preparation<P: Ports> {
    generation: u64,
    standby: P::Standby,
    until: Instant,
    /// The target has enabled dirty tracking.
    is_tracked: bool,
}

impl<P: Ports> RoleReversal<P> {
    /// Whether the final checkpoint must wait for the preparation.
    pub fn is_pending(&self) -> bool {
        matches!(self, Self::Wanted { .. } | Self::Preparing(_))
    }

    /// The generation that the target will start, once both hosts are ready.
    pub fn generation(&self) -> Option<u64> {
        match self {
            Self::Ready(it) => Some(it.generation),
            _ => None,
        }
    }

    /// Deadline of the preparation.
    pub fn until(&self) -> Option<Instant> {
        match self {
            Self::Preparing(it) => Some(it.until),
            _ => None,
        }
    }

    /// Records that the target has enabled dirty tracking.
    pub fn note_tracked(&mut self) {
        if let Self::Preparing(it) = self {
            it.is_tracked = true;
        }
    }

    /// Restarts the preparation, because the target discards its part on a disconnection.
    pub fn restart(&mut self) {
        if let Self::Preparing(it) | Self::Ready(it) = self {
            let generation = it.generation;
            *self = Self::Wanted { generation };
        }
    }

    /// Advances the preparation while the guest runs. It starts only if it `may_start`, and ends well before `deadline`. Returns
    /// the generation if the target must now prepare. An error ends the role reversal.
    pub fn advance(
        &mut self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        peer: &Peer<P>,
        deadline: Instant,
        may_start: bool,
    ) -> Result<Option<u64>, String> {
        let now = engine.now();
        match std::mem::replace(self, Self::Off) {
            // Tracking by comparison already keeps a copy of RAM, which leaves no memory for another.
            Self::Wanted { .. } if !guest.vm.tracks_without_full_capture() => {}
            // The target accepts only a generation above that of its replica.
            Self::Wanted { generation } if generation <= guest.generation() => {
                return Err("the guest ran unprotected during the switchover".to_owned());
            }
            // The test restore covered only one direction. With different kernels or QEMU builds, the reverse needs its own.
            Self::Wanted { .. } if may_start && peer.kernel() != Some(engine.kernel.as_str()) => {
                let why = "the hosts run different kernels or QEMU builds, so the replica needs a test restore";
                return Err(why.to_owned());
            }
            Self::Wanted { generation } if may_start => {
                let (spec, pages) = (&engine.spec, guest.vm.pages());
                let measures = BufferSizes::new(engine.sizes, spec, pages, guest.disks().sizes());
                let started =
                    (engine.ports).start_standby(spec, &guest.vm, &guest.fingerprint, measures);
                let left = deadline.saturating_duration_since(now);
                *self = Self::Preparing(Preparation {
                    generation,
                    standby: started.map_err(|error| report::chain(&error))?,
                    until: now + preparation_time(pages, left, spec.ack_timeout()),
                    is_tracked: false,
                });
                return Ok(Some(generation));
            }
            Self::Preparing(mut it) => match it.standby.outcome().transpose()? {
                Some(()) if it.is_tracked => *self = Self::Ready(it),
                _ if now >= it.until => return Err("the preparation timed out".to_owned()),
                _ => *self = Self::Preparing(it),
            },
            other => *self = other,
        }
        Ok(None)
    }

    /// Converts the local guest to a replica after the switchover, if the role reversal is ready. The replica takes the link.
    pub fn retain(
        self,
        engine: &Engine<P>,
        guest: &Execution<P>,
        peer: &mut Peer<P>,
        device_state: &[u8],
    ) -> Option<RetainedReplica<P>> {
        let Self::Ready(ready) = self else {
            return None;
        };
        let (vm, secondary_buffers) = ready.standby.into_parts();
        Some(RetainedReplica {
            guest: vm,
            secondary_buffers,
            fingerprint: guest.fingerprint.clone(),
            device_state: device_state.to_vec(),
            captured: halted_at(engine, &guest.vm),
            generation: ready.generation,
            new_primary: peer.replica_holder()?,
            node: peer.name().to_owned(),
            kernel: peer.kernel().map(str::to_owned),
            link: peer.take_link(),
        })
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

/// When the halted guest was stopped.
fn halted_at<P: Ports>(engine: &Engine<P>, vm: &P::Vm) -> CapturedAt {
    let paused = (vm.stopped_at())
        .and_then(|at| engine.wall().duration_since(at).ok())
        .unwrap_or(Duration::ZERO);
    let now = engine.now();
    CapturedAt {
        at: now.checked_sub(paused).unwrap_or(now),
        lag: vm.time().unwrap_or_default().lag,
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
