//! The simulated QEMU for a test restore.

use std::cell::RefCell;
use std::rc::Rc;

use super::{SimulatedVm, verdict};
use crate::guest::TestRestore;
use crate::simulation::machine::Machine;
use crate::simulation::world::World;

pub(in crate::simulation) struct SimulatedTestRestore {
    world: Rc<World>,
    machine: Rc<RefCell<Machine>>,
    is_loaded: bool,
}

impl SimulatedTestRestore {
    pub(in crate::simulation) fn new(vm: &SimulatedVm) -> Self {
        Self {
            world: Rc::clone(&vm.world),
            machine: Rc::clone(&vm.ram.0),
            is_loaded: false,
        }
    }
}

impl TestRestore for SimulatedTestRestore {
    fn load(&mut self, device_state: Vec<u8>) {
        let mut oracle = self.world.oracle.borrow_mut();
        oracle.check_test_restore(&device_state, &self.machine.borrow().ram);
        oracle.check_medium(&device_state, &self.machine.borrow().medium);
        self.is_loaded = true;
    }

    fn verdict(&mut self) -> Option<Result<(), String>> {
        verdict(&self.world, self.is_loaded)
    }
}
