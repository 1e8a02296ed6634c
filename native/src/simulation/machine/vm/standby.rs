//! The simulated standby QEMU for role reversal.

use std::cell::RefCell;
use std::rc::Rc;

use super::{SimulatedVm, verdict};
use crate::guest::{Standby, Start};
use crate::role::SecondaryBuffers;
use crate::simulation::machine::Machine;
use crate::simulation::world::World;

/// Replaces the guest's QEMU and keeps its RAM.
pub(in crate::simulation) struct SimulatedStandby {
    world: Rc<World>,
    machine: Rc<RefCell<Machine>>,
    secondary_buffers: SecondaryBuffers,
}

impl SimulatedStandby {
    pub(in crate::simulation) fn new(
        vm: &SimulatedVm,
        secondary_buffers: SecondaryBuffers,
    ) -> Self {
        Self {
            world: Rc::clone(&vm.world),
            machine: Rc::clone(&vm.ram.0),
            secondary_buffers,
        }
    }
}

impl Standby<SimulatedVm, SecondaryBuffers> for SimulatedStandby {
    fn outcome(&mut self) -> Option<Result<(), String>> {
        verdict(&self.world, true)
    }

    fn into_parts(self) -> (SimulatedVm, SecondaryBuffers) {
        let before = self.machine.borrow();
        assert!(!before.running, "the standby QEMU replaced a running guest");
        let mut oracle = self.world.oracle.borrow_mut();
        oracle.stopped(before.at);
        oracle.tally.swaps += 1;
        drop(oracle);
        let vm = SimulatedVm::start(&self.world, before.node, Start::Incoming);
        vm.ram.0.borrow_mut().ram.clone_from(&before.ram);
        (vm, self.secondary_buffers)
    }
}
