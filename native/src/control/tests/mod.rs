//! The control channel on real sockets.

mod clients;
mod commands;
mod fixture;
mod shutdown;
