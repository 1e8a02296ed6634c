//! The parts of the `kvm-log` tracker that need no access to KVM. Only QEMU's process may use KVM's dirty log, so the preload
//! library does that for the engine.
//!
//! ```text
//!  engine                               library
//!    │◄──────────── Mapped, End ───────────┤ once, when QEMU starts
//!    ├──────────────── Read, End ─────────►│
//!    │◄──────────── Dirty…, End ───────────┤
//!    ├──────── Clear…, Unmap…, End ───────►│
//!    │◄──────────────── End ───────────────┤
//! ```
//! An engine always loads the library of its own release, so the messages have no version.

#![forbid(unsafe_code)]

mod channel;
mod slot_log;

pub use channel::{Channel, Message};
pub use slot_log::SlotLog;
