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
use crate::guest::TestRestore;
use crate::link::LinkError;
use crate::report;
use crate::wire::{ControlKind, FrameKind, TrialResult};

/// Progress of the test restore.
#[derive(Debug)]
pub(super) enum TestRestoreStage<T> {
    /// No initial sync is in progress.
    Absent,
    /// The temporary QEMU is starting, or failed to start. The device state is being received.
    Preparing {
        test_vm: Result<T, String>,
        device_state: Vec<u8>,
    },
    /// QEMU is loading the state. RAM must not change.
    Loading { test_vm: T, epoch: u64 },
    /// This host can resume the guest.
    Passed,
}

impl<T> TestRestoreStage<T> {
    /// Rejects pages during the test restore. Rejects transactions until it has passed, unless the replica is complete.
    pub(super) fn check_frame(&self, found: FrameKind, is_complete: bool) -> Result<(), LinkError> {
        let state = match (self, found) {
            (Self::Loading { .. }, _) => "a test restore is in progress",
            (Self::Passed, _) | (_, FrameKind::SyncPages) => return Ok(()),
            _ if is_complete => return Ok(()),
            _ => "the test restore has not passed",
        };
        Err(LinkError::UnexpectedFrame { found, state })
    }

    /// Appends a piece of the device state, which is limited to `limit` bytes in total.
    pub(super) fn append_state(&mut self, piece: &[u8], limit: usize) -> Result<(), LinkError> {
        match self {
            Self::Preparing { device_state, .. } if device_state.len() + piece.len() <= limit => {
                device_state.extend_from_slice(piece);
                Ok(())
            }
            _ => Err(LinkError::UnexpectedFrame {
                found: FrameKind::TrialState,
                state: "the test restore state is unexpected or too large",
            }),
        }
    }
}

fn load_error(why: &str) -> String {
    format!("its QEMU cannot load the state: {why}")
}

impl<P: Ports> Secondary<P> {
    /// Starts the temporary QEMU in parallel with the initial sync.
    pub(super) fn prepare_test_restore(&mut self, engine: &Engine<P>) {
        let test_vm = engine
            .ports
            .start_test_restore(&engine.spec, &self.guest)
            .map_err(|error| report::chain(&error));
        self.test_restore = TestRestoreStage::Preparing {
            test_vm,
            device_state: Vec::new(),
        };
    }

    /// Starts loading. The device state is complete and consistent with RAM.
    pub(super) fn begin_test_restore(
        &mut self,
        engine: &Engine<P>,
        epoch: u64,
    ) -> Result<(), LinkError> {
        match std::mem::replace(&mut self.test_restore, TestRestoreStage::Absent) {
            TestRestoreStage::Preparing {
                test_vm: Ok(mut test_vm),
                device_state,
            } => {
                test_vm.load(device_state);
                self.test_restore = TestRestoreStage::Loading { test_vm, epoch };
                Ok(())
            }
            TestRestoreStage::Preparing {
                test_vm: Err(why), ..
            } => self.finish_test_restore(engine, epoch, Some(load_error(&why))),
            other => {
                self.test_restore = other;
                Err(LinkError::UnexpectedFrame {
                    found: FrameKind::Trial,
                    state: "no test restore has been prepared",
                })
            }
        }
    }

    /// Sends the result once it is available.
    pub(super) fn advance_test_restore(&mut self, engine: &Engine<P>) {
        let TestRestoreStage::Loading { test_vm, epoch } = &mut self.test_restore else {
            return;
        };
        let epoch = *epoch;
        if let Some(verdict) = test_vm.verdict()
            && let Err(error) =
                self.finish_test_restore(engine, epoch, verdict.err().as_deref().map(load_error))
        {
            self.lose_link(engine, &error);
        }
    }

    /// Rejects the initial sync for a reason unrelated to the test restore.
    pub(super) fn reject_initial_sync(&mut self, engine: &Engine<P>, why: String) {
        let epoch = self.replica.epoch + 1;
        if let Err(error) = self.finish_test_restore(engine, epoch, Some(why)) {
            self.lose_link(engine, &error);
        }
    }

    fn finish_test_restore(
        &mut self,
        engine: &Engine<P>,
        epoch: u64,
        failure: Option<String>,
    ) -> Result<(), LinkError> {
        self.test_restore = TestRestoreStage::Absent;
        let generation = self.replica.generation;
        match &failure {
            None => {
                tracing::info!(generation, epoch, "{} passed", P::TestRestore::NAME);
                self.test_restore = TestRestoreStage::Passed;
            }
            Some(why) => {
                self.discard_replica();
                engine.report_error(format!("{} cannot host a replica: {why}", engine.spec.node));
            }
        }
        let refused = failure.is_some();
        if let Some(Connection {
            link,
            sync_rejected,
            ..
        }) = &mut self.link
        {
            let payload =
                (TrialResult { failure }.to_payload()).expect("the message is truncated to fit");
            // The primary will disconnect. That error must not replace this one in the status.
            *sync_rejected = refused;
            link.encoder()
                .control(ControlKind::TrialResult, generation, epoch, &payload);
            link.flush(&[])?;
        }
        self.publish_status(engine);
        Ok(())
    }

    /// Discards the replica and the result of its test restore.
    pub(super) fn discard_replica(&mut self) {
        self.replica.discard();
        self.following = None;
        self.cancel_drive_change();
        self.replica_holder = None;
        self.test_restore = TestRestoreStage::Absent;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Stage = TestRestoreStage<()>;

    fn preparing() -> Stage {
        Stage::Preparing {
            test_vm: Ok(()),
            device_state: Vec::new(),
        }
    }

    #[test]
    fn rejects_pages_during_the_test_restore_and_transactions_before_it() {
        let loading = Stage::Loading {
            test_vm: (),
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
                let verdict = stage.check_frame(kind, is_complete);
                assert_eq!(verdict.is_ok(), may, "{kind:?} in {stage:?}");
            }
        }
    }

    #[test]
    fn device_state_is_bounded_and_requires_an_initial_sync() {
        let mut stage = preparing();
        for piece in [&[1; 60][..], &[2; 40]] {
            stage.append_state(piece, 100).expect("within the limit");
        }
        assert!(stage.append_state(&[3], 100).is_err());
        assert!(
            matches!(&stage, Stage::Preparing { device_state, .. } if device_state.len() == 100)
        );
        for mut stage in [Stage::Absent, Stage::Passed] {
            assert!(stage.append_state(&[1], 100).is_err());
        }
    }
}
