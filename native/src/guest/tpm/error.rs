//! TPM errors.

use std::io;
use std::path::PathBuf;

/// A failure to start or run the TPM.
#[derive(Debug, thiserror::Error)]
pub enum TpmError {
    /// swtpm cannot be executed.
    #[error("failed to run /usr/bin/swtpm ({0}): install swtpm 0.7 or later")]
    Spawn(io::Error),
    /// swtpm has exited, hangs or violates the protocol.
    #[error("swtpm failed: {0}")]
    Swtpm(String),
    /// The relay between QEMU and swtpm has ended.
    #[error("the TPM has stopped: {0}")]
    Stopped(String),
    /// swtpm cannot load a state.
    #[error("swtpm rejected the TPM state: update swtpm and libtpms, or restore a backup ({0})")]
    Rejected(String),
    /// Neither slot of the state file is valid.
    #[error("the TPM state file is damaged: restore it from a backup or the other node")]
    Damaged,
    /// The state file is blank.
    #[error("{0} holds no TPM state, because the guest has not run with it")]
    Blank(PathBuf),
    /// A file cannot be read or written.
    #[error("failed to access {0}")]
    File(PathBuf, #[source] io::Error),
    /// Another operation failed.
    #[error("{0} failed")]
    Call(&'static str, #[source] io::Error),
}
