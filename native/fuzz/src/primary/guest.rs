//! A mock guest that is always busy.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::SystemTime;

use kemari_engine::clock::Clock;
use kemari_engine::guest::pages::PageSet;
use kemari_engine::guest::qemu::qmp::QmpError;
use kemari_engine::guest::{
    AfterSave, CapturedAt, Devices, GuestError, GuestEvent, GuestTime, Memory, Network, Ram,
    RunControl, RunState, Vm,
};
use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::spec::Spec;
use kemari_engine::wire::Fingerprint;

use super::pauses::Pauses;
use crate::ports::{IdleDisk, ManualClock, MockRam, PAGES};

/// The mock guest's state.
#[derive(Default)]
pub(super) struct GuestModel {
    /// Packets sent by the guest. `taken` counts those that the engine has read.
    pub(super) sent: u64,
    pub(super) taken: u64,
    /// `(sent, taken)` at the last pause.
    pub(super) at_stop: (u64, u64),
    pub(super) dirty: Vec<usize>,
    /// Pages to dirty before the next pause.
    pub(super) burst: usize,
    pub(super) guest_events: VecDeque<GuestEvent>,
    pub(super) pauses: Pauses,
    /// The failure to inject into the next save.
    pub(super) save_failure: Option<SaveFailure>,
    /// The last save failed.
    pub(super) save_failed: bool,
    /// The guest is stopped permanently.
    pub(super) over: bool,
    /// The guest must resume after the capture.
    runs_on: bool,
}

impl GuestModel {
    /// Writes incompressible data to scattered pages.
    fn write_burst(&mut self, memory: &mut MockRam) {
        for number in 0..std::mem::take(&mut self.burst).min(PAGES) {
            let page = number * STRIDE % PAGES;
            let mut word = self.sent * PAGES as u64 + page as u64;
            let noise = [0; PAGE_BYTES].map(|_: u8| {
                word = word.wrapping_mul(MULTIPLIER).wrapping_add(INCREMENT);
                word.to_le_bytes()[7]
            });
            memory.copy_in(page * PAGE_BYTES, &noise);
            self.dirty.push(page);
        }
    }
}

/// How an attempt to save a guest's state fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SaveFailure {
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

/// A guest that is already running.
pub(super) struct BusyGuest {
    pub(super) memory: MockRam,
    pub(super) disks: IdleDisk,
    pub(super) model: Rc<RefCell<GuestModel>>,
    pub(super) clock: ManualClock,
}

impl BusyGuest {
    /// Emits QEMU's `RESUME` event.
    fn emit_resumed(&self) {
        let since = self.clock.wall().duration_since(SystemTime::UNIX_EPOCH);
        let at = since.expect("after 1970");
        let mut model = self.model.borrow_mut();
        model.guest_events.push_back(GuestEvent::Resumed(at));
    }
}

impl Vm for BusyGuest {
    fn fingerprint(&self, _: &Spec) -> Result<Fingerprint, GuestError> {
        Ok(Fingerprint::default())
    }

    fn pid(&self) -> u32 {
        1
    }
}

impl Memory for BusyGuest {
    type Ram = MockRam;

    fn pages(&self) -> usize {
        PAGES
    }

    fn ram(&self) -> &MockRam {
        &self.memory
    }

    fn ram_mut(&mut self) -> &mut MockRam {
        unreachable!("a primary must not write to guest RAM")
    }

    fn track(&mut self) -> Result<(), GuestError> {
        self.model.borrow_mut().dirty.clear();
        Ok(())
    }

    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        _: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        let model = &mut *self.model.borrow_mut();
        for page in model.dirty.drain(..) {
            pages.insert(page..page + 1);
        }
        model.pauses.pages = pages.count();
        Ok(())
    }
}

impl RunControl for BusyGuest {
    fn pause(&mut self) -> Result<(), GuestError> {
        Ok(())
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        assert!(
            !self.model.borrow().over,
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
        self.model.borrow_mut().guest_events.pop_front()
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

impl Devices for BusyGuest {
    type Disks = IdleDisk;

    fn disks(&self) -> &IdleDisk {
        &self.disks
    }

    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError> {
        let model = &mut *self.model.borrow_mut();
        model.save_failed = model.save_failure == Some(SaveFailure::Refused);
        if model.save_failed {
            model.save_failure = None;
            return Err(GuestError::Qmp(QmpError::Refused {
                command: "xen-save-devices-state",
                description: "State blocked by a device".to_owned(),
            }));
        }
        model.write_burst(&mut self.memory);
        model.runs_on = after == AfterSave::Resume;
        model.at_stop = (model.sent, model.taken);
        model.pauses.begin();
        Ok(())
    }

    fn end_capture(&mut self) -> Result<(), GuestError> {
        self.model.borrow_mut().pauses.end();
        let runs_on = std::mem::take(&mut self.model.borrow_mut().runs_on);
        if runs_on {
            self.emit_resumed();
        }
        Ok(())
    }

    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError> {
        let model = &mut *self.model.borrow_mut();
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
        Ok(())
    }

    fn abort_save(&mut self) -> Result<(), GuestError> {
        Ok(())
    }

    fn load(&mut self, _: &[u8], _: CapturedAt) -> Result<(), GuestError> {
        unreachable!("the guest is already running")
    }
}

impl Network for BusyGuest {
    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        let model = &mut *self.model.borrow_mut();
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
        unreachable!("the guest is already running")
    }
}
