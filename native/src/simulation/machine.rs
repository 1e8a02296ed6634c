//! A simulated guest. It writes pages, receives packets, and sends packets stamped with its logical time.

mod backups;
mod copies;
mod disks;
mod vm;

use std::collections::VecDeque;
use std::rc::Rc;

use super::invariant::Invariant;
use super::oracle::Capture;
use super::outputs::TcpSegment;
use super::stamp::{Moment, STAMP_BYTES, Stamp, mix};
use super::world::World;
use crate::checkpoint::Flush;
use crate::disk::Storage;
use crate::guest::{GuestEvent, Start};
use crate::limits::PAGE_BYTES;
use crate::output_buffer::test_packets::Tcp;
use crate::support::fault::{Fault, rarely};
use crate::support::page_set::PageSet;

pub(super) use self::copies::DiskCopy;
pub(super) use self::disks::{Contents, EMPTY_DISKS, SimulatedDisks};
pub(super) use self::vm::{
    SimulatedStandby, SimulatedStart, SimulatedTestRestore, SimulatedVm, medium_after, medium_in,
};

/// Capacity of each guest queue, in packets.
const QUEUE: usize = 48;

#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
/// The guest's state. It exists as long as its engine references it.
pub(super) struct Machine {
    pub(super) node: usize,
    pub(super) at: Moment,
    chain: u64,
    pub(super) running: bool,
    /// The guest was killed, and the engine has not noticed yet.
    pub(super) dead: bool,
    pub(super) ram: Vec<u8>,
    /// The engine has written to RAM since the last oracle check.
    pub(super) written_to: bool,
    disks: Rc<SimulatedDisks>,
    /// The disk contents that the guest expects to read.
    expected_disks: Contents,
    /// The medium in the CD-ROM drive.
    medium: String,
    dirty: PageSet,
    outputs: VecDeque<Vec<u8>>,
    /// The sequence number of the next TCP segment.
    sequence: u32,
    /// Logical time of the last packet that the engine has read.
    taken: u64,
    pub(super) inputs: VecDeque<Vec<u8>>,
    guest_events: VecDeque<GuestEvent>,
    saved: Vec<u8>,
    is_incoming: bool,
    /// The incoming device state is loaded.
    is_loaded: bool,
    /// The guest must resume after the current save.
    runs_on: bool,
    /// The guest resumed during the capture, because its device state was too short to block QEMU on the pipe.
    ran_on: bool,
    /// The saved device state exceeds the size limit.
    too_long: bool,
    /// QEMU will die during the current save.
    pub(super) dying: bool,
    /// QEMU is blocked on the full device state pipe until the engine reads it.
    pub(super) writing: bool,
    /// Dirty tracking is inactive.
    untracked: bool,
    /// Steps until dirty tracking is fully armed.
    steps_until_armed: usize,
    /// The guest has powered off.
    ended: bool,
}

/// Inverse probability of a power-off. Faults that need a power-off make it more likely.
fn power_off_interval() -> usize {
    rarely(
        rarely(6, Fault::ResumePoweredOffGuest, 1),
        Fault::SyncPoweredOffGuest,
        1,
    )
}

impl Machine {
    /// Whether this host has acknowledged disk writes that it has not stored.
    pub(super) fn is_storing_epoch(&self) -> bool {
        self.disks.copying.borrow().has_queued_epoch()
    }

    fn new(world: &Rc<World>, node: usize, start: Start) -> Self {
        let at = world.oracle.borrow_mut().boot();
        let disks = SimulatedDisks::new(world, node, start == Start::Cold);
        Self {
            node,
            at,
            chain: at.timeline,
            running: false,
            dead: false,
            ram: vec![0; world.pages * PAGE_BYTES],
            written_to: false,
            expected_disks: disks.read(),
            disks: Rc::new(disks),
            medium: world.media[node].borrow().clone(),
            dirty: PageSet::new(world.pages),
            outputs: VecDeque::new(),
            sequence: u32::MAX - 5000,
            taken: 0,
            inputs: VecDeque::new(),
            guest_events: VecDeque::new(),
            saved: Vec::new(),
            is_incoming: start == Start::Incoming,
            is_loaded: false,
            runs_on: false,
            ran_on: false,
            too_long: false,
            dying: false,
            writing: false,
            untracked: true,
            steps_until_armed: 0,
            ended: false,
        }
    }

    /// The guest's position in its history, or `None` while it waits for incoming state.
    pub(super) fn place(&self) -> Option<Moment> {
        (!self.is_incoming || self.is_loaded).then_some(self.at)
    }

    /// Makes dirty tracking fail until it is restarted.
    pub(super) fn lose_tracking(&mut self) {
        self.untracked = true;
    }

    /// Performs one random guest action.
    pub(super) fn act(&mut self, world: &World) {
        if !self.running {
            return;
        }
        self.at.number += 1;
        let kind = world.below(100);
        self.chain = mix(self.chain, self.at.number);
        match kind {
            0..=36 => self.write(world),
            37..=44 => self.read_disk(world),
            45..=54 => {
                self.check_disks(world);
                if self.chain.is_multiple_of(5) {
                    self.disks.back_up();
                }
                let had_flush = self.disks.has_buffered_flush();
                self.disks
                    .act(self.chain, &self.ram, &mut self.expected_disks);
                let is_first_flush = self.disks.has_buffered_flush() && !had_flush;
                if is_first_flush && world.compare == Some(Flush::Strict) {
                    world.oracle.borrow_mut().log_strict_flush(self.at);
                }
            }
            55..=79 => self.send(world),
            80..=98 => {
                if let Some(input) = self.inputs.pop_front() {
                    let digest = input.iter().fold(0, |sum, &byte| mix(sum, u64::from(byte)));
                    self.chain = mix(self.chain, digest);
                    self.send(world);
                }
            }
            _ if !world.fault_free.get() && world.one_in(power_off_interval()) => {
                self.power_off(world);
            }
            _ => self.guest_events.push_back(GuestEvent::Reset),
        }
    }

    pub(super) fn power_off(&mut self, world: &World) {
        world.trace(|| format!("guest {:?} powers itself off", self.at));
        self.running = false;
        self.ended = true;
        self.guest_events.push_back(GuestEvent::PoweredOff);
    }

    /// Sends several packets in a row.
    pub(super) fn send_download(&mut self, world: &World) {
        for _ in 0..world.below(QUEUE / 4) {
            if self.running {
                self.at.number += 1;
                self.chain = mix(self.chain, self.at.number);
                self.send(world);
            }
        }
    }

    /// Checks that the disks contain exactly what the guest has written.
    fn check_disks(&self, world: &World) {
        if self.disks.read() != self.expected_disks {
            let message = format!(
                "the guest on host {} read unexpected disk contents at {:?}",
                self.node, self.at
            );
            let mut oracle = world.oracle.borrow_mut();
            oracle.violated(Invariant::Disk, message);
        }
    }

    /// Reads blocks of a disk into random pages.
    fn read_disk(&mut self, world: &World) {
        for block in self.disks.read_blocks().chunks(PAGE_BYTES) {
            let page = world.below(world.pages);
            if !world.oracle.borrow().planted.contains(&page) {
                self.ram[page * PAGE_BYTES..][..PAGE_BYTES].copy_from_slice(block);
                self.mark_dirty(page);
            }
        }
    }

    fn mark_dirty(&mut self, page: usize) {
        if self.steps_until_armed == 0 {
            self.dirty.insert(page..page + 1);
        }
    }

    /// Writes to RAM with a mix of hot pages, full-page writes and zeroing.
    fn write(&mut self, world: &World) {
        let chain = self.chain;
        let pages = world.pages;
        let (page, from, bytes, value) = world.with_rng(|rng| {
            let page = if rarely(rng.bool(), Fault::StaleBase, true) {
                rng.usize(0..4)
            } else {
                rng.usize(0..pages)
            };
            match rng.usize(0..8) {
                0 => (page, 0, PAGE_BYTES, 0),
                1 | 2 => (page, 0, PAGE_BYTES, rng.u8(..)),
                _ => {
                    let from = rng.usize(0..PAGE_BYTES);
                    let bytes = rng.usize(1..200).min(PAGE_BYTES - from);
                    // A small value range makes pages often return to earlier contents.
                    (page, from, bytes, rng.u8(0..3))
                }
            }
        });
        if world.oracle.borrow().planted.contains(&page) {
            return;
        }
        let target = &mut self.ram[page * PAGE_BYTES + from..][..bytes];
        target.fill(value);
        if bytes >= 8 && value == 2 {
            target[..8].copy_from_slice(&chain.to_le_bytes());
        }
        self.mark_dirty(page);
    }

    /// Sends a packet unless the queue is full.
    fn send(&mut self, world: &World) {
        if self.outputs.len() < QUEUE {
            self.send_or_drop(world);
        }
    }

    /// Sends a packet that is lost if there is no room for it.
    fn send_or_drop(&mut self, world: &World) {
        let bytes = world.below(600);
        let stamp = Stamp {
            at: self.at,
            chain: self.chain,
            capture: 0,
        };
        let mut packet = stamp.encode(bytes);
        let segment = self.next_segment(world, packet.len());
        world.oracle.borrow_mut().sent(stamp, segment);
        if let Some(TcpSegment { port, flags, .. }) = segment {
            let length = u32::try_from(packet.len()).expect("a short packet");
            let data = Tcp::data(self.sequence, &packet);
            packet = Tcp {
                port,
                flags,
                ..data
            }
            .packet();
            self.sequence = self.sequence.wrapping_add(length);
        }
        if world.compare.is_some() {
            world.oracle.borrow_mut().log_packet(stamp, &packet);
        }
        if self.outputs.len() < QUEUE {
            self.outputs.push_back(packet);
        }
    }

    /// Decides whether the next packet is a TCP segment, and of which kind.
    fn next_segment(&self, world: &World, payload_bytes: usize) -> Option<TcpSegment> {
        let (port, flags) = match self.chain % 32 {
            _ if world.compare.is_some() => {
                (!world.one_in(100)).then_some((80, TcpSegment::DATA))?
            }
            _ if !world.has_connections => return None,
            0..20 => (80, TcpSegment::DATA),
            20..26 => (81, TcpSegment::DATA),
            26..28 => (80, TcpSegment::FIN),
            28 => (80, TcpSegment::RESET),
            _ => return None,
        };
        Some(TcpSegment {
            port,
            flags,
            payload_bytes,
        })
    }

    /// Sends a burst of packets during a slow engine operation. Only a pause stops QEMU from sending, so packets that
    /// overflow the socket are lost.
    fn send_burst(&mut self, world: &World) {
        for _ in 0..world.below(QUEUE / 2) {
            if !self.running {
                return;
            }
            self.at.number += 1;
            self.chain = mix(self.chain, self.at.number);
            self.send_or_drop(world);
        }
    }

    /// Whether the guest's transmit queue is empty.
    pub(super) fn has_nothing_to_send(&self) -> bool {
        self.outputs.is_empty()
    }

    fn save(&mut self, world: &World) {
        let bytes = STAMP_BYTES + world.below(if world.one_in(8) { 6000 } else { 400 });
        let mut oracle = world.oracle.borrow_mut();
        let stamp = oracle.capture(Capture {
            at: self.at,
            chain: self.chain,
            ram: self.ram.clone(),
            expected_disks: self.expected_disks,
            medium: self.medium.clone(),
            taken: 0,
            omissible: Vec::new(),
            ended: self.ended,
        });
        self.saved = stamp.encode(bytes);
    }
}
