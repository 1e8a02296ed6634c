//! Test restore: a replica is accepted only after a temporary QEMU on this host has loaded its device state.
//!
//! ```text
//!  SyncBegin        TrialState*, Trial           TrialResult: passed       first transaction
//!  Preparing ─────► (the same) ────► Loading ──────────────────► Passed ──► accepted
//!                                      └─ failed: the replica is discarded, and the primary disconnects
//! ```

use super::{Engine, Ports};
use crate::guest::TestRestore;
use crate::link::LinkError;
use crate::support::report;
use crate::wire::FrameKind;

/// The epoch of a finished test restore, and why it failed, if it did.
pub type Verdict = (u64, Option<String>);

/// Progress of the test restore.
#[derive(Debug)]
pub enum TestRestoreStage<T> {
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
    pub fn check_frame(&self, found: FrameKind, is_complete: bool) -> Result<(), LinkError> {
        let state = match (self, found) {
            (Self::Loading { .. }, _) => "a test restore is in progress",
            (Self::Passed, _) | (_, FrameKind::SyncPages) => return Ok(()),
            _ if is_complete => return Ok(()),
            _ => "the test restore has not passed",
        };
        Err(LinkError::unexpected(found, state))
    }

    /// Appends a piece of the device state, which is limited to `limit` bytes in total.
    pub fn append_state(&mut self, piece: &[u8], limit: usize) -> Result<(), LinkError> {
        match self {
            Self::Preparing { device_state, .. } if device_state.len() + piece.len() <= limit => {
                device_state.extend_from_slice(piece);
                Ok(())
            }
            _ => Err(LinkError::unexpected(
                FrameKind::TrialState,
                "the test restore state is unexpected or too large",
            )),
        }
    }
}

fn load_error(why: &str) -> String {
    format!("its QEMU cannot load the state: {why}")
}

impl<T: TestRestore> TestRestoreStage<T> {
    /// Starts the temporary QEMU in parallel with the initial sync.
    pub fn prepare<P: Ports<TestRestore = T>>(engine: &Engine<P>, guest: &P::Vm) -> Self {
        let started = engine.ports.start_test_restore(&engine.spec, guest);
        Self::Preparing {
            test_vm: started.map_err(|error| report::chain(&error)),
            device_state: Vec::new(),
        }
    }

    /// Starts loading. The device state is complete and consistent with RAM. Returns a verdict if QEMU has not started.
    pub fn begin(&mut self, epoch: u64) -> Result<Option<Verdict>, LinkError> {
        match std::mem::replace(self, Self::Absent) {
            Self::Preparing {
                test_vm: Ok(mut test_vm),
                device_state,
            } => {
                test_vm.load(device_state);
                *self = Self::Loading { test_vm, epoch };
                Ok(None)
            }
            Self::Preparing {
                test_vm: Err(why), ..
            } => Ok(Some((epoch, Some(load_error(&why))))),
            other => {
                *self = other;
                Err(LinkError::unexpected(
                    FrameKind::Trial,
                    "no test restore has been prepared",
                ))
            }
        }
    }

    /// Returns the verdict once it is available.
    pub fn poll(&mut self) -> Option<Verdict> {
        let Self::Loading { test_vm, epoch } = self else {
            return None;
        };
        Some((*epoch, test_vm.verdict()?.err().as_deref().map(load_error)))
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
