//! The sync engine: keeps a replica of a running QEMU guest on a second host.
//!
//! Output passes through these modules in order: `output_buffer`, `checkpoint`, `wire`, `role/secondary` (on the peer) and `release`.
//! `role` implements the data thread that drives them.

pub mod backup;
pub mod checkpoint;
pub mod compare;
pub mod console;
pub mod control;
pub mod definition;
pub mod disk;
pub mod guest;
pub mod host;
pub mod limits;
pub mod link;
pub mod network;
pub mod output_buffer;
pub mod release;
pub mod respawn;
pub mod role;
pub mod run;
pub mod selftest;
pub mod spec;
pub mod support;
pub mod sys;
pub mod wire;

#[cfg(test)]
mod simulation;
#[cfg(test)]
#[path = "../tests/common/skip.rs"]
mod skip;
