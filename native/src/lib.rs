//! The sync engine: keeps a replica of a running QEMU guest on a second host.
//!
//! Output passes through these modules in order: `output_buffer`, `checkpoint`, `wire`, `role/secondary` (on the peer) and `release`.
//! `role` implements the data thread that drives them.

pub mod alive;
pub mod backup;
pub mod checkpoint;
pub mod clock;
pub mod compare;
pub mod console;
pub mod control;
pub mod definition;
pub mod disk;
mod fault;
pub mod guest;
pub mod host;
pub mod interfaces;
pub mod limits;
pub mod link;
mod log_budget;
pub mod network;
pub mod output_buffer;
pub mod page_set;
pub mod release;
pub mod report;
pub mod respawn;
pub mod role;
mod rotating_log;
pub mod run;
pub mod selftest;
pub mod spec;
pub mod sys;
mod unix_listener;
pub mod wake;
pub mod wire;

#[cfg(test)]
mod simulation;
#[cfg(test)]
#[path = "../tests/common/skip.rs"]
mod skip;
