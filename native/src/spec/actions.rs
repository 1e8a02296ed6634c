//! The configured responses to a watchdog timeout and to a guest panic.

use serde::Deserialize;

/// libvirt's `<watchdog action>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WatchdogAction {
    /// Resets the machine.
    Reset,
    /// Presses the ACPI power button.
    Shutdown,
    /// Powers the guest off.
    Poweroff,
    /// Pauses the guest.
    Pause,
    /// Injects a non-maskable interrupt.
    InjectNmi,
    /// Only logs the event.
    None,
}

impl WatchdogAction {
    /// The value of QEMU's `-action watchdog=`.
    pub fn qemu_name(self) -> &'static str {
        match self {
            Self::Reset => "reset",
            Self::Shutdown => "shutdown",
            // With `poweroff` QEMU would exit, which causes a failover. The engine powers the paused guest off instead.
            Self::Poweroff | Self::Pause => "pause",
            Self::InjectNmi => "inject-nmi",
            Self::None => "none",
        }
    }
}

/// libvirt's `<on_crash>`. QEMU pauses a panicked guest, and the engine performs the action.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CrashAction {
    /// Powers the guest off.
    Destroy,
    /// Resets the machine.
    Restart,
    /// Leaves the guest paused.
    #[default]
    Preserve,
}
