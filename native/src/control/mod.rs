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

pub mod board;
mod client;
mod inbox;
pub mod limits;
pub(crate) mod listener;
pub mod messages;
pub mod server;
#[cfg(test)]
mod tests;

pub use board::StatusBoard;
#[cfg(test)]
pub(crate) use inbox::{Desk, News};
pub use inbox::{EventSender, Order, OrderCommand, ReplyHandle};
pub use messages::{
    DemoteOutcome, ErrorBody, ErrorCode, Event, OkBody, PromoteMode, Role, State, Status,
};
pub use server::Server;
