//! The guest's TPM. Each QEMU has a swtpm of its own, and a thread of the engine relays between the two.
//!
//! ```text
//!  QEMU ── control channel, TPM commands ──► relay ──► swtpm (state in memory only)
//!                                              └─ changed permanent state ──► TPM state file (a disk)
//! ```
//! QEMU puts the whole TPM state into its device state, so a checkpoint restores the TPM without the file. The file serves cold
//! boots and backups. The relay writes it before the guest sees the response to a command. It therefore obeys output commit like
//! any other disk, which swtpm's own storage could not.
//!
//! The TPM needs no frame of its own, and the test restore also covers libtpms.

mod activity;
mod relay;

use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Instant;

use self::activity::Activity;
use self::relay::Relay;
use crate::disk::Chip;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::command::Purpose;
use crate::guest::qemu::machine::device_memory::DeviceMemory;
use crate::guest::qemu::machine::identity::hmp;
use crate::guest::qemu::machine::ram_blocks::{self, TPM_BLOCKS};
use crate::guest::qemu::monitor::Monitor;
use crate::guest::tpm::{Swtpm, TpmError, state_file};

/// The data thread's handle of a relay. The relay and its swtpm end with QEMU.
#[derive(Debug)]
pub(super) struct Tpm {
    activity: Arc<Activity>,
    memory: Arc<OnceLock<Vec<DeviceMemory>>>,
    swtpm_channels: [UnixStream; 2],
}

impl Tpm {
    /// Starts swtpm and serves QEMU's control channel `socket`. For a boot, `chip` must have been read from its store.
    pub(super) fn serve(
        socket: UnixStream,
        chip: Chip,
        preload: &Path,
        purpose: Purpose,
    ) -> Result<Self, GuestError> {
        let mut swtpm = Swtpm::confined(preload)?;
        if purpose == Purpose::Boot {
            let contents = chip.contents();
            let blob = state_file::read(&contents)?;
            if blob.is_none() {
                tracing::info!("creating a new TPM, because the TPM state file is blank");
            }
            swtpm.power_cycle(blob)?;
        }
        let (activity, memory) = (Arc::new(Activity::new(chip.wake())), Arc::default());
        let swtpm_channels = swtpm.channels().map_err(call("dup"))?;
        let chip = (purpose != Purpose::TestRestore).then_some(chip);
        let relay = Relay::new(swtpm, chip, Arc::clone(&activity), Arc::clone(&memory));
        let thread = thread::Builder::new().name("tpm".to_owned());
        (thread.spawn(move || relay.run(socket))).map_err(call("starting a thread"))?;
        Ok(Self {
            activity,
            memory,
            swtpm_channels,
        })
    }

    /// Locates the device's RAM blocks, which the relay adds to the device state. Call this before a save or a load.
    pub(super) fn locate_memory(&self, monitor: &mut Monitor, pid: u32) -> Result<(), GuestError> {
        let list = hmp(monitor, "info ramblock")?;
        let present = ram_blocks::parse(list.as_str().unwrap_or_default())?;
        let blocks = TPM_BLOCKS.into_iter();
        let blocks = blocks.filter(|(name, ..)| present.iter().any(|block| block.name == *name));
        let located = blocks.map(|block| DeviceMemory::locate(monitor, pid, block));
        let located = located.collect::<Result<_, _>>()?;
        self.memory.get_or_init(|| located);
        Ok(())
    }

    /// Fails if swtpm has exited or hangs.
    pub(super) fn check(&self) -> Result<(), TpmError> {
        let failure = self.activity.failure();
        failure.map_or(Ok(()), |reason| Err(TpmError::Stopped(reason.to_owned())))
    }

    /// See [`Activity::is_executing`].
    pub(super) fn is_executing(&self) -> bool {
        self.activity.is_executing()
    }

    /// Stops the TPM if a request to swtpm is pending. A save that waits for it then fails, and the guest survives.
    pub(super) fn stop_if_executing(&self) {
        if self.is_executing() {
            for channel in &self.swtpm_channels {
                let _ = channel.shutdown(Shutdown::Both);
            }
        }
    }

    /// See [`Activity::begin_capture`].
    pub(super) fn begin_capture(
        &self,
        should_wait: impl Fn(Instant) -> bool,
    ) -> Result<(), GuestError> {
        if self.activity.begin_capture(should_wait) {
            return Ok(());
        }
        let error = io::ErrorKind::TimedOut.into();
        Err(call("waiting for a write to the TPM state file")(error))
    }

    pub(super) fn end_capture(&self) {
        self.activity.end_capture();
    }
}

impl Drop for Tpm {
    fn drop(&mut self) {
        self.end_capture();
    }
}
