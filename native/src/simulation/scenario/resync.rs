//! Aims the faults of a seed at a primary that has given up its replica. Under constant faults, a base rarely lasts until the
//! resync.

use super::switchover::fault_free;
use super::{Scenario, State, Violation};
use crate::limits::BASE_HOLDER_WAIT;
use crate::simulation::node::Node;
use crate::support::fault::{Fault, INJECTED};

const EPISODES: usize = 4;
/// Rounds in which an episode waits for a state. An earlier fault may have ended the guest.
const ROUNDS_MAX: usize = 300;
/// Random steps in an episode.
const STEPS_MAX: usize = 40;

impl Scenario {
    pub(super) fn run_resync_episodes(&mut self) -> Result<(), Violation> {
        for _ in 0..EPISODES {
            self.world.fault_free.set(true);
            self.tampering = None;
            self.reconnect_until(State::Protected)?;
            self.interrupt_link();
            self.await_state(State::Solo)?;
            self.disturb_base()?;
        }
        Ok(())
    }

    pub(super) fn await_state(&mut self, wanted: State) -> Result<(), Violation> {
        for _ in 0..ROUNDS_MAX {
            if (self.cluster.primary()).is_some_and(|(_, state)| state == wanted) {
                break;
            }
            self.round();
            self.check()?;
        }
        Ok(())
    }

    fn reconnect_until(&mut self, wanted: State) -> Result<(), Violation> {
        self.world.network.borrow_mut().heal();
        self.await_state(wanted)
    }

    /// Partitions the network at a random point of the transfer.
    pub(super) fn interrupt_link(&mut self) {
        for _ in 0..self.world.below(12) {
            self.run_guests();
            self.cluster.step(self.world.below(self.world.nodes));
            self.deliver();
        }
        let mut network = self.world.network.borrow_mut();
        network.partitioned = true;
        for number in network.live() {
            self.world.with_rng(|rng| network.cut(number, rng));
        }
    }

    fn disturb_base(&mut self) -> Result<(), Violation> {
        let primary = (self.cluster.primary()).and_then(|(node, _)| self.world.machine(node));
        match (self.world.below(7), primary) {
            (0, Some(machine)) => machine.borrow_mut().lose_tracking(),
            // The secondary restarts its QEMU to adopt the medium.
            (1, _) => self.cluster.change_medium(),
            (2, _) => {
                self.reconnect_until(State::Syncing)?;
                self.interrupt_link();
            }
            // A spare node may get the next replica, and the former secondary keeps an obsolete base.
            (3 | 4, _) => self.world.pass(BASE_HOLDER_WAIT),
            (5, _) => {
                self.world.network.borrow_mut().heal();
                self.world.fault_free.set(false);
                self.run_steps(self.world.below(STEPS_MAX))?;
            }
            _ => {}
        }
        (0..self.world.below(8)).try_for_each(|_| {
            self.round();
            self.check()
        })
    }
}

/// Whether a spare node gets the replica after a partition. `None` if the partition has outlasted the wait for the base, or
/// if the primary still waits for its next attempt.
fn is_spare_chosen(seed: u64) -> Option<bool> {
    let mut scenario = fault_free(seed);
    let secondary = |scenario: &Scenario| {
        let mut nodes = scenario.cluster.nodes.iter().flatten();
        nodes.position(Node::is_connected_secondary)
    };
    scenario
        .await_state(State::Protected)
        .expect("no violation");
    let (holder, began) = (secondary(&scenario), scenario.world.elapsed());
    scenario.interrupt_link();
    scenario.await_state(State::Solo).expect("no violation");
    while scenario.world.elapsed() < began + BASE_HOLDER_WAIT / 3 {
        scenario.round();
    }
    (scenario.reconnect_until(State::Syncing)).expect("no violation");
    let is_short = scenario.world.elapsed() < began + BASE_HOLDER_WAIT;
    let chosen = secondary(&scenario)?;
    is_short.then_some(Some(chosen) != holder)
}

#[test]
fn the_holder_of_the_base_is_preferred_to_a_spare_node() {
    // These seeds have three nodes.
    let choices = || -> Vec<bool> { (3..400).step_by(4).filter_map(is_spare_chosen).collect() };
    let found = choices();
    assert!(!found.is_empty() && !found.contains(&true));
    INJECTED.set(Some(Fault::DialSpareAtOnce));
    assert!(choices().contains(&true));
}
