//! The NBD protocol: "fixed newstyle" negotiation with `NBD_OPT_GO`, then requests with simple replies. Source: `doc/proto.md` of
//! the `NetworkBlockDevice` project.
//!
//! The engine is an NBD server for QEMU and a client of `qemu-storage-daemon`. It starts both processes and connects to them
//! over private sockets. QEMU is still untrusted, because the guest may have compromised it.

mod block_status;
mod client;
mod client_handshake;
mod message;
mod negotiation;
mod numbers;
mod request;

use std::io;

pub use block_status::{BlockStatus, Run};
pub use client::Client;
pub use negotiation::{Outcome, negotiate};
pub use request::{Command, Request, reply};

/// The properties of an export, as advertised to the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Export {
    /// The size in bytes, a multiple of `block_bytes`.
    pub bytes: u64,
    /// The request alignment, a power of two.
    pub block_bytes: u32,
    /// Whether the export is read-only.
    pub read_only: bool,
    /// Whether trim is supported.
    pub trims: bool,
}

/// An error that terminates the connection.
#[derive(Debug, thiserror::Error)]
pub enum ProtocolError {
    /// The connection failed.
    #[error("the NBD connection failed")]
    Io(#[from] io::Error),
    /// The other side sent an invalid field.
    #[error("unexpected NBD {what}: {value:#x}")]
    Unexpected {
        /// The field name.
        what: &'static str,
        /// The invalid value.
        value: u64,
    },
}

/// The error returned to the client for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The disk is read-only.
    NotPermitted,
    /// The store failed.
    Io,
    /// The request is out of bounds, unaligned or unknown.
    Invalid,
    /// The store is full.
    NoSpace,
    /// The disk is closed on this host.
    Shutdown,
}

impl Failure {
    /// The NBD error code, which matches the Linux errno value.
    fn number(self) -> u32 {
        match self {
            Self::NotPermitted => 1,
            Self::Io => 5,
            Self::Invalid => 22,
            Self::NoSpace => 28,
            Self::Shutdown => 108,
        }
    }

    /// Converts a backend error to an NBD error.
    pub fn of_store(error: &io::Error) -> Self {
        match error.kind() {
            _ if crate::support::report::is_full(error) => Self::NoSpace,
            io::ErrorKind::NotConnected => Self::Shutdown,
            _ => Self::Io,
        }
    }
}
