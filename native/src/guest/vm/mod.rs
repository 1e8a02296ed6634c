//! The interface between the roles and a guest. `qemu`, `xen`, the simulator and the fuzzer implement it.

mod auxiliary;
mod devices;
mod drives;
mod event;
mod follower;
mod memory;
mod network;
mod run_control;
mod time;

pub use self::auxiliary::{Standby, TestRestore};
pub use self::devices::{AfterSave, Devices, SaveReadiness, Suspend};
pub use self::drives::{Applied, Drives};
pub use self::event::GuestEvent;
pub use self::follower::{Follower, StartingFollower};
pub use self::memory::{Memory, ProgressCallback, Ram};
pub use self::network::{Network, Receive};
pub use self::run_control::{RunControl, RunState};
pub use self::time::{CapturedAt, GuestTime};
use crate::guest::cpu::Cpu;
use crate::guest::error::GuestError;
use crate::spec::Spec;
use crate::wire::Fingerprint;

/// The start mode of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// Boots the machine (once [`RunControl::resume`] is called).
    Cold,
    /// Waits for a replica's device state.
    Incoming,
}

/// A real or simulated VM. After a [`GuestError`] from any of its traits, the guest's state is unknown unless
/// [`Devices::abort_save`] succeeds.
pub trait Vm: Memory + RunControl + Devices + Drives + Network {
    /// Returns the machine fingerprint, which must match the peer's.
    ///
    /// # Errors
    /// If a boot file cannot be read.
    fn fingerprint(&self, spec: &Spec) -> Result<Fingerprint, GuestError>;

    /// The guest's CPU, if the VM has a real one.
    fn cpu(&self) -> Option<&Cpu> {
        None
    }

    /// The id of the process that runs the guest.
    fn pid(&self) -> u32;
}
