//! Guest errors.

use std::io;
use std::path::PathBuf;

use crate::definition::DefinitionError;
use crate::disk::{BitmapError, StoreError};
use crate::guest::allocation::AllocationError;
use crate::guest::dirty::TrackerError;
use crate::guest::qemu::machine::ram_blocks::RamBlockError;
use crate::guest::qemu::qmp::QmpError;
use crate::guest::tpm::TpmError;
use crate::guest::xen::error::XenError;

/// A failure to start or run a guest.
#[derive(Debug, thiserror::Error)]
pub enum GuestError {
    /// A drive cannot be changed. The guest is unaffected.
    #[error("{0}")]
    Drive(String),
    /// The follower of compare mode can no longer stand in for the guest.
    #[error("{0}")]
    Follower(String),
    /// The host lacks the memory.
    #[error(transparent)]
    Memory(#[from] AllocationError),
    /// The host lacks the memory for a second copy.
    #[error("tracker=compare needs a second copy of the guest's RAM")]
    Copy(#[source] AllocationError),
    /// The dirty bitmap of a replicated disk is unusable.
    #[error(transparent)]
    Marks(#[from] BitmapError),
    /// A boot file cannot be read.
    #[error(transparent)]
    Definition(#[from] DefinitionError),
    /// A disk cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The TPM cannot be started.
    #[error(transparent)]
    Tpm(#[from] TpmError),
    /// QEMU failed to start.
    #[error("QEMU did not start: {output}")]
    Start {
        /// QEMU's error output.
        output: String,
        /// The error that the engine observed.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The preload library did not send the userfaultfds.
    #[error("no userfaultfds from QEMU: check the preload library {library} ({detail})")]
    Preload {
        /// The library's path.
        library: PathBuf,
        /// The cause.
        detail: String,
    },
    /// The machine has a migration blocker.
    #[error("the state of this machine cannot be saved: {0}")]
    NotMigratable(String),
    /// The machine has memory that cannot be replicated.
    #[error(transparent)]
    RamBlock(#[from] RamBlockError),
    /// The machine type is a version-dependent alias.
    #[error(
        "machine type {alias} is an alias that depends on the QEMU version: use {name} on both nodes"
    )]
    MachineAlias {
        /// The configured alias.
        alias: String,
        /// The versioned type that it resolves to.
        name: String,
    },
    /// The host lacks required CPU features.
    #[error(
        "this host lacks required CPU features: {0}; remove them from <cpu> or use another host"
    )]
    CpuFeatures(String),
    /// A further QEMU's fingerprint differs from the first one's in these properties.
    #[error(
        "QEMU or a boot file has changed since the instance on that node started ({0}); while the guest is protected, put that node in standby and back"
    )]
    Replaced(String),
    /// QEMU has exited.
    #[error("QEMU (pid {pid}) {how}")]
    Gone {
        /// Its pid.
        pid: u32,
        /// Its exit status.
        how: String,
    },
    /// KVM could not continue to run a vCPU.
    #[error("the guest stopped with a KVM internal error: see QEMU's log and the kernel log")]
    Internal,
    /// The state could not be loaded at promotion.
    #[error("QEMU could not load the replica's device state: {output}")]
    Load {
        /// QEMU's error output.
        output: String,
    },
    /// The state gate failed to keep the guest paused.
    #[error(
        "checkpoint is invalid: QEMU (pid {pid}) may have resumed the guest during the RAM capture"
    )]
    ResumedEarly {
        /// QEMU's process id.
        pid: u32,
    },
    /// The dirty-page tracker failed.
    #[error(transparent)]
    Tracker(#[from] TrackerError),
    /// QMP failed.
    #[error(transparent)]
    Qmp(#[from] QmpError),
    /// Xen or its tools failed.
    #[error(transparent)]
    Xen(#[from] XenError),
    /// A system call failed.
    #[error("{step} failed")]
    Call {
        /// The failed operation.
        step: &'static str,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

/// Returns a function that wraps an I/O error with the name of the failed `step`.
pub(super) fn call(step: &'static str) -> impl FnOnce(io::Error) -> GuestError {
    move |source| GuestError::Call { step, source }
}
