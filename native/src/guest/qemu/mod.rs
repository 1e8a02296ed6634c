//! Runs a guest in QEMU. Start reading at `process`, which implements [`Vm`](super::Vm).

mod agent_port;
pub mod clock;
pub mod command;
mod launch;
pub mod machine;
pub mod monitor;
mod output;
mod process;
pub mod qmp;
mod spawn;
mod test_restore;
mod tpm;

pub use process::{Guest, StandbyQemu};
pub use test_restore::QemuTestRestore;
