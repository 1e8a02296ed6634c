//! The connection to the secondary.

pub(super) mod ack_timeout;
pub(super) mod connection;
pub(super) mod reconnect;
