//! Runs a guest in a Xen HVM domain. Start reading at `guest`, which implements [`Vm`](super::Vm).
//!
//! ```text
//!  engine ── xl create ──► domain ◄── I/O requests, PV rings ──► QEMU ◄── packets, NBD, QMP ──► engine
//!               └──► keeper: destroys the domain when the engine dies
//! ```
//! Xen owns the RAM, the vCPUs, the interrupt controllers and the timers. QEMU emulates the other devices, and is the same child
//! process as in `guest::qemu`. The domain has no other back end, so it emits nothing without the engine.
//!
//! Two domains cannot share their memory, which rules out the test restore, role reversal and drive changes. A guest cannot have
//! virtio-blk either. QEMU 10.0 aborts when it loads the state of that device under Xen, because it maps guest RAM from a
//! coroutine.

mod capture;
mod device_model;
pub mod error;
mod features;
mod guest;
mod host;
mod instance;
pub mod keeper;
mod layout;
mod replica;
mod saved_state;
mod toolstack;
mod vcpus;

pub use features::features_in;
pub use guest::Guest;
pub use host::check_host;
pub use saved_state::StateCheck;
