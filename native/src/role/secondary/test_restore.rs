//! Test restore: a replica is accepted only after a temporary QEMU on this host has loaded its device state.
//!
//! ```text
//!  SyncBegin        TrialState*, Trial           TrialResult: passed       first transaction
//!  Preparing ─────► (the same) ────► Loading ──────────────────► Passed ──► accepted
//!                                      └─ failed: the replica is discarded, and the primary disconnects
//! ```

use super::super::{Engine, Ports};
use super::Secondary;
use super::connection::Connection;
use crate::guest::Trial;
use crate::link::LinkError;
use crate::report;
use crate::wire::{ControlKind, FrameKind, TrialResult};

/// Progress of the test restore.
#[derive(Debug)]
pub(super) enum TrialStage<T> {
    /// No initial sync is in progress.
    Absent,
    /// The temporary QEMU is starting, or failed to start. The device state is being received.
    Preparing {
        scratch: Result<T, String>,
        device_state: Vec<u8>,
    },
    /// QEMU is loading the state. RAM must not change.
    Loading { scratch: T, epoch: u64 },
    /// This host can resume the guest.
    Passed,
}

impl<T> TrialStage<T> {
    /// Rejects pages during the test restore. Rejects transactions until it has passed, unless the replica is complete.
    pub(super) fn check_turn(&self, found: FrameKind, is_complete: bool) -> Result<(), LinkError> {
        let state = match (self, found) {
            (Self::Loading { .. }, _) => "a test restore is in progress",
            (Self::Passed, _) | (_, FrameKind::SyncPages) => return Ok(()),
            _ if is_complete => return Ok(()),
            _ => "the test restore has not passed",
        };
        Err(LinkError::Turn { found, state })
    }

    /// Appends a piece of the device state, which is limited to `most` bytes in total.
    pub(super) fn take_state(&mut self, piece: &[u8], most: usize) -> Result<(), LinkError> {
        match self {
            Self::Preparing { device_state, .. } if device_state.len() + piece.len() <= most => {
                device_state.extend_from_slice(piece);
                Ok(())
            }
            _ => Err(LinkError::Turn {
                found: FrameKind::TrialState,
                state: "the test restore state is unexpected or too large",
            }),
        }
    }
}

fn of_qemu(why: &str) -> String {
    format!("its QEMU cannot load the state: {why}")
}

impl<P: Ports> Secondary<P> {
    /// Starts the temporary QEMU in parallel with the initial sync.
    pub(super) fn prepare_trial(&mut self, engine: &Engine<P>) {
        let scratch = engine
            .ports
            .begin_trial(&engine.spec, &self.guest)
            .map_err(|error| report::chain(&error));
        self.trial = TrialStage::Preparing {
            scratch,
            device_state: Vec::new(),
        };
    }

    /// Starts loading. The device state is complete and consistent with RAM.
    pub(super) fn begin_trial(&mut self, engine: &Engine<P>, epoch: u64) -> Result<(), LinkError> {
        match std::mem::replace(&mut self.trial, TrialStage::Absent) {
            TrialStage::Preparing {
                scratch: Ok(mut scratch),
                device_state,
            } => {
                scratch.load(device_state);
                self.trial = TrialStage::Loading { scratch, epoch };
                Ok(())
            }
            TrialStage::Preparing {
                scratch: Err(why), ..
            } => self.end_trial(engine, epoch, Some(of_qemu(&why))),
            other => {
                self.trial = other;
                Err(LinkError::Turn {
                    found: FrameKind::Trial,
                    state: "no test restore has been prepared",
                })
            }
        }
    }

    /// Sends the result once it is available.
    pub(super) fn advance_trial(&mut self, engine: &Engine<P>) {
        let TrialStage::Loading { scratch, epoch } = &mut self.trial else {
            return;
        };
        let epoch = *epoch;
        if let Some(verdict) = scratch.verdict()
            && let Err(error) = self.end_trial(engine, epoch, verdict.err().as_deref().map(of_qemu))
        {
            self.lose_link(engine, &error);
        }
    }

    /// Rejects the initial sync for a reason unrelated to the test restore.
    pub(super) fn refuse_baseline(&mut self, engine: &Engine<P>, why: String) {
        let epoch = self.replica.epoch + 1;
        if let Err(error) = self.end_trial(engine, epoch, Some(why)) {
            self.lose_link(engine, &error);
        }
    }

    fn end_trial(
        &mut self,
        engine: &Engine<P>,
        epoch: u64,
        failure: Option<String>,
    ) -> Result<(), LinkError> {
        self.trial = TrialStage::Absent;
        let generation = self.replica.generation;
        match &failure {
            None => {
                tracing::info!(generation, epoch, "test restore passed");
                self.trial = TrialStage::Passed;
            }
            Some(why) => {
                self.discard_replica();
                engine.complain(format!("{} cannot host a replica: {why}", engine.spec.node));
            }
        }
        let refused = failure.is_some();
        if let Some(Connection { link, told, .. }) = &mut self.link {
            let payload =
                (TrialResult { failure }.to_payload()).expect("the message is truncated to fit");
            // The primary will disconnect. That error must not replace this one in the status.
            *told = refused;
            link.encoder()
                .control(ControlKind::TrialResult, generation, epoch, &payload);
            link.flush(&[])?;
        }
        self.show(engine);
        Ok(())
    }

    /// Discards the replica and the result of its test restore.
    pub(super) fn discard_replica(&mut self) {
        self.replica.discard();
        self.keeper = None;
        self.trial = TrialStage::Absent;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Stage = TrialStage<()>;

    fn preparing() -> Stage {
        Stage::Preparing {
            scratch: Ok(()),
            device_state: Vec::new(),
        }
    }

    #[test]
    fn rejects_pages_during_the_test_restore_and_transactions_before_it() {
        let loading = Stage::Loading {
            scratch: (),
            epoch: 1,
        };
        for (stage, is_complete, pages, transactions) in [
            (Stage::Absent, false, true, false),
            (Stage::Absent, true, true, true),
            (preparing(), false, true, false),
            (loading, false, false, false),
            (Stage::Passed, false, true, true),
            (Stage::Passed, true, true, true),
        ] {
            for (kind, may) in [
                (FrameKind::SyncPages, pages),
                (FrameKind::Begin, transactions),
            ] {
                let verdict = stage.check_turn(kind, is_complete);
                assert_eq!(verdict.is_ok(), may, "{kind:?} in {stage:?}");
            }
        }
    }

    #[test]
    fn device_state_is_bounded_and_requires_an_initial_sync() {
        let mut stage = preparing();
        for piece in [&[1; 60][..], &[2; 40]] {
            stage.take_state(piece, 100).expect("within the limit");
        }
        assert!(stage.take_state(&[3], 100).is_err());
        assert!(
            matches!(&stage, Stage::Preparing { device_state, .. } if device_state.len() == 100)
        );
        for mut stage in [Stage::Absent, Stage::Passed] {
            assert!(stage.take_state(&[1], 100).is_err());
        }
    }
}
