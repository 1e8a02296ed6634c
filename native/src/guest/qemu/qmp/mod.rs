//! QMP (docs/interop/qmp-spec.rst in QEMU) over a private socket that QEMU inherits.

mod client;
mod message;

pub use client::{Events, Qmp, QmpError, Ticket};
