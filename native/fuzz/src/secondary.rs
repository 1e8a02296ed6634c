//! A real secondary with a mock guest, fed with frames from the fuzzer.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::mpsc::channel;

use kemari_engine::link::{Dial, Dialed, IncomingPeer};
use kemari_engine::release::Device;
use kemari_engine::role::{Engine, Ready, Secondary, StepOutcome};
use kemari_engine::spec::{Peer, Spec};
use kemari_engine::wire::{Fingerprint, FrameReader, Hello, HelloRole, limits};
use uuid::Uuid;

use crate::ports::{ManualClock, MockPorts, MockRam, READER_BYTES, Wire, engine, spec};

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

type Mocks = MockPorts<ClosedTap, NoDialer>;

/// A secondary to which a primary of generation 1 is connected.
pub struct Host {
    engine: Engine<Mocks>,
    secondary: Option<Box<Secondary<Mocks>>>,
    wire: Wire,
    pub memory: MockRam,
    /// The last test restore passed.
    pub passed: Rc<Cell<bool>>,
}

impl Host {
    pub fn new() -> Self {
        let memory = MockRam::new();
        let (wire, passed) = (Wire::default(), Rc::default());
        let mocks = Mocks::secondary(memory.clone(), Rc::clone(&passed));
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

    pub fn secondary(&self) -> &Secondary<Mocks> {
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
