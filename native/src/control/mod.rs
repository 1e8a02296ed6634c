//! The control channel between the supervisor and the engine: a Unix socket with one JSON object per line.
//!
//! ```text
//!  supervisor ── {"v":1,"id":3,"command":"promote",…} ──▶ control thread ── Order ──▶ data thread
//!             ◀── {"v":1,"id":3,"ok":{…}} ─────────────── control thread ◀─ ReplyHandle ─┘
//!             ◀── {"v":1,"event":"state",…} ───────────── control thread ◀─ EventSender
//! ```
//!
//! The control thread handles `status` and `subscribe` itself, using the data thread's last published snapshot. It can
//! therefore reply while the data thread waits for QEMU.

mod client;
mod inbox;
pub mod limits;
pub mod messages;
pub mod server;
pub mod shared_status;
#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use inbox::{ControlOutput, MockControl};
pub use inbox::{EventSender, PendingCommand, ReplyHandle};
pub use messages::{
    Command, DemoteOutcome, ErrorBody, ErrorCode, Event, OkBody, PromoteMode, Role, State, Status,
};
pub use server::Server;
pub use shared_status::SharedStatus;
