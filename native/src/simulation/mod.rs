//! A deterministic simulator that runs the real primary and secondary on two or three hosts. It provides a virtual clock, an
//! unreliable network, guests that stamp their packets, and a cluster manager. One seed determines a whole run, so every
//! failure is reproducible.
//!
//! ```text
//!   scenario ─ random ► cluster ─ commands ─► node: Engine<Simulated>, Primary | Secondary (the real ones)
//!     │                                         │        │           │
//!     └── faults ──► network ◄── transport ─────┘        │ machine   │ device
//!                                                        ▼           ▼
//!                                              oracle: captures, replicas, released output
//! ```
//!
//! `KEMARI_SIMULATION=17` runs seed 17 and prints a trace. `KEMARI_SIMULATION=20000..90000` runs a range of seeds.
//! Seeds from 1000000 on use compare mode.

mod cluster;
mod faults;
mod handshake;
mod invariant;
mod machine;
mod network;
mod node;
mod oracle;
mod outputs;
mod scenario;
mod seeds;
mod stamp;
mod tally;
mod tampering;
mod world;
