//! Runs a guest in QEMU. Start reading at `process`, which implements [`Vm`](super::Vm).
//!
//! QEMU inherits the guest's RAM as a memfd, and QMP and the guest's network as socket pairs. No other process can connect to
//! them, and no file needs cleanup.

pub(super) mod agent_port;
pub mod clock;
pub mod command;
pub(super) mod exit;
pub(super) mod launch;
pub mod machine;
pub mod monitor;
pub(super) mod net_sockets;
pub mod offline_merge;
pub(super) mod output;
pub mod probe;
mod process;
pub mod qmp;
mod repair;
mod resume;
pub(super) mod spawn;
mod supplement;
mod test_restore;
mod thread_names;
mod tpm;

pub use process::{Guest, StandbyQemu};
pub use test_restore::QemuTestRestore;
