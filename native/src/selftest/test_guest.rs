//! The test guest in a QEMU that this process controls through the engine's VM interface.

use std::error::Error;
use std::time::{Duration, Instant};

use kemari_guest_clock::HEADER_BYTES;
use kemari_selftest_guest::{
    Load, MESSAGE_BYTES, PORT, PageWrites, Request, STATUS, STATUS_BYTES, Status,
};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::results::{Blame, Check, Failure, Outcome};
use super::wait::GUEST_TIMEOUT;
use crate::guest::dirty::TrackerError;
use crate::guest::qemu::Guest;
use crate::guest::qemu::machine::ram_blocks::RamBlockError;
use crate::guest::{AfterSave, Devices, GuestError, Network, Platform, RunControl, Start};
use crate::limits::{DEVICE_STATE_MAX_BYTES, PACKET_MAX_BYTES};
use crate::spec::Spec;
use crate::support::interfaces::{frame_of, packet_of};
use crate::support::report::chain;
use crate::support::wake::Wake;

/// Offsets in a frame with a UDP datagram.
const ETHERTYPE: usize = 12;
const DESTINATION_PORT: usize = 36;
const PAYLOAD: usize = 42;

pub(super) struct TestGuest {
    pub(super) guest: Guest,
    /// How long QEMU took to start.
    pub(super) start_time: Duration,
    /// The buffer for the device state.
    pub(super) state: Vec<u8>,
    /// The number of the last request.
    sequence: u32,
}

impl TestGuest {
    /// Starts QEMU, with the guest paused.
    pub(super) fn start(spec: &Spec, platform: &Platform, how: Start) -> Outcome<Self> {
        let (started, wake) = (Instant::now(), Wake::new().blame(Check::Start)?);
        Ok(Self {
            guest: Guest::start(spec, platform, how, wake)
                .map_err(|error| start_failure(&error))?,
            start_time: started.elapsed(),
            state: vec![0; DEVICE_STATE_MAX_BYTES],
            sequence: 0,
        })
    }

    pub(super) fn boot(spec: &Spec, platform: &Platform) -> Outcome<Self> {
        let mut test = Self::start(spec, platform, Start::Cold)?;
        test.resume()?;
        Ok(test)
    }

    pub(super) fn resume(&mut self) -> Outcome {
        self.guest.resume().blame(Check::Qmp)
    }

    pub(super) fn status(&self) -> Status {
        let mut bytes = [0; STATUS_BYTES];
        self.guest.ram.copy_out(STATUS, &mut bytes);
        Status::decode(&bytes)
    }

    pub(super) fn byte(&self, address: usize) -> u8 {
        let mut byte = [0];
        self.guest.ram.copy_out(address, &mut byte);
        byte[0]
    }

    /// Takes a checkpoint and returns its device state. `capture` runs while the guest is paused.
    pub(super) fn save(
        &mut self,
        after: AfterSave,
        capture: impl FnOnce(&mut Self) -> Outcome,
    ) -> Outcome<Vec<u8>> {
        while self.guest.next_event().is_some() {}
        self.guest.stop_and_save(after).blame(Check::Qmp)?;
        capture(self)?;
        self.guest.end_capture().blame(Check::Qmp)?;
        let length = (self.guest.read_device_state(&mut self.state)).blame(Check::Qmp)?;
        self.guest.confirm_state().blame(Check::Qmp)?;
        Ok(self.state[..length].to_vec())
    }

    /// Sends the next request and returns its number. The guest ignores the addresses and the checksums.
    pub(super) fn send(&mut self, load: Load) -> Outcome<u32> {
        self.sequence += 1;
        let sequence = self.sequence;
        let mut bytes = [0; HEADER_BYTES + PAYLOAD + MESSAGE_BYTES];
        let frame = &mut bytes[HEADER_BYTES..];
        frame[ETHERTYPE..][..2].copy_from_slice(&0x0800_u16.to_be_bytes());
        frame[DESTINATION_PORT..][..2].copy_from_slice(&PORT.to_be_bytes());
        let request = Request {
            sequence,
            load,
            pages: PageWrites::default(),
        };
        frame[PAYLOAD..].copy_from_slice(&request.encode());
        (self.guest.deliver(&packet_of(0, &bytes))).blame(Check::Tap)?;
        Ok(sequence)
    }

    /// Waits for the next reply and returns the number of its request.
    pub(super) fn receive(&self) -> Outcome<Option<u32>> {
        let net = self.guest.net();
        let timeout = Timespec::try_from(GUEST_TIMEOUT).blame(Check::Tap)?;
        poll(&mut [PollFd::new(&net, PollFlags::IN)], Some(&timeout)).blame(Check::Tap)?;
        let mut packet = vec![0; PACKET_MAX_BYTES];
        let length = self.guest.receive(&mut packet).blame(Check::Tap)?;
        Ok(length.and_then(|length| {
            let (_, frame) = frame_of(&packet[..length])?;
            Some(Request::decode_reply(frame.get(PAYLOAD..)?)?.0)
        }))
    }

    /// Sends a request and waits for its reply.
    pub(super) fn exchange(&mut self, load: Load) -> Outcome {
        let sequence = self.send(load)?;
        if self.receive()? == Some(sequence) {
            return Ok(());
        }
        Err(Check::Tap.failure(format!("the guest did not answer request {sequence}")))
    }
}

/// Attributes a failed start to the assumption that explains it.
fn start_failure(error: &GuestError) -> Failure {
    // QEMU's own message wraps the engine's error.
    let inner = error.source().and_then(|source| source.downcast_ref());
    let check = match inner.unwrap_or(error) {
        GuestError::Preload { .. } => Check::Preload,
        GuestError::Tracker(TrackerError::Mapping { .. })
        | GuestError::RamBlock(RamBlockError::Video { .. }) => Check::VideoMemory,
        GuestError::Call { step, .. } if step.contains("privileges") => Check::Privileges,
        _ => Check::Start,
    };
    check.failure(chain(error))
}
