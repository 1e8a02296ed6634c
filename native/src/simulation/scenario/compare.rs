//! Aims the faults of a seed at a pair that is comparing. Under constant faults, a pair rarely gets that far.

use super::{Scenario, Violation};

const EPISODES: usize = 6;
/// Random steps in each episode.
const STEPS: usize = 60;
/// Rounds in which an episode waits for a match. An earlier command may have ended compare mode.
const ROUNDS_MAX: usize = 150;

impl Scenario {
    pub(super) fn run_compare_episodes(&mut self) -> Result<(), Violation> {
        for _ in 0..EPISODES {
            self.await_match()?;
            if self.world.one_in(3)
                && let Some((primary, _)) = self.cluster.primary()
            {
                self.run_steps(self.world.below(STEPS / 4))?;
                self.kill(primary);
            }
            self.run_steps(STEPS)?;
        }
        Ok(())
    }

    fn await_match(&mut self) -> Result<(), Violation> {
        self.world.network.borrow_mut().heal();
        self.world.fault_free.set(true);
        self.tampering = None;
        let matched = |this: &Self| this.world.oracle.borrow().tally.packets_matched;
        let before = matched(self);
        for _ in 0..ROUNDS_MAX {
            self.round();
            self.check()?;
            if matched(self) > before {
                break;
            }
        }
        self.world.fault_free.set(false);
        Ok(())
    }
}
