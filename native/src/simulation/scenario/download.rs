//! Aims the faults of a seed at a checkpoint with bulk TCP data. Under random faults, a primary rarely fails between the
//! delivery of such a checkpoint and its release.

use std::time::Duration;

use super::{Scenario, State, Violation};

const EPISODES: usize = 3;
/// Exchanges between the primary and the secondary before the primary fails.
const EXCHANGES_MAX: usize = 4;

impl Scenario {
    pub(super) fn run_download_episodes(&mut self) -> Result<(), Violation> {
        self.world.fault_free.set(true);
        for _ in 0..EPISODES {
            self.world.network.borrow_mut().heal();
            self.await_state(State::Protected)?;
            let Some((primary, State::Protected)) = self.cluster.primary() else {
                break;
            };
            for _ in 0..=self.world.below(EXCHANGES_MAX) {
                self.exchange_download(primary);
                self.check()?;
            }
            // The last ack is still on the link.
            self.cluster.crash(primary);
        }
        Ok(())
    }

    /// Lets the guest send a burst, and carries the primary's frames to the other hosts.
    fn exchange_download(&mut self, primary: usize) {
        self.world.network.borrow_mut().deliver_all();
        if let Some(machine) = self.world.machine(primary) {
            let mut machine = machine.borrow_mut();
            machine.send_download(&self.world);
            if machine.running && self.world.one_in(6) {
                machine.power_off(&self.world);
            }
        }
        for _ in 0..3 {
            self.world.pass(Duration::from_millis(3));
            self.cluster.step(primary);
        }
        self.world.network.borrow_mut().deliver_all();
        for node in (0..self.world.nodes).filter(|node| *node != primary) {
            self.cluster.step(node);
        }
    }
}
