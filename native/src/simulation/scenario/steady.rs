//! Lets a busy guest run protected before its primary fails. Under random faults, a connection rarely carries enough
//! checkpoints to reuse a delta base or a source of references.

use super::{Scenario, State, Violation};

const EPISODES: usize = 2;
const ROUNDS_MAX: usize = 40;
/// The guest's additional turns in a round.
const TURNS_MAX: usize = 40;

impl Scenario {
    pub(super) fn run_steady_episodes(&mut self) -> Result<(), Violation> {
        self.world.fault_free.set(true);
        for _ in 0..EPISODES {
            self.await_state(State::Protected)?;
            for _ in 0..self.world.below(ROUNDS_MAX) {
                (0..self.world.below(TURNS_MAX)).for_each(|_| self.run_guests());
                self.round();
                self.check()?;
            }
            // The promoted guest checks its disks.
            if let Some((primary, State::Protected)) = self.cluster.primary() {
                self.cluster.crash(primary);
            }
        }
        Ok(())
    }
}
