//! The simulated follower. It writes to RAM and to its overlay at random, and repeats the packets of the primary's guest until it
//! diverges.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::rc::Rc;

use super::{SimulatedVm, verdict};
use crate::compare::{Reason, Unmatched};
use crate::disk::Load;
use crate::disk::Writes;
use crate::guest::{CapturedAt, Follower, GuestError, StartingFollower};
use crate::limits::PAGE_BYTES;
use crate::simulation::invariant::Invariant;
use crate::simulation::machine::{Contents, EMPTY_DISKS, SimulatedDisks};
use crate::simulation::stamp::{Moment, Stamp, mix};
use crate::simulation::world::World;
use crate::support::fault::{Fault, rarely};
use crate::support::page_set::PageSet;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Stopped,
    Loading,
    Running,
    Stopping,
}

pub(in crate::simulation) struct SimulatedFollower {
    world: Rc<World>,
    node: usize,
    medium: String,
    disks: Rc<SimulatedDisks>,
    state: State,
    device_state: Vec<u8>,
    ram: Vec<u8>,
    dirty: PageSet,
    overlay: Writes,
    expected_disks: Contents,
    /// The number of epochs that the disk replica had received at the rollback.
    disk_epochs: u64,
    /// The last packet of the primary's guest that the follower has answered in any way.
    seen: Moment,
    /// The follower's position. It leaves the primary's timeline when it diverges.
    at: Moment,
    outputs: RefCell<VecDeque<Vec<u8>>>,
}

pub(in crate::simulation) struct SimulatedStart(Option<SimulatedFollower>);

impl SimulatedStart {
    pub(in crate::simulation) fn new(vm: &SimulatedVm) -> Self {
        let (machine, pages) = (vm.ram.0.borrow(), vm.world.pages);
        Self(Some(SimulatedFollower {
            world: Rc::clone(&vm.world),
            node: machine.node,
            medium: machine.medium.clone(),
            disks: Rc::clone(&vm.disks),
            state: State::Stopped,
            device_state: Vec::new(),
            ram: vec![0xee; pages * PAGE_BYTES],
            dirty: PageSet::new(pages),
            overlay: SimulatedDisks::no_writes(),
            expected_disks: EMPTY_DISKS,
            disk_epochs: 0,
            seen: machine.at,
            at: machine.at,
            outputs: RefCell::default(),
        }))
    }
}

impl StartingFollower<SimulatedVm> for SimulatedStart {
    fn outcome(&mut self) -> Option<Result<Box<dyn Follower<SimulatedVm>>, Unmatched>> {
        Some(match verdict(&self.0.as_ref()?.world, true)? {
            Ok(()) => Ok(Box::new(self.0.take()?)),
            Err(detail) => Err(Unmatched::because(Reason::Memory, detail)),
        })
    }
}

impl SimulatedFollower {
    fn dies_once_in(&self, times: usize) -> Result<(), GuestError> {
        if self.world.fault_free.get() || !self.world.one_in(times) {
            return Ok(());
        }
        (self.world).trace(|| format!("the follower on n{} dies", self.node));
        Err(GuestError::Follower("injected failure".to_owned()))
    }

    fn write_page(&mut self) {
        let page = self.world.below(self.world.pages);
        self.ram[page * PAGE_BYTES + self.world.below(PAGE_BYTES)] ^= 0x5a;
        self.dirty.insert(page..page + 1);
    }

    fn act(&mut self) {
        match self.world.below(8) {
            0 => self.write_page(),
            1 => {
                // A superseded follower can read the next epoch until it has stopped. It is never promoted.
                if self.disk_epochs == self.disks.copying.borrow().epochs {
                    self.check_disks();
                }
                let value = self.world.with_rng(|rng| rng.u64(..));
                (self.disks).write_overlay(value, &mut self.overlay, &mut self.expected_disks);
            }
            _ => self.send(),
        }
    }

    fn check_disks(&self) {
        if self.disks.read_overlaid(&self.overlay) != self.expected_disks {
            let message = format!("the follower on host {} read unexpected data", self.node);
            (self.world.oracle.borrow_mut()).violated(Invariant::Disk, message);
        }
    }

    /// Sends the next packet of the primary's guest, or one with the same header and other contents.
    fn send(&mut self) {
        let oracle = &mut *self.world.oracle.borrow_mut();
        let Some((stamp, mut packet)) = oracle.packet_after(self.seen) else {
            return;
        };
        let is_faithful = self.at == self.seen;
        self.seen = stamp.at;
        if is_faithful && !self.world.one_in(60) {
            self.at = stamp.at;
            oracle.followed(self.node, self.at);
        } else {
            if is_faithful {
                self.at = oracle.begin(Some(self.at));
            }
            self.at.number += 1;
            let own = Stamp {
                at: self.at,
                chain: mix(stamp.chain, 1),
                capture: 0,
            };
            oracle.sent(own, None);
            own.replace_in(&mut packet);
        }
        self.outputs.borrow_mut().push_back(packet);
    }
}

impl Follower<SimulatedVm> for SimulatedFollower {
    fn poll(&mut self) -> Result<bool, GuestError> {
        self.dies_once_in(300)?;
        if matches!(self.state, State::Running | State::Stopping) {
            (0..self.world.below(12)).for_each(|_| self.act());
        }
        let is_done = self.world.one_in(rarely(2, Fault::KeepFollowerOutput, 10));
        if matches!(self.state, State::Loading | State::Stopping) && is_done {
            if self.state == State::Loading {
                // The reset writes to RAM.
                self.write_page();
            }
            self.state = State::Stopped;
        }
        Ok(matches!(self.state, State::Stopped | State::Running))
    }

    fn request_stop(&mut self) -> Result<(), GuestError> {
        assert_eq!(self.state, State::Running);
        self.state = State::Stopping;
        Ok(())
    }

    fn stop(&mut self) -> Result<(), GuestError> {
        self.state = State::Stopped;
        self.dies_once_in(rarely(10, Fault::PromoteWithoutFollower, 1))
    }

    fn request_load(
        &mut self,
        device_state: &[u8],
        _: CapturedAt,
        _: Load,
    ) -> Result<(), GuestError> {
        assert_eq!(self.state, State::Stopped);
        let mut oracle = self.world.oracle.borrow_mut();
        oracle.check_medium(device_state, &self.medium);
        if let Some((at, expected_disks)) = oracle.roll_back(self.node, device_state, &self.ram) {
            (self.at, self.seen, self.expected_disks) = (at, at, expected_disks);
        }
        (self.state, self.overlay) = (State::Loading, SimulatedDisks::no_writes());
        self.device_state = device_state.to_vec();
        self.disk_epochs = self.disks.copying.borrow().epochs;
        Ok(())
    }

    fn collect_dirty(&mut self, pages: &mut PageSet) -> Result<(), GuestError> {
        assert_eq!(self.state, State::Stopped);
        pages.union_with(&self.dirty);
        self.dirty.clear();
        Ok(())
    }

    fn restore(&mut self, replica: &SimulatedVm, pages: Range<usize>) {
        assert_eq!(self.state, State::Stopped);
        let bytes = pages.start * PAGE_BYTES..pages.end * PAGE_BYTES;
        self.ram[bytes.clone()].copy_from_slice(&replica.ram.0.borrow().ram[bytes]);
    }

    fn open_disks(&mut self, _: &SimulatedVm) -> bool {
        !self.world.one_in(8)
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        assert_eq!(self.state, State::Stopped);
        (self.world.oracle.borrow_mut()).check_test_restore(&self.device_state, &self.ram);
        self.check_disks();
        self.state = State::Running;
        Ok(())
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        Ok(self.outputs.borrow_mut().pop_front().map(|packet| {
            into[..packet.len()].copy_from_slice(&packet);
            packet.len()
        }))
    }

    fn deliver(&self, _: &[u8]) -> io::Result<bool> {
        Ok(!self.world.one_in(4))
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn replace(self: Box<Self>, replica: &mut SimulatedVm) -> Result<(), GuestError> {
        assert_eq!(self.state, State::Stopped);
        let machine = &mut *replica.ram.0.borrow_mut();
        let mut oracle = self.world.oracle.borrow_mut();
        machine.at = oracle.promote_follower(self.node, &self.device_state, self.at);
        (machine.ram, machine.expected_disks) = (self.ram, self.expected_disks);
        machine.is_loaded = true;
        self.disks.attach(self.overlay);
        Ok(())
    }
}
