//! Sends arbitrary replies with valid sequence numbers and checksums to a real primary, including the handshake reply. The
//! guest sends packets continuously.
//!
//! Output must wait for its epoch's ack on the same connection, unless no replica exists or the replica is outdated. Packets
//! must be released once and in order. The guest must not resume after a switchover or power-off. No frame may terminate the
//! engine.
//!
//! Input: records of `{ u8 kind, u8 flags, u16 length, length bytes }`. Flag bits: 0-1 compression, 2 next generation, 3
//! next epoch, 4 sequence gap, 5 previous epoch. By default a frame answers the primary's last request. Kinds from `PASS`
//! upwards are local events. A truncated final record is ignored.

mod mocks;
mod seeds;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use kemari_engine::control::{Command, PendingCommand, ReplyHandle};
use kemari_engine::guest::{GuestEvent, Ram};
use kemari_engine::release::Solo;
use kemari_engine::role::{Engine, Fatal, Primary, PrimaryBuffers, PrimaryInit, Ready};
use kemari_engine::wire::{Fingerprint, FrameKind, limits};

use self::mocks::{CheckingTap, MockDialer};
pub use self::seeds::seeds;
use crate::frames::{frame, headings};
use crate::ports::{
    GuestModel, ManualClock, MockGuest, MockPorts, MockRam, PAGES, SaveFailure, Wire, engine,
};

/// Flag: the frame names the epoch after that of the last request.
const NEXT_EPOCH: u8 = 1 << 3;
/// Advances the clock by `4 * flags` milliseconds.
const PASS: u8 = 0xf0;
/// The supervisor requests a switchover.
const DEMOTE: u8 = 0xf1;
/// The supervisor tells the primary to run unprotected.
const ENTER_SOLO: u8 = 0xf2;
/// The guest powers itself off.
const POWER_OFF: u8 = 0xf3;
/// The guest writes to page `flags`.
const WRITE: u8 = 0xf4;
/// A packet arrives from the network.
const INBOUND_PACKET: u8 = 0xf5;
/// The guest dirties `flags` pages before its next pause.
const BURST: u8 = 0xf6;
/// Limits the connection to `16 * flags` bytes per step. Zero removes the limit.
const THROTTLE: u8 = 0xf7;

/// Fails the next device state save. QEMU rejects it if `flags` is zero; otherwise the state is too large.
const FAIL_SAVE: u8 = 0xf8;

/// Duration of one engine step.
const TURN: Duration = Duration::from_millis(2);
/// Maximum steps until the primary is idle. The initial sync takes the most.
const TURNS_MAX: usize = 40;
/// Maximum records per input. Each can cost `TURNS_MAX` steps.
const FRAMES_MAX: usize = 400;
/// Maximum bytes sent per step: all of RAM plus overhead.
const OUTBOUND_BYTES: usize = 2 * PAGES * limits::PAGE_BYTES;
/// A small output buffer, so that it fills quickly.
const HOLD_BYTES: usize = 4 << 10;

type Mocks = MockPorts<CheckingTap, MockDialer>;

/// A primary of generation 1 that runs the only copy.
struct Host {
    engine: Engine<Mocks>,
    primary: Box<Primary<Mocks>>,
    clock: ManualClock,
    memory: MockRam,
    model: Rc<RefCell<GuestModel>>,
    tap: CheckingTap,
    wire: Wire,
    /// Bytes that the connection accepts per step.
    room: Option<usize>,
    commands: Sender<PendingCommand>,
    sequence: Rc<Cell<u64>>,
    /// Generation and epoch of the primary's last request.
    place: (u64, u64),
    /// The transaction in flight on this connection, and the guest's packet count at its capture.
    awaited: Option<((u64, u64), u64)>,
    /// Number of packets that may be released, or `None` without a replica.
    release_limit: Option<u64>,
    /// The secondary has said that its replica of this generation is outdated.
    outdated: Option<u64>,
    generation: u64,
    sent_kinds: Vec<u8>,
    handed_over: bool,
    ended: bool,
}

impl Host {
    fn new() -> Self {
        let (clock, model) = (ManualClock::new(), Rc::<RefCell<GuestModel>>::default());
        let (tap, wire) = (CheckingTap::default(), Wire::default());
        // The primary sends some data while the guest is paused, when allocation is forbidden.
        wire.outbound.borrow_mut().reserve(OUTBOUND_BYTES);
        let (commands, inbox) = channel();
        let sequence = Rc::<Cell<u64>>::default();
        let calling = MockDialer {
            wire: wire.clone(),
            busy: false,
            sequence: Rc::clone(&sequence),
            clock: clock.clone(),
        };
        let mut engine = engine(
            (Mocks::primary(), tap.clone(), calling),
            &clock,
            inbox,
            None,
        );
        engine.spec.limits.hold_bytes = HOLD_BYTES;
        let memory = MockRam::new();
        let guest = MockGuest::running(memory.clone(), Rc::clone(&model), clock.clone());
        let primary_buffers =
            PrimaryBuffers::new(engine.sizes, engine.spec.limits.hold_bytes, PAGES)
                .expect("allocate the primary's buffers");
        let beginning = PrimaryInit {
            fingerprint: Fingerprint::default(),
            primary_buffers,
        };
        let primary = Primary::begin(&engine, guest, Solo::cold_start(1), beginning);
        let mut host = Self {
            engine,
            primary: Box::new(primary),
            clock,
            memory,
            model,
            tap,
            wire,
            room: None,
            commands,
            sequence,
            place: (1, 1),
            awaited: None,
            release_limit: None,
            outdated: None,
            generation: 1,
            sent_kinds: Vec::new(),
            handed_over: false,
            ended: false,
        };
        host.settle(None);
        host
    }

    /// Sends one guest packet and steps the primary until it is idle. `heard` describes the frame received in the first
    /// step.
    fn settle(&mut self, mut heard: Option<(u8, (u64, u64))>) {
        let is_over = self.model.borrow().over;
        self.model.borrow_mut().sent += u64::from(!is_over);
        for _ in 0..TURNS_MAX {
            self.clock.pass(TURN);
            if !self.step(heard.take()) {
                return;
            }
        }
    }

    /// Permits the release of an epoch's packets if the ack matches the transaction in flight.
    fn note_ack(&mut self, place: (u64, u64)) {
        if let Some((_, sent)) = self.awaited.take_if(|(awaited, _)| *awaited == place) {
            self.release_limit = Some(sent);
        }
    }

    /// Runs one step. Returns whether the primary sent a frame and is still running.
    fn step(&mut self, heard: Option<(u8, (u64, u64))>) -> bool {
        match heard {
            Some((kind, place)) if kind == FrameKind::Ack as u8 => self.note_ack(place),
            Some((kind, (generation, _)))
                if kind == FrameKind::OutdateNotice as u8 && generation == self.generation =>
            {
                self.outdated = Some(generation);
            }
            _ => {}
        }
        let ready = Ready {
            link: true,
            guest: true,
            inbound: true,
            // A command would stop the packet forwarding that this target must exercise.
            commands: !self.handed_over,
            guest_events: true,
            guest_exited: false,
        };
        self.wire.room.set(self.room);
        let outcome = self.primary.step(&mut self.engine, ready);
        let (outbound, bytes) = headings(&self.wire.outbound.borrow());
        // On a throttled connection, the rest of a frame may arrive later.
        self.wire.outbound.borrow_mut().drain(..bytes);
        for (kind, place) in &outbound {
            self.note_sent(*kind, *place);
        }
        if let Some((kind, place)) = heard
            && kind == FrameKind::Ack as u8
        {
            // The primary may have finished sending the transaction before it read the ack.
            self.note_ack(place);
        }
        self.ended |= match outcome {
            Ok(next) => next.is_some(),
            Err(error) => {
                self.check_end(&error);
                true
            }
        };
        let status = self.engine.shared_status.snapshot();
        if !status.peer.connected {
            // A disconnect invalidates the pending ack and any partial frame.
            self.awaited = None;
            self.wire.outbound.borrow_mut().clear();
        }
        if status.generation > self.generation && !self.ended {
            assert_eq!(
                self.outdated,
                Some(self.generation),
                "the primary entered solo without an outdate notice"
            );
            self.generation = status.generation;
            self.release_limit = None;
        }
        let out = self.tap.out.get();
        assert!(
            self.release_limit.is_none_or(|most| out <= most),
            "output was released before its ack"
        );
        !outbound.is_empty() && !self.ended
    }

    /// The only permitted fatal error is a failed save after the first checkpoint was sent, when a failover is possible.
    fn check_end(&self, error: &Fatal) {
        let was_begun = |outbound: &&u8| **outbound == FrameKind::SyncBegin as u8;
        let since = self
            .sent_kinds
            .iter()
            .rev()
            .take_while(|outbound| !was_begun(outbound));
        let promised = since
            .into_iter()
            .any(|outbound| *outbound == FrameKind::Commit as u8);
        let save_failure = self.model.borrow().save_failed;
        assert!(
            save_failure && promised,
            "the engine terminated the only copy: {error:?}"
        );
    }

    fn note_sent(&mut self, kind: u8, place: (u64, u64)) {
        self.sent_kinds.push(kind);
        let model = &mut *self.model.borrow_mut();
        let (sent, taken) = model.at_stop;
        if kind == FrameKind::Commit as u8 {
            self.awaited = Some((place, sent));
            // Packets read before the first checkpoint are already released.
            self.release_limit.get_or_insert(taken);
        }
        let last = [FrameKind::Handover as u8, FrameKind::End as u8].contains(&kind);
        model.over |= last;
        self.handed_over |= kind == FrameKind::Handover as u8;
        let asks = [FrameKind::Commit as u8, FrameKind::Trial as u8].contains(&kind);
        if last || asks {
            self.place = place;
        }
    }

    fn feed_input(&mut self, (kind, flags): (u8, u8), payload: &[u8]) {
        let at = (
            self.place.0 + u64::from(flags >> 2 & 1),
            self.place.1 + u64::from(flags & NEXT_EPOCH > 0) - u64::from(flags >> 5 & 1),
        );
        let sequence = self.sequence.get() + u64::from(flags >> 4 & 1);
        self.sequence.set(sequence + 1);
        let bytes = frame(kind, flags & 3, at, sequence, payload);
        self.wire.inbound.borrow_mut().extend(bytes);
        // The primary rejects a frame after a sequence gap.
        self.settle((flags >> 4 & 1 == 0).then_some((kind, at)));
    }

    fn order(&self, command: Command) {
        let reply = ReplyHandle::discarding();
        self.commands
            .send(PendingCommand { command, reply })
            .expect("send the command");
    }

    fn local_event(&mut self, kind: u8, flags: u8) {
        match kind {
            PASS => self.clock.pass(Duration::from_millis(4) * flags.into()),
            DEMOTE => self.order(Command::Demote {
                timeout_ms: 500,
                swap_generation: Some(9),
            }),
            ENTER_SOLO => self.order(Command::EnterSolo {
                generation: self.generation + u64::from(flags),
                connections: None,
            }),
            POWER_OFF => {
                let model = &mut *self.model.borrow_mut();
                if !model.over {
                    model.over = true;
                    model.guest_events.push_back(GuestEvent::PoweredOff);
                }
            }
            WRITE => {
                let page = usize::from(flags) % PAGES;
                self.memory.copy_in(page * limits::PAGE_BYTES, &[flags; 70]);
                self.model.borrow_mut().dirty.push(page);
            }
            BURST => self.model.borrow_mut().burst = usize::from(flags),
            THROTTLE => self.room = (flags > 0).then_some(16 * usize::from(flags)),
            FAIL_SAVE => {
                self.model.borrow_mut().save_failure = Some(if flags == 0 {
                    SaveFailure::Refused
                } else {
                    SaveFailure::TooLarge
                });
            }
            INBOUND_PACKET => self.tap.waiting.set(self.tap.waiting.get() + 1),
            _ => {}
        }
        self.settle(None);
    }
}

pub fn run(data: &[u8]) {
    play(data);
}

/// Runs the input and returns the final host.
fn play(data: &[u8]) -> Host {
    let (mut host, mut rest, mut frames) = (Host::new(), data, 0);
    while !host.ended
        && frames < FRAMES_MAX
        && let [kind, flags, low, high, payload @ ..] = rest
    {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let Some((payload, later)) = payload.split_at_checked(length) else {
            break;
        };
        rest = later;
        frames += 1;
        if *kind >= PASS {
            host.local_event(*kind, *flags);
        } else {
            host.feed_input((*kind, *flags), payload);
        }
    }
    host
}
