//! The guest's serial or virtio console. It is exempt from output commit.
//!
//! ```text
//!  terminal ◄──► `kemari-engine console` ◄── socket ──► relay thread ◄── pipes ──► QEMU
//!                                                            └──► console log
//! ```
//! Each QEMU has its own relay and socket, so a session ends when its QEMU exits.

pub mod client;
mod input;
mod relay;
#[cfg(test)]
mod tests;

pub(crate) use input::Input;
pub(crate) use relay::Console;
