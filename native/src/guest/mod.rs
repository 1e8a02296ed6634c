//! The guest. `vm` is the interface that the roles use, and `qemu` and `xen` implement it. The other modules do not depend
//! on the hypervisor's process.

pub mod accel;
mod allocation;
mod blockdev;
pub mod cpu;
pub mod dirty;
mod error;
mod platform;
pub mod qemu;
mod stores;
pub mod tpm;
mod vm;
pub mod xen;

pub use allocation::AllocationError;
pub use allocation::{has_memory, has_spare_memory};
pub use error::GuestError;
pub use platform::{Launch, Platform};
pub use stores::{marks, record_closed_disks};
pub use vm::{
    AfterSave, Applied, CapturedAt, Devices, Drives, Follower, GuestEvent, GuestTime, Memory,
    Network, ProgressCallback, Ram, Receive, RunControl, RunState, SaveReadiness, Standby, Start,
    StartingFollower, Suspend, TestRestore, Vm,
};
