//! Implements the engine's `Vm` and `Ram` ports for the simulated guest.

mod drives;
mod follower;
mod standby;
mod test_restore;

use std::cell::RefCell;
use std::io;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use super::{Machine, QUEUE, SimulatedDisks};
use crate::guest::dirty::{Purpose, TrackerError};
use crate::guest::{
    AfterSave, CapturedAt, Devices, GuestError, GuestEvent, GuestTime, Memory, Network,
    ProgressCallback, Ram, RunControl, RunState, SaveReadiness, Start, Vm,
};
use crate::simulation::invariant::Invariant;
use crate::simulation::stamp::Stamp;
use crate::simulation::world::{VirtualClock, World};
use crate::spec::{DriveChange, Spec};
use crate::support::clock::Clock;
use crate::support::fault::{Fault, rarely};
use crate::support::page_set::PageSet;
use crate::wire::Fingerprint;

pub(in super::super) use self::drives::{medium_after, medium_in};
pub(in super::super) use self::follower::SimulatedStart;
pub(in super::super) use self::standby::SimulatedStandby;
pub(in super::super) use self::test_restore::SimulatedTestRestore;

/// Capacity of the device state pipe.
const PIPE_BYTES: usize = 300;
/// Length of the truncated device state from a dying QEMU. It is too short to decode.
const TORN_BYTES: usize = 7;

/// Builds a save error that leaves QEMU usable.
fn save_error(step: &'static str, kind: io::ErrorKind) -> GuestError {
    let source = kind.into();
    GuestError::Call { step, source }
}

/// The engine's view of guest RAM.
pub(in super::super) struct MachineRam(Rc<RefCell<Machine>>);

impl MachineRam {
    fn write(&self, offset: usize, bytes: usize, write: impl FnOnce(&mut [u8])) {
        let machine = &mut *self.0.borrow_mut();
        assert!(
            machine.is_incoming,
            "the engine wrote to the RAM of a runnable guest"
        );
        machine.written_to = true;
        write(&mut machine.ram[offset..offset + bytes]);
    }
}

impl Ram for MachineRam {
    fn bytes(&self) -> usize {
        self.0.borrow().ram.len()
    }

    fn copy_out(&self, offset: usize, into: &mut [u8]) {
        into.copy_from_slice(&self.0.borrow().ram[offset..offset + into.len()]);
    }

    /// A running guest sometimes changes a page just before the read and changes it back. A tracker need not report that.
    fn sweep(&self, offset: usize, into: &mut [u8]) {
        self.copy_out(offset, into);
        let machine = self.0.borrow();
        into[0] ^= u8::from(machine.running && machine.chain.is_multiple_of(4));
    }

    fn copy_in(&mut self, offset: usize, from: &[u8]) {
        self.write(offset, from.len(), |target| target.copy_from_slice(from));
    }

    fn zero(&mut self, offset: usize, bytes: usize) {
        self.write(offset, bytes, |target| target.fill(0));
    }
}

/// The engine's handle to a simulated guest.
pub(in super::super) struct SimulatedVm {
    world: Rc<World>,
    ram: MachineRam,
    disks: Rc<SimulatedDisks>,
    /// The drive change in progress.
    change: Option<DriveChange>,
    /// The time before which a postponed save is not attempted again.
    retry_at: Duration,
}

impl SimulatedVm {
    pub(in super::super) fn start(world: &Rc<World>, node: usize, start: Start) -> Self {
        let machine = Rc::new(RefCell::new(Machine::new(world, node, start)));
        world.put_machine(node, Some(Rc::clone(&machine)));
        let disks = Rc::clone(&machine.borrow().disks);
        Self {
            world: Rc::clone(world),
            ram: MachineRam(machine),
            disks,
            change: None,
            retry_at: Duration::ZERO,
        }
    }

    fn wall(&self) -> Duration {
        let since = VirtualClock(Rc::clone(&self.world)).wall();
        since
            .duration_since(std::time::UNIX_EPOCH)
            .expect("after 1970")
    }
}

impl Vm for SimulatedVm {
    fn fingerprint(&self, _: &Spec) -> Result<Fingerprint, GuestError> {
        Ok(drives::fingerprint_of(&self.ram.0.borrow().medium))
    }

    fn pid(&self) -> u32 {
        1
    }
}

impl Memory for SimulatedVm {
    type Ram = MachineRam;

    fn pages(&self) -> usize {
        self.world.pages
    }

    fn ram(&self) -> &MachineRam {
        &self.ram
    }

    fn ram_mut(&mut self) -> &mut MachineRam {
        &mut self.ram
    }

    fn track(&mut self) -> Result<(), GuestError> {
        let machine = &mut *self.ram.0.borrow_mut();
        machine.untracked = !self.world.fault_free.get() && self.world.one_in(100);
        machine.dirty.clear();
        if machine.untracked {
            return Err(TrackerError::Lost.into());
        }
        machine.steps_until_armed = self.world.below(4);
        Ok(())
    }

    fn track_more(&mut self) -> Result<bool, GuestError> {
        let machine = &mut *self.ram.0.borrow_mut();
        machine.steps_until_armed = machine.steps_until_armed.saturating_sub(1);
        Ok(machine.steps_until_armed == 0)
    }

    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        _: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        let machine = &mut *self.ram.0.borrow_mut();
        if !self.world.fault_free.get() && self.world.one_in(400) {
            self.world.trace(|| "dirty tracking fails".to_owned());
            machine.untracked = true;
        }
        if machine.untracked {
            machine.dirty.clear();
            return Err(TrackerError::Lost.into());
        }
        pages.union_with(&machine.dirty);
        machine.dirty.clear();
        Ok(())
    }

    fn scan_dirty(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        meanwhile: &mut ProgressCallback<'_>,
    ) -> Result<ControlFlow<()>, GuestError> {
        // Occasionally simulate a full RAM comparison, during which the guest sends more packets than the socket holds.
        let usually = rarely(8, Fault::NoDrainDuringScan, 1);
        if !self.world.fault_free.get() && self.world.one_in(usually) {
            for _ in 0..self.world.below(8) {
                if meanwhile(&|into| self.receive(into)).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                self.ram.0.borrow_mut().send_burst(&self.world);
            }
        }
        let dirty = self.ram.0.borrow().dirty.clone();
        let found = self.collect_dirty(pages, &mut || ());
        if found.is_ok() && purpose == Purpose::Count && self.world.one_in(2) {
            self.ram.0.borrow_mut().dirty = dirty;
        }
        found.map(ControlFlow::Continue)
    }

    /// Varies, so that only some checkpoints have a pre-copy.
    fn compared_pages(&self) -> usize {
        self.world.below(16)
    }
}

impl RunControl for SimulatedVm {
    fn pause(&mut self) -> Result<(), GuestError> {
        self.ram.0.borrow_mut().running = false;
        Ok(())
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        let others = self.world.running();
        let node = self.ram.0.borrow().node;
        if let Some(other) = others.into_iter().find(|&other| other != node) {
            let message = format!("the guest runs on host {other} and is resumed on host {node}");
            let mut oracle = self.world.oracle.borrow_mut();
            oracle.violated(Invariant::NoSplitBrain, message);
        }
        let machine = &mut *self.ram.0.borrow_mut();
        machine.running = true;
        machine.is_incoming = false;
        let now = self.wall();
        machine.guest_events.push_back(GuestEvent::Resumed(now));
        machine.check_disks(&self.world);
        let mut oracle = self.world.oracle.borrow_mut();
        if machine.ended {
            let message = format!("the guest on host {node} was resumed after power-off");
            oracle.violated(Invariant::NoSplitBrain, message);
        }
        oracle.resumed(machine.at);
        Ok(())
    }

    fn press_power_button(&mut self) -> Result<(), GuestError> {
        // The simulated guest ignores the button and powers off at random.
        Ok(())
    }

    fn run_state(&mut self) -> Result<RunState, GuestError> {
        Ok(RunState::Healthy)
    }

    fn send_probe(&mut self) -> Result<(), GuestError> {
        Ok(())
    }

    /// The reply arrives after a random number of polls.
    fn probe_answered(&mut self) -> Result<bool, GuestError> {
        Ok(self.world.one_in(3))
    }

    fn pump_events(&mut self) -> Result<(), GuestError> {
        Ok(())
    }

    fn next_event(&mut self) -> Option<GuestEvent> {
        self.ram.0.borrow_mut().guest_events.pop_front()
    }

    fn exit_error(&mut self) -> GuestError {
        GuestError::Gone {
            pid: 1,
            how: "was killed by the simulator".to_owned(),
        }
    }

    fn time(&self) -> Option<GuestTime> {
        None
    }

    fn stopped_at(&self) -> Option<SystemTime> {
        None
    }
}

impl Devices for SimulatedVm {
    type Disks = SimulatedDisks;

    fn disks(&self) -> &SimulatedDisks {
        &self.disks
    }

    fn delays_save(&self) -> bool {
        self.world.elapsed() < self.retry_at
    }

    /// Occasionally the guest is not ready, like a Xen guest that is booting.
    fn prepare_save(&mut self, _: &mut dyn FnMut()) -> Result<SaveReadiness, GuestError> {
        let machine = &mut *self.ram.0.borrow_mut();
        if self.world.fault_free.get() || !machine.running || machine.chain % 32 != 7 {
            return Ok(SaveReadiness::Ready(Duration::ZERO));
        }
        machine.act(&self.world);
        self.retry_at = self.world.elapsed() + Duration::from_millis(5);
        Ok(SaveReadiness::Postponed)
    }

    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError> {
        let machine = &mut *self.ram.0.borrow_mut();
        machine.writing = false;
        // The guest keeps running until the vCPUs pause.
        for _ in 0..self.world.below(4) {
            machine.act(&self.world);
        }
        self.world.pass(Duration::from_micros(300));
        let fails = rarely(128, Fault::KillOnFailedCheckpoint, 16);
        let failure = (machine.chain % fails).wrapping_sub(2);
        if !self.world.fault_free.get() && failure == 0 {
            self.world
                .trace(|| format!("device state save fails on n{}", machine.node));
            return Err(save_error("xen-save-devices-state", io::ErrorKind::Other));
        }
        machine.too_long = !self.world.fault_free.get() && failure == 1;
        machine.runs_on = machine.running && after == AfterSave::Resume;
        machine.running = false;
        machine.save(&self.world);
        let runs_on = rarely(256, Fault::SendUnpausedCapture, 16);
        let dies = rarely(1024, Fault::CommitUnconfirmed, 128);
        machine.ran_on = machine.runs_on
            && !self.world.fault_free.get()
            && machine.chain.is_multiple_of(runs_on);
        machine.dying = !self.world.fault_free.get() && machine.chain % dies == 1;
        if machine.ran_on {
            machine.runs_on = false;
            machine.running = true;
            for _ in 0..self.world.below(8) {
                machine.act(&self.world);
            }
        }
        Ok(())
    }

    fn end_capture(&mut self) -> Result<(), GuestError> {
        let runs_on = {
            let machine = &mut *self.ram.0.borrow_mut();
            self.world.oracle.borrow_mut().sealed(machine.taken);
            if std::mem::take(&mut machine.ran_on) {
                self.world
                    .trace(|| format!("the guest on n{} ran during the capture", machine.node));
                return Err(GuestError::ResumedEarly { pid: 1 });
            }
            machine.writing = machine.saved.len() > PIPE_BYTES;
            !machine.writing && !machine.dying && std::mem::take(&mut machine.runs_on)
        };
        if runs_on { self.resume() } else { Ok(()) }
    }

    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError> {
        let (length, runs_on) = {
            let machine = &mut *self.ram.0.borrow_mut();
            if machine.dying {
                self.world
                    .trace(|| format!("the guest on n{} dies while it is saved", machine.node));
                (machine.running, machine.writing, machine.dead) = (false, false, true);
                // The reader sees the same EOF as after a complete save.
                into[..TORN_BYTES].copy_from_slice(&machine.saved[..TORN_BYTES]);
                return Ok(TORN_BYTES);
            }
            if std::mem::take(&mut machine.too_long) {
                self.world
                    .trace(|| format!("the state of the guest on n{} is too long", machine.node));
                let step = "reading the guest's device state";
                return Err(save_error(step, io::ErrorKind::FileTooLarge));
            }
            into[..machine.saved.len()].copy_from_slice(&machine.saved);
            let was_writing = std::mem::take(&mut machine.writing);
            let runs_on = was_writing && std::mem::take(&mut machine.runs_on);
            (machine.saved.len(), runs_on)
        };
        if runs_on {
            self.resume()?;
        }
        Ok(length)
    }

    fn confirm_state(&mut self) -> Result<(), GuestError> {
        if self.ram.0.borrow().dying {
            return Err(self.exit_error());
        }
        Ok(())
    }

    fn abort_save(&mut self) -> Result<(), GuestError> {
        if self.ram.0.borrow().dying {
            return Err(self.exit_error());
        }
        let runs_on = {
            let machine = &mut *self.ram.0.borrow_mut();
            machine.writing = false;
            std::mem::take(&mut machine.runs_on)
        };
        if runs_on { self.resume() } else { Ok(()) }
    }

    fn load(&mut self, device_state: &[u8], _: CapturedAt) -> Result<(), GuestError> {
        let machine = &mut *self.ram.0.borrow_mut();
        assert!(
            machine.is_incoming,
            "device state was loaded into a guest that is not in incoming mode"
        );
        let mut oracle = self.world.oracle.borrow_mut();
        oracle.check_medium(device_state, &machine.medium);
        match oracle.load(device_state, &machine.ram) {
            Some((stamp, expected_disks)) => {
                machine.expected_disks = expected_disks;
                (machine.at, machine.chain) = (stamp.at, stamp.chain);
                machine.is_loaded = true;
                Ok(())
            }
            None => Err(GuestError::Load {
                output: "the oracle does not know this state".to_owned(),
            }),
        }
    }
}

impl Network for SimulatedVm {
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        let machine = &mut *self.ram.0.borrow_mut();
        Ok(machine.outputs.pop_front().map(|packet| {
            let stamp = Stamp::of_packet(&packet).expect("decode the packet stamp");
            machine.taken = stamp.at.number;
            into[..packet.len()].copy_from_slice(&packet);
            packet.len()
        }))
    }

    fn deliver(&self, packet: &[u8]) -> io::Result<bool> {
        let mut machine = self.ram.0.borrow_mut();
        let has_room = machine.inputs.len() < QUEUE;
        if has_room {
            machine.inputs.push_back(packet.to_vec());
        }
        Ok(has_room)
    }

    fn announce(&mut self) -> Result<(), GuestError> {
        Ok(())
    }
}

impl Drop for SimulatedVm {
    fn drop(&mut self) {
        let node = {
            let mut machine = self.ram.0.borrow_mut();
            machine.running = false;
            machine.dead = true;
            machine.disks.die();
            machine.node
        };
        let is_current = self
            .world
            .machine(node)
            .is_some_and(|machine| Rc::ptr_eq(&machine, &self.ram.0));
        if is_current {
            self.world.put_machine(node, None);
        }
    }
}

/// Polls the random outcome of a standby or test-restore QEMU.
fn verdict(world: &World, can_be_known: bool) -> Option<Result<(), String>> {
    let is_known = can_be_known && world.one_in(2);
    let is_bad = !world.fault_free.get() && world.one_in(30);
    is_known.then(|| {
        if is_bad {
            Err("injected failure".to_owned())
        } else {
            Ok(())
        }
    })
}
