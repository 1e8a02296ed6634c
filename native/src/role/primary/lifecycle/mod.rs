//! Ends and restarts the guest. `state` holds the state machine. The other modules react to events and commands.

mod crash;
mod restart;
mod shutdown;
mod state;

pub(super) use self::crash::{note_crash_kernel, note_reset};
pub(super) use self::shutdown::ShutdownMode;
pub(super) use self::state::Lifecycle;
