//! The interface between the roles and a guest, implemented for QEMU and by the simulator.

use std::io;
use std::ops::ControlFlow;
use std::time::{Duration, SystemTime};

use crate::disk::{Disks, Storage};
use crate::guest::clock::{CapturedAt, GuestTime};
use crate::guest::cpu::Cpu;
use crate::guest::dirty::{Purpose, WriteFaults};
use crate::guest::error::GuestError;
use crate::guest::monitor::AfterSave;
use crate::guest::pages::PageSet;
use crate::guest::process::Guest;
use crate::guest::run_state::RunState;
use crate::qmp::GuestEvent;
use crate::spec::Spec;
use crate::sys::memory::SharedMapping;
use crate::wire::Fingerprint;

/// Guest RAM. It can change concurrently, so callers copy data and never borrow it.
pub trait Ram {
    /// Size in bytes.
    fn bytes(&self) -> usize;

    /// Copies `into.len()` bytes from `offset`.
    ///
    /// # Panics
    /// Panics if the range lies outside RAM, like the other methods.
    fn copy_out(&self, offset: usize, into: &mut [u8]);

    /// Copies `from` to `offset`.
    fn copy_in(&mut self, offset: usize, from: &[u8]);

    /// Like [`Ram::copy_in`], for bulk data that will not be rewritten soon.
    fn write_through(&mut self, offset: usize, from: &[u8]) {
        self.copy_in(offset, from);
    }

    /// Zeroes `bytes` bytes at `offset`.
    fn zero(&mut self, offset: usize, bytes: usize);
}

impl Ram for SharedMapping {
    fn bytes(&self) -> usize {
        Self::bytes(self)
    }

    fn copy_out(&self, offset: usize, into: &mut [u8]) {
        Self::copy_out(self, offset, into);
    }

    fn copy_in(&mut self, offset: usize, from: &[u8]) {
        Self::copy_in(self, offset, from);
    }

    fn write_through(&mut self, offset: usize, from: &[u8]) {
        Self::write_through(self, offset, from);
    }

    fn zero(&mut self, offset: usize, bytes: usize) {
        Self::zero(self, offset, bytes);
    }
}

/// Receives one guest packet during a long operation. See [`Vm::receive`].
pub type Receive<'a> = dyn Fn(&mut [u8]) -> io::Result<Option<usize>> + 'a;

/// A callback that runs periodically during a long operation. `Break` interrupts the operation.
pub type ProgressCallback<'a> = dyn FnMut(&Receive<'_>) -> ControlFlow<()> + 'a;

/// A real or simulated VM. The [`Guest`] methods of the same names document the details. After a [`GuestError`], the guest's
/// state is unknown unless [`Vm::abort_save`] succeeds.
#[expect(clippy::missing_errors_doc, reason = "documented on the trait")]
pub trait Vm {
    /// Guest RAM.
    type Ram: Ram;
    /// The guest's disks.
    type Disks: Storage;

    /// Returns the machine fingerprint, which must match the peer's.
    fn fingerprint(&self, spec: &Spec) -> Result<Fingerprint, GuestError>;
    /// The guest's CPU, if the VM has a real one.
    fn cpu(&self) -> Option<&Cpu> {
        None
    }
    /// The id of the process that runs the guest.
    fn pid(&self) -> u32;
    /// Pages of RAM.
    fn pages(&self) -> usize;
    /// Guest RAM.
    fn ram(&self) -> &Self::Ram;
    /// Mutable access to guest RAM.
    fn ram_mut(&mut self) -> &mut Self::Ram;
    /// The guest's disks.
    fn disks(&self) -> &Self::Disks;
    /// Takes one packet that the guest sent.
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>>;
    /// Gives the guest a packet; false if there was no room for it.
    fn deliver(&self, packet: &[u8]) -> io::Result<bool>;
    /// Whether the receive queues have room for more packets.
    fn has_room(&self) -> bool {
        true
    }
    /// See [`Guest::offloads`].
    fn offloads(&self, _interface: usize) -> u32 {
        0
    }
    /// See [`Guest::discard_agent_input`].
    fn discard_agent_input(&self) {}
    /// Stops the vCPUs and saves the device state.
    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError>;
    /// Ends the RAM capture and lets the guest resume, if requested.
    fn release(&mut self) -> Result<(), GuestError>;
    /// Copies the device state that was saved last into `into`, once; returns its length.
    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError>;
    /// Waits for confirmation that the device state is complete.
    fn confirm_state(&mut self) -> Result<(), GuestError>;
    /// See [`Guest::abort_save`].
    fn abort_save(&mut self) -> Result<(), GuestError>;
    /// Stops the vCPUs.
    fn pause(&mut self) -> Result<(), GuestError>;
    /// Resumes the vCPUs.
    fn resume(&mut self) -> Result<(), GuestError>;
    /// Starts or restarts dirty-page tracking.
    fn track(&mut self) -> Result<(), GuestError>;
    /// See [`Guest::tracks_without_full_capture`].
    fn tracks_without_full_capture(&self) -> bool {
        true
    }
    /// Continues the tracking setup. RAM may be captured once this returns true.
    fn track_more(&mut self) -> Result<bool, GuestError> {
        Ok(true)
    }
    /// Copies RAM at `offset` for replication. Read dirty pages only with this method, and only after collecting them.
    fn capture(&mut self, offset: usize, into: &mut [u8]) {
        self.ram().copy_out(offset, into);
    }
    /// Adds the pages written since the last call to `pages`. Calls `on_progress` periodically during a long scan.
    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        on_progress: &mut dyn FnMut(),
    ) -> Result<(), GuestError>;
    /// See [`Guest::scan_dirty`]. The default suits a scan that finishes immediately.
    fn scan_dirty(
        &mut self,
        pages: &mut PageSet,
        _: Purpose,
        _: &mut ProgressCallback<'_>,
    ) -> Result<ControlFlow<()>, GuestError> {
        let found = self.collect_dirty(pages, &mut || ());
        found.map(ControlFlow::Continue)
    }
    /// The number of pages whose contents a dirty-page scan compares.
    fn compared_pages(&self) -> usize {
        self.pages()
    }
    /// See [`Guest::take_write_faults`].
    fn take_write_faults(&mut self) -> WriteFaults {
        WriteFaults::default()
    }
    /// Loads a device state. RAM must hold the matching replica.
    fn load(&mut self, device_state: &[u8], captured: CapturedAt) -> Result<(), GuestError>;
    /// Guest clock statistics, or `None` if clock correction is inactive.
    fn time(&self) -> Option<GuestTime>;
    /// Sets the largest step by which a resume advances the guest's clocks.
    fn set_time_catch_up(&self, _max: Duration) {}
    /// The wall-clock start of the current pause, if known.
    fn stopped_at(&self) -> Option<SystemTime>;
    /// Presses the ACPI power button. The guest may ignore it.
    fn press_power_button(&mut self) -> Result<(), GuestError>;
    /// Resets the paused machine.
    fn reset(&mut self) -> Result<(), GuestError> {
        Ok(())
    }
    /// See [`Guest::run_state`].
    fn run_state(&mut self) -> Result<RunState, GuestError>;
    /// See [`Guest::send_probe`].
    fn send_probe(&mut self) -> Result<(), GuestError> {
        Ok(())
    }
    /// See [`Guest::answers`].
    fn probe_answered(&mut self) -> Result<bool, GuestError> {
        Ok(true)
    }
    /// Announces the guest's address to the network.
    fn announce(&mut self) -> Result<(), GuestError>;
    /// Starts the VNC listener, if configured.
    fn start_vnc(&mut self) {}
    /// Reads pending guest events without blocking.
    fn pump_events(&mut self) -> Result<(), GuestError>;
    /// Returns the next queued event.
    fn next_event(&mut self) -> Option<GuestEvent>;
    /// Returns the process's exit status as an error.
    fn exit_error(&mut self) -> GuestError;
}

impl Vm for Guest {
    type Ram = SharedMapping;
    type Disks = Disks;

    fn fingerprint(&self, spec: &Spec) -> Result<Fingerprint, GuestError> {
        Self::fingerprint(self, spec)
    }

    fn cpu(&self) -> Option<&Cpu> {
        Some(&self.cpu)
    }

    fn pid(&self) -> u32 {
        Self::pid(self)
    }

    fn pages(&self) -> usize {
        Self::pages(self)
    }

    fn ram(&self) -> &SharedMapping {
        &self.ram
    }

    fn ram_mut(&mut self) -> &mut SharedMapping {
        &mut self.ram
    }

    fn disks(&self) -> &Disks {
        &self.disks
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        Self::receive(self, into)
    }

    fn deliver(&self, packet: &[u8]) -> io::Result<bool> {
        Self::deliver(self, packet)
    }

    fn has_room(&self) -> bool {
        Self::has_room(self)
    }

    fn offloads(&self, interface: usize) -> u32 {
        Self::offloads(self, interface)
    }

    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError> {
        Self::stop_and_save(self, after)
    }

    fn release(&mut self) -> Result<(), GuestError> {
        Self::release(self)
    }

    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError> {
        Self::read_device_state(self, into)
    }

    fn confirm_state(&mut self) -> Result<(), GuestError> {
        Self::confirm_state(self)
    }

    fn abort_save(&mut self) -> Result<(), GuestError> {
        Self::abort_save(self)
    }

    fn pause(&mut self) -> Result<(), GuestError> {
        Self::pause(self)
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        Self::resume(self)
    }

    fn track(&mut self) -> Result<(), GuestError> {
        Self::track(self)
    }

    fn track_more(&mut self) -> Result<bool, GuestError> {
        Self::track_more(self)
    }

    fn tracks_without_full_capture(&self) -> bool {
        Self::tracks_without_full_capture(self)
    }

    fn capture(&mut self, offset: usize, into: &mut [u8]) {
        Self::capture(self, offset, into);
    }

    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        on_progress: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        Self::collect_dirty(self, pages, on_progress)
    }

    fn scan_dirty(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        on_progress: &mut ProgressCallback<'_>,
    ) -> Result<ControlFlow<()>, GuestError> {
        Self::scan_dirty(self, pages, purpose, on_progress)
    }

    fn compared_pages(&self) -> usize {
        (self.tracker_counts()).map_or_else(|| Self::pages(self), |counts| counts.compared_pages)
    }

    fn take_write_faults(&mut self) -> WriteFaults {
        Self::take_write_faults(self)
    }

    fn load(&mut self, device_state: &[u8], captured: CapturedAt) -> Result<(), GuestError> {
        Self::load(self, device_state, captured)
    }

    fn time(&self) -> Option<GuestTime> {
        self.clock.time()
    }

    fn set_time_catch_up(&self, max: Duration) {
        self.clock.set_catch_up_max(max);
    }

    fn stopped_at(&self) -> Option<SystemTime> {
        self.clock.stopped_at()
    }

    fn press_power_button(&mut self) -> Result<(), GuestError> {
        Self::press_power_button(self)
    }

    fn reset(&mut self) -> Result<(), GuestError> {
        self.monitor
            .execute("system_reset", &serde_json::Value::Null)?;
        Ok(())
    }

    fn discard_agent_input(&self) {
        Self::discard_agent_input(self);
    }

    fn run_state(&mut self) -> Result<RunState, GuestError> {
        Self::run_state(self)
    }

    fn send_probe(&mut self) -> Result<(), GuestError> {
        Self::send_probe(self)
    }

    fn probe_answered(&mut self) -> Result<bool, GuestError> {
        Self::probe_answered(self)
    }

    fn announce(&mut self) -> Result<(), GuestError> {
        Self::announce(self)
    }

    fn start_vnc(&mut self) {
        Self::start_vnc(self);
    }

    fn pump_events(&mut self) -> Result<(), GuestError> {
        Ok(self.monitor.pump()?)
    }

    fn next_event(&mut self) -> Option<GuestEvent> {
        self.monitor.next_event()
    }

    fn exit_error(&mut self) -> GuestError {
        Self::exit_error(self)
    }
}
