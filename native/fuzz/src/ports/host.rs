//! The mock host of both roles.

use std::cell::Cell;
use std::io;
use std::marker::PhantomData;
use std::rc::Rc;

use kemari_engine::checkpoint::ScrubPace;
use kemari_engine::guest::{GuestError, Start, TestRestore};
use kemari_engine::link::Dial;
use kemari_engine::release::Device;
use kemari_engine::role::{BufferSizes, Ports};
use kemari_engine::spec::Spec;
use kemari_engine::wire::Fingerprint;
use kemari_engine::wire::references::Key;

use super::guest::MockGuest;
use super::{ManualClock, MockRam, NoStandby, OneShotListener, STATE_MAX_BYTES, Wire};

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

/// Ports with the TAP device `T` and the dialer `D`.
pub struct MockPorts<T, D> {
    /// The replica's RAM, and whether the last test restore passed. A primary has neither.
    secondary: Option<(MockRam, Rc<Cell<bool>>)>,
    devices: PhantomData<(T, D)>,
}

impl<T, D> MockPorts<T, D> {
    pub fn primary() -> Self {
        Self {
            secondary: None,
            devices: PhantomData,
        }
    }

    pub fn secondary(memory: MockRam, passed: Rc<Cell<bool>>) -> Self {
        Self {
            secondary: Some((memory, passed)),
            devices: PhantomData,
        }
    }
}

impl<T: Device, D: Dial<Wire>> Ports for MockPorts<T, D> {
    type Vm = MockGuest;
    type Clock = ManualClock;
    type Device = T;
    type Transport = Wire;
    type Dialer = D;
    type Accept = OneShotListener;
    type TestRestore = Parity;
    type Standby = NoStandby;

    fn start_guest(&self, _: &Spec, how: Start) -> Result<MockGuest, GuestError> {
        assert!(matches!(how, Start::Incoming));
        let (memory, _) = (self.secondary.as_ref()).expect("a primary starts no guest");
        Ok(MockGuest::incoming(memory.clone()))
    }
    fn start_test_restore(&self, _: &Spec, _: &MockGuest) -> Result<Parity, GuestError> {
        let (memory, passed) =
            (self.secondary.clone()).expect("a primary never runs a test restore");
        passed.set(false);
        Ok(Parity {
            memory,
            loaded: None,
            polls: 0,
            passed,
        })
    }
    fn start_standby(
        &self,
        _: &Spec,
        _: &MockGuest,
        _: &Fingerprint,
        _: BufferSizes,
    ) -> Result<NoStandby, GuestError> {
        Ok(NoStandby)
    }
    /// The digests fit, and a larger staging area does not.
    fn has_spare_memory(&self, bytes: usize) -> bool {
        bytes < 16 << 10
    }

    fn reference_key(&self) -> Option<Key> {
        Some(super::REFERENCE_KEY)
    }

    fn has_memory(&self, _: usize) -> bool {
        true
    }

    fn scrub_pace(&self) -> ScrubPace {
        ScrubPace::Fixed(0)
    }

    fn flush_bridge_fdb(&self, _: &str) -> io::Result<()> {
        Ok(())
    }
}
