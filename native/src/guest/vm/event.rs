//! Guest events.

use std::time::Duration;

/// An event that the hypervisor reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GuestEvent {
    /// The guest powered itself off, and the hypervisor has paused it.
    PoweredOff,
    /// The machine was reset and continues to run.
    Reset,
    /// The watchdog expired.
    Watchdog,
    /// The guest reported a panic, and the hypervisor is pausing it.
    Panicked,
    /// The guest reported a panic that it handles itself, with a crash kernel.
    CrashLoaded,
    /// The guest ejected a PCI device, and the hypervisor has removed it.
    Ejected,
    /// The vCPUs stopped at this Unix time.
    Stopped(Duration),
    /// The last vCPU resumed at this Unix time.
    Resumed(Duration),
    /// The incoming device state has been loaded.
    Loaded,
    /// The incoming device state could not be loaded.
    LoadFailed,
}
