//! The guest, and whether it runs. This part records a power-off, and leaves the end of
//! the output and of the link to its caller.

mod crash;
mod lifecycle;
mod pause;
mod pause_timer;
mod restart;
mod shutdown;

use self::lifecycle::Lifecycle;
pub use self::pause::{Pause, PauseReasons};
use self::pause_timer::PauseTimer;
pub use self::shutdown::{Refusal, ShutdownMode};
use super::{Engine, Ports};
use crate::checkpoint::Policy;
use crate::disk::Storage;
use crate::guest::{Devices, GuestEvent, RunControl};
use crate::wire::Fingerprint;

/// Owns the guest.
pub struct Execution<P: Ports> {
    pub vm: P::Vm,
    pub fingerprint: Fingerprint,
    generation: u64,
    pub lifecycle: Lifecycle,
    /// Schedules the checkpoints from the guest's run time and output.
    pub policy: Policy,
    /// Scratch buffer for one packet.
    pub packet: Box<[u8]>,
    reasons: PauseReasons,
    pause_timer: PauseTimer,
}

impl<P: Ports> Execution<P> {
    pub fn new(engine: &Engine<P>, vm: P::Vm, fingerprint: Fingerprint, packet: Box<[u8]>) -> Self {
        Self {
            vm,
            fingerprint,
            generation: 0,
            lifecycle: Lifecycle::default(),
            policy: Policy::new(engine.tuning, engine.spec.epoch_bounds(), engine.now()),
            packet,
            reasons: PauseReasons::default(),
            pause_timer: PauseTimer::default(),
        }
    }

    pub fn disks(&self) -> &<P::Vm as Devices>::Disks {
        self.vm.disks()
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Starts `generation`, and records it in the change record.
    pub fn begin_generation(&mut self, generation: u64) {
        self.generation = generation;
        (self.disks()).with_changes(|record, _| record.begin_generation(generation));
    }

    /// Handles queued guest events, including those read with a command reply. Call this before resuming the guest: QEMU
    /// rejects `cont` after a power-off.
    pub fn handle_events(&mut self, engine: &mut Engine<P>) {
        while let Some(event) = self.vm.next_event() {
            match event {
                GuestEvent::PoweredOff => self.note_power_off(),
                GuestEvent::Stopped(at) => self.pause_timer.note_stopped(at),
                GuestEvent::Resumed(at) => {
                    if let Some((pause, stopwatch)) = self.pause_timer.finish(at) {
                        engine.statistics.record_pause(pause, stopwatch);
                        self.policy.record_whole_pause(pause);
                    }
                }
                GuestEvent::Reset => crash::note_reset(engine),
                GuestEvent::Watchdog => self.note_watchdog(engine),
                GuestEvent::Panicked => self.note_panic(engine),
                GuestEvent::CrashLoaded => crash::note_crash_kernel(engine),
                GuestEvent::Ejected => {
                    tracing::warn!("the guest ejected a PCI device");
                    (engine.shared_status).update(|status| status.device_ejected = true);
                }
                GuestEvent::Loaded | GuestEvent::LoadFailed => {}
            }
        }
    }
}
