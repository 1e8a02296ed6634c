//! The guest's devices and their saved state.
//!
//! ```text
//!  prepare_save ─► stop_and_save ─► (the caller captures RAM) ─► end_capture ─► read_device_state ─► confirm_state
//!        └───────────────┴────────────────── any step fails ─► abort_save
//! ```

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::time::CapturedAt;
use crate::disk::Storage;
use crate::guest::error::GuestError;

/// The guest's run state after a save.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterSave {
    /// A running guest resumes as soon as the engine has captured its RAM.
    Resume,
    /// The guest stays paused until an explicit resume.
    StayPaused,
}

/// The outcome of [`Devices::prepare_save`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaveReadiness {
    /// The guest can be saved. It has already been stopping or stopped for this long.
    Ready(Duration),
    /// The guest must run further before it can be saved. [`Devices::delays_save`] holds until the next attempt is due.
    Postponed,
}

/// How a guest is stopped for a checkpoint, on a hypervisor that has several methods.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Suspend {
    /// The host stops the guest without its knowledge.
    Transparent,
    /// The guest suspends itself on request, which is slow.
    Cooperative,
    /// The guest is booting, or does not answer suspend requests. Checkpoints wait.
    Unavailable,
}

/// Saves and loads everything of a guest except its RAM. The device state is opaque to the caller.
#[expect(clippy::missing_errors_doc, reason = "documented on `Vm`")]
pub trait Devices {
    /// The guest's disks.
    type Disks: Storage;

    /// The guest's disks.
    fn disks(&self) -> &Self::Disks;

    /// Whether a save would have to wait for a device, with the guest paused. The engine is woken when that ends.
    fn delays_save(&self) -> bool {
        false
    }

    /// Brings the guest to a point at which a replica can resume it. Calls `on_wait` periodically meanwhile. A paused guest
    /// may run for this, so its output must be buffered or permitted. Only a guest that has powered off may be saved without it.
    fn prepare_save(&mut self, _on_wait: &mut dyn FnMut()) -> Result<SaveReadiness, GuestError> {
        Ok(SaveReadiness::Ready(Duration::ZERO))
    }

    /// The method that the next checkpoint uses. `None` if the hypervisor has only one.
    fn suspend(&self) -> Option<Suspend> {
        None
    }

    /// Stops the vCPUs and saves the device state. The guest stays paused until [`Self::end_capture`].
    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError>;

    /// Ends the RAM capture and lets the guest resume, if requested. Success proves that the captured RAM matches the device
    /// state.
    ///
    /// # Errors
    /// [`GuestError::ResumedEarly`] if the guest may have run during the capture.
    fn end_capture(&mut self) -> Result<(), GuestError>;

    /// Reads the saved state into `into` and returns its length. Call this once, after [`Self::end_capture`]. Do not commit
    /// the state before [`Self::confirm_state`].
    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError>;

    /// Waits for confirmation that the device state is complete.
    ///
    /// # Errors
    /// [`GuestError::Internal`] if the state is that of a failed vCPU. It must not replace the last good checkpoint.
    fn confirm_state(&mut self) -> Result<(), GuestError>;

    /// Abandons a save after [`Self::stop_and_save`] or a later step has failed. If the hypervisor rejected the save or the
    /// state was too large, the guest returns to its previous run state.
    ///
    /// # Errors
    /// If the hypervisor no longer responds. The guest is then unusable.
    fn abort_save(&mut self) -> Result<(), GuestError>;

    /// Fails if a helper process that [`Self::load`] needs is lost. Does not block. The engine is woken by such a loss.
    fn check_helpers(&self) -> Result<(), GuestError> {
        Ok(())
    }

    /// Loads a device state into an incoming VM whose RAM holds the matching replica. On resume, the guest's clocks advance
    /// by the time since the capture. Take over the disks first, because a load reads the UEFI variables and may write
    /// the TPM state.
    fn load(&mut self, device_state: &[u8], captured: CapturedAt) -> Result<(), GuestError>;

    /// Discards the input for the guest agent and the console that has not reached the guest yet. The console takes no
    /// more input until the guest resumes.
    fn discard_port_input(&self) {}

    /// Starts the VNC listener, if configured. A failure is only logged, because the guest can run without it.
    fn start_vnc(&mut self) {}
}
