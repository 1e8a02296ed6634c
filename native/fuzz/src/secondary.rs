//! A real secondary with a mock guest, fed with frames from the fuzzer.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::mpsc::channel;
use std::time::SystemTime;

use kemari_engine::guest::pages::PageSet;
use kemari_engine::guest::{
    AfterSave, CapturedAt, Devices, GuestError, GuestEvent, GuestTime, Memory, Network, RunControl,
    RunState, Start, TestRestore, Vm,
};
use kemari_engine::link::{Dial, Dialed, IncomingPeer};
use kemari_engine::release::Device;
use kemari_engine::role::{BufferSizes, Engine, Ports, Ready, Secondary, StepOutcome};
use kemari_engine::spec::{Peer, Spec};
use kemari_engine::wire::{Fingerprint, FrameReader, Hello, HelloRole, limits};
use uuid::Uuid;

use crate::ports::{
    IdleDisk, ManualClock, MockRam, NoStandby, OneShotListener, PAGES, READER_BYTES,
    STATE_MAX_BYTES, Wire, engine, spec,
};

/// A guest that waits for a state and never runs.
pub struct IncomingGuest(MockRam, IdleDisk);

impl Vm for IncomingGuest {
    fn fingerprint(&self, _: &Spec) -> Result<Fingerprint, GuestError> {
        Ok(Fingerprint::default())
    }

    fn pid(&self) -> u32 {
        1
    }
}

impl Memory for IncomingGuest {
    type Ram = MockRam;

    fn pages(&self) -> usize {
        PAGES
    }

    fn ram(&self) -> &MockRam {
        &self.0
    }

    fn ram_mut(&mut self) -> &mut MockRam {
        &mut self.0
    }

    fn track(&mut self) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }

    fn collect_dirty(&mut self, _: &mut PageSet, _: &mut dyn FnMut()) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }
}

impl RunControl for IncomingGuest {
    fn pause(&mut self) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        unreachable!("a frame must not resume the guest")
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
        None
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

impl Devices for IncomingGuest {
    type Disks = IdleDisk;

    fn disks(&self) -> &IdleDisk {
        &self.1
    }

    fn stop_and_save(&mut self, _: AfterSave) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }

    fn end_capture(&mut self) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }

    fn read_device_state(&mut self, _: &mut [u8]) -> Result<usize, GuestError> {
        unreachable!("a secondary never runs its guest")
    }

    fn confirm_state(&mut self) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }

    fn abort_save(&mut self) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }

    fn load(&mut self, _: &[u8], _: CapturedAt) -> Result<(), GuestError> {
        unreachable!("a frame must not promote the replica")
    }
}

impl Network for IncomingGuest {
    fn receive(&self, _: &mut [u8]) -> io::Result<Option<usize>> {
        Ok(None)
    }

    fn deliver(&self, _: &[u8]) -> io::Result<bool> {
        Ok(true)
    }

    fn announce(&mut self) -> Result<(), GuestError> {
        unreachable!("a secondary never runs its guest")
    }
}

/// A test restore that completes at the second poll. It passes if the state has an even length.
pub struct Parity {
    memory: MockRam,
    loaded: Option<(Vec<u8>, Vec<u8>)>,
    polls: u8,
    passed: Rc<Cell<bool>>,
}

impl TestRestore for Parity {
    fn load(&mut self, device_state: Vec<u8>) {
        assert!(device_state.len() <= STATE_MAX_BYTES && self.loaded.is_none());
        self.loaded = Some((device_state, self.memory.0.borrow().clone()));
    }
    fn verdict(&mut self) -> Option<Result<(), String>> {
        let (state, ram) = self.loaded.as_ref()?;
        assert!(
            *ram == *self.memory.0.borrow(),
            "RAM changed during a test restore"
        );
        self.polls += 1;
        let is_good = state.len() % 2 == 0;
        (self.polls == 2).then(|| {
            self.passed.set(is_good);
            if is_good {
                Ok(())
            } else {
                Err("odd".to_owned())
            }
        })
    }
}

/// A TAP device that panics on any output.
pub struct ClosedTap;

impl Device for ClosedTap {
    fn name(&self, _: &[u8]) -> &'static str {
        "shut"
    }
    fn send(&self, _: &[u8]) -> io::Result<()> {
        panic!("the secondary released a packet")
    }
    fn receive(&self, _: &mut [u8]) -> io::Result<Option<usize>> {
        Ok(None)
    }
}

/// A stub, because a secondary never dials.
pub struct NoDialer;

impl Dial<Wire> for NoDialer {
    fn is_busy(&self) -> bool {
        false
    }
    fn dial(&mut self, _: &Spec, _: &Peer, _: Hello) {
        unreachable!("a secondary must not dial")
    }
    fn result(&mut self) -> Option<Dialed<Wire>> {
        None
    }
}

/// The secondary's mock ports.
pub struct MockPorts {
    memory: MockRam,
    passed: Rc<Cell<bool>>,
}

impl Ports for MockPorts {
    type Vm = IncomingGuest;
    type Clock = ManualClock;
    type Device = ClosedTap;
    type Transport = Wire;
    type Dialer = NoDialer;
    type Accept = OneShotListener;
    type TestRestore = Parity;
    type Standby = NoStandby;

    fn start_guest(&self, _: &Spec, how: Start) -> Result<IncomingGuest, GuestError> {
        assert!(matches!(how, Start::Incoming));
        Ok(IncomingGuest(self.memory.clone(), IdleDisk::new()))
    }
    fn start_test_restore(&self, _: &Spec, guest: &IncomingGuest) -> Result<Parity, GuestError> {
        self.passed.set(false);
        Ok(Parity {
            memory: guest.0.clone(),
            loaded: None,
            polls: 0,
            passed: Rc::clone(&self.passed),
        })
    }
    fn start_standby(
        &self,
        _: &Spec,
        _: &IncomingGuest,
        _: &Fingerprint,
        _: BufferSizes,
    ) -> Result<NoStandby, GuestError> {
        Ok(NoStandby)
    }

    fn flush_bridge_fdb(&self, _: &str) -> io::Result<()> {
        Ok(())
    }
}

/// A secondary to which a primary of generation 1 is connected.
pub struct Host {
    engine: Engine<MockPorts>,
    secondary: Option<Box<Secondary<MockPorts>>>,
    wire: Wire,
    pub memory: MockRam,
    /// The last test restore passed.
    pub passed: Rc<Cell<bool>>,
}

impl Host {
    pub fn new() -> Self {
        let memory = MockRam::new();
        let (wire, passed) = (Wire::default(), Rc::default());
        let mocks = MockPorts {
            memory: memory.clone(),
            passed: Rc::clone(&passed),
        };
        let (_, commands) = channel();
        let caller = IncomingPeer::new(
            wire.opened(FrameReader::with_capacity(READER_BYTES)),
            greeting(),
        );
        let mut engine = engine(
            (mocks, ClosedTap, NoDialer),
            &ManualClock::new(),
            commands,
            Some(caller),
        );
        let secondary = Secondary::start(&engine, None).expect("start the secondary");
        let ready = Ready {
            commands: true,
            ..Ready::default()
        };
        let Ok(StepOutcome::Stay(secondary)) = Box::new(secondary).step(&mut engine, ready) else {
            panic!("the secondary left its role without a command");
        };
        wire.outbound.borrow_mut().clear();
        Self {
            engine,
            secondary: Some(secondary),
            wire,
            memory,
            passed,
        }
    }

    pub fn secondary(&self) -> &Secondary<MockPorts> {
        self.secondary.as_deref().expect("the secondary is running")
    }

    /// Feeds `bytes` to the secondary and returns its replies.
    pub fn feed_input(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.wire.inbound.borrow_mut().extend(bytes);
        let ready = Ready {
            link: true,
            commands: true,
            ..Ready::default()
        };
        let secondary = self.secondary.take().expect("the secondary is running");
        match secondary.step(&mut self.engine, ready) {
            Ok(StepOutcome::Stay(secondary)) => self.secondary = Some(secondary),
            _ => panic!("a frame terminated the secondary"),
        }
        std::mem::take(&mut *self.wire.outbound.borrow_mut())
    }
}

/// The primary's `Hello`.
fn greeting() -> Hello {
    let spec = spec();
    Hello {
        protocol: limits::PROTOCOL_MIN,
        protocol_max: Some(limits::PROTOCOL_MAX),
        resource: spec.resource,
        vm_uuid: spec.machine.uuid,
        node: "n2".to_owned(),
        engine_id: Uuid::max(),
        engine_version: String::new(),
        role: HelloRole::Primary,
        generation: 1,
        acked_epoch: 0,
        fingerprint: Fingerprint::default(),
        kernel: None,
        cpu: None,
    }
}
