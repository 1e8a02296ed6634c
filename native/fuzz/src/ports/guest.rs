//! The mock guest of both roles.

use std::cell::{RefCell, RefMut};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::SystemTime;

use kemari_engine::guest::qemu::qmp::QmpError;
use kemari_engine::guest::{
    AfterSave, CapturedAt, Devices, GuestError, GuestEvent, GuestTime, Memory, Network, RunControl,
    RunState, Vm,
};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::spec::Spec;
use kemari_engine::support::clock::Clock;
use kemari_engine::support::page_set::PageSet;
use kemari_engine::wire::Fingerprint;

use super::pauses::Pauses;
use super::{IdleDisk, ManualClock, MockRam, PAGES};

/// The mock guest's state.
#[derive(Default)]
pub struct GuestModel {
    /// Packets sent by the guest. `taken` counts those that the engine has read.
    pub sent: u64,
    pub taken: u64,
    /// `(sent, taken)` at the last pause.
    pub at_stop: (u64, u64),
    pub dirty: Vec<usize>,
    /// Pages to dirty before the next pause.
    pub burst: usize,
    pub guest_events: VecDeque<GuestEvent>,
    pub pauses: Pauses,
    /// The failure to inject into the next save.
    pub save_failure: Option<SaveFailure>,
    /// The last save failed.
    pub save_failed: bool,
    /// The guest is stopped permanently.
    pub over: bool,
    /// The guest must resume after the capture.
    runs_on: bool,
}

impl GuestModel {
    /// Writes incompressible data to scattered pages.
    fn write_burst(&mut self, memory: &MockRam) {
        for number in 0..std::mem::take(&mut self.burst).min(PAGES) {
            let page = number * STRIDE % PAGES;
            let mut word = self.sent * PAGES as u64 + page as u64;
            let noise = [0; PAGE_BYTES].map(|_: u8| {
                word = word.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT);
                word.to_le_bytes()[7]
            });
            memory.0.borrow_mut()[page * PAGE_BYTES..][..PAGE_BYTES].copy_from_slice(&noise);
            self.dirty.push(page);
        }
    }
}

/// How an attempt to save a guest's state fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SaveFailure {
    /// QEMU rejects the command, and the guest keeps running.
    Refused,
    /// The device state exceeds the buffer.
    TooLarge,
}

/// Stride between dirtied pages. Consecutive writes are not adjacent, and the sequence covers every page.
const STRIDE: usize = 5;
/// Multiplier of Knuth's MMIX linear congruential generator.
const MULTIPLIER: u64 = 6_364_136_223_846_793_005;
/// Increment of the same generator.
const INCREMENT: u64 = 1_442_695_040_888_963_407;

/// A guest that either runs and is always busy, or waits for a state and must never run.
pub struct MockGuest {
    memory: MockRam,
    disks: IdleDisk,
    running: Option<(Rc<RefCell<GuestModel>>, ManualClock)>,
}

impl MockGuest {
    pub fn running(memory: MockRam, model: Rc<RefCell<GuestModel>>, clock: ManualClock) -> Self {
        Self {
            running: Some((model, clock)),
            ..Self::incoming(memory)
        }
    }

    pub fn incoming(memory: MockRam) -> Self {
        Self {
            memory,
            disks: IdleDisk::new(),
            running: None,
        }
    }

    /// Every operation that needs a running guest calls this.
    fn expect_running(&self) -> &(Rc<RefCell<GuestModel>>, ManualClock) {
        (self.running.as_ref()).expect("a secondary never runs its guest")
    }

    fn model(&self) -> RefMut<'_, GuestModel> {
        self.expect_running().0.borrow_mut()
    }

    /// Emits QEMU's `RESUME` event.
    fn emit_resumed(&self) {
        let (_, clock) = self.expect_running();
        let since = clock.wall().duration_since(SystemTime::UNIX_EPOCH);
        let at = since.expect("after 1970");
        let mut model = self.model();
        model.guest_events.push_back(GuestEvent::Resumed(at));
    }
}

impl Vm for MockGuest {
    fn fingerprint(&self, _: &Spec) -> Result<Fingerprint, GuestError> {
        Ok(Fingerprint::default())
    }

    fn pid(&self) -> u32 {
        1
    }
}

impl kemari_engine::guest::Drives for MockGuest {}

impl Memory for MockGuest {
    type Ram = MockRam;

    fn pages(&self) -> usize {
        PAGES
    }

    fn ram(&self) -> &MockRam {
        &self.memory
    }

    fn ram_mut(&mut self) -> &mut MockRam {
        assert!(
            self.running.is_none(),
            "a primary must not write to guest RAM"
        );
        &mut self.memory
    }

    fn track(&mut self) -> Result<(), GuestError> {
        self.model().dirty.clear();
        Ok(())
    }

    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        _: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        let model = &mut *self.model();
        for page in model.dirty.drain(..) {
            pages.insert(page..page + 1);
        }
        model.pauses.pages = pages.count();
        Ok(())
    }
}

impl RunControl for MockGuest {
    fn pause(&mut self) -> Result<(), GuestError> {
        self.expect_running();
        Ok(())
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        assert!(
            !self.model().over,
            "a permanently stopped guest was resumed"
        );
        self.emit_resumed();
        Ok(())
    }

    fn press_power_button(&mut self) -> Result<(), GuestError> {
        unreachable!("the fuzzer never sends this command")
    }

    fn run_state(&mut self) -> Result<RunState, GuestError> {
        unreachable!("the fuzzer never sends this command")
    }

    fn pump_events(&mut self) -> Result<(), GuestError> {
        Ok(())
    }

    fn next_event(&mut self) -> Option<GuestEvent> {
        let (model, _) = self.running.as_ref()?;
        model.borrow_mut().guest_events.pop_front()
    }

    fn exit_error(&mut self) -> GuestError {
        unreachable!("the mock guest never exits")
    }

    fn time(&self) -> Option<GuestTime> {
        None
    }

    fn stopped_at(&self) -> Option<SystemTime> {
        None
    }
}

impl Devices for MockGuest {
    type Disks = IdleDisk;

    fn disks(&self) -> &IdleDisk {
        &self.disks
    }

    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError> {
        let model = &mut *self.model();
        model.save_failed = model.save_failure == Some(SaveFailure::Refused);
        if model.save_failed {
            model.save_failure = None;
            return Err(GuestError::Qmp(QmpError::Refused {
                command: "xen-save-devices-state",
                description: "State blocked by a device".to_owned(),
            }));
        }
        model.write_burst(&self.memory);
        model.runs_on = after == AfterSave::Resume;
        model.at_stop = (model.sent, model.taken);
        model.pauses.begin();
        Ok(())
    }

    fn end_capture(&mut self) -> Result<(), GuestError> {
        self.model().pauses.end();
        let runs_on = std::mem::take(&mut self.model().runs_on);
        if runs_on {
            self.emit_resumed();
        }
        Ok(())
    }

    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError> {
        let model = &mut *self.model();
        model.save_failed = model.save_failure.take().is_some();
        if model.save_failed {
            return Err(GuestError::Call {
                step: "reading the guest's device state",
                source: io::ErrorKind::FileTooLarge.into(),
            });
        }
        into[..90].fill(7);
        into[..8].copy_from_slice(&model.sent.to_le_bytes());
        Ok(90)
    }

    fn confirm_state(&mut self) -> Result<(), GuestError> {
        self.expect_running();
        Ok(())
    }

    fn abort_save(&mut self) -> Result<(), GuestError> {
        self.expect_running();
        Ok(())
    }

    fn load(&mut self, _: &[u8], _: CapturedAt) -> Result<(), GuestError> {
        unreachable!("a frame must not promote the replica")
    }
}

impl Network for MockGuest {
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        if self.running.is_none() {
            return Ok(None);
        }
        let model = &mut *self.model();
        if model.taken == model.sent {
            return Ok(None);
        }
        into[..8].copy_from_slice(&model.taken.to_le_bytes());
        model.taken += 1;
        Ok(Some(60))
    }

    fn deliver(&self, _: &[u8]) -> io::Result<bool> {
        Ok(true)
    }

    fn announce(&mut self) -> Result<(), GuestError> {
        unreachable!("a frame must not promote the replica")
    }
}
