//! Plants wrong pages on both nodes. All other seeds plant none, and so show that the scrub raises no false alarm.

use std::time::Duration;

use super::switchover::fault_free;
use super::{Scenario, State, Violation};
use crate::limits::PAGE_BYTES;
use crate::simulation::node::Node;
use crate::simulation::world::FIRST_COMPARE_SEED;

/// Enough for two passes over the largest guest, even if each request waits for two checkpoints.
const CHECKPOINTS: u64 = 40;

impl Scenario {
    fn state(&self) -> Option<State> {
        self.cluster.primary().map(|(_, state)| state)
    }

    /// With a steady clock, a timeout or a slow link takes thousands of rounds.
    fn reach(&mut self, wanted: State) -> Result<(), Violation> {
        (0..50).try_for_each(|_| self.await_state(wanted))?;
        assert_eq!(self.state(), Some(wanted), "the state was not reached");
        Ok(())
    }

    /// Runs until the secondary has applied `checkpoints` more checkpoints.
    fn run_protected(&mut self, checkpoints: u64) -> Result<(), Violation> {
        let applied = |this: &Self| this.world.oracle.borrow().tally.epochs_held;
        let (wanted, began) = (applied(self) + checkpoints, self.world.elapsed());
        while applied(self) < wanted {
            self.round();
            self.check()?;
            assert_eq!(self.state(), Some(State::Protected));
            assert!(
                self.world.elapsed() < began + Duration::from_hours(1),
                "no checkpoint"
            );
        }
        Ok(())
    }

    /// Changes one bit of each page on either node, without a report from the tracker.
    fn plant(&self, pages: &[usize]) {
        for page in pages {
            let machine = self.world.machine(self.world.below(2)).expect("a guest");
            machine.borrow_mut().ram[page * PAGE_BYTES + self.world.below(PAGE_BYTES)] ^= 0x80;
        }
    }

    fn are_equal(&self, pages: &[usize]) -> bool {
        let read = |node, page: usize| {
            let machine = self.world.machine(node).expect("a guest");
            machine.borrow().ram[page * PAGE_BYTES..][..PAGE_BYTES].to_vec()
        };
        pages.iter().all(|&page| read(0, page) == read(1, page))
    }
}

fn find_planted_pages(seed: u64, before_resync: bool) -> Result<(), Violation> {
    let mut scenario = fault_free(seed);
    scenario.world.has_steady_clock.set(true);
    // A reference to a planted page would end the link.
    scenario.world.has_references.set(false);
    println!("seed {seed}, before a resync: {before_resync}");
    scenario.reach(State::Protected)?;
    // Some of the pages enter the delta cache.
    scenario.run_protected(5)?;
    let world = &scenario.world;
    let pages: Vec<_> = (0..world.pages).filter(|_| world.one_in(4)).collect();
    world.oracle.borrow_mut().planted.clone_from(&pages);
    // Their last writes reach the secondary.
    scenario.run_protected(5)?;
    if before_resync {
        scenario.interrupt_link();
        scenario.reach(State::Solo)?;
    }
    scenario.plant(&pages);
    scenario.world.network.borrow_mut().heal();
    scenario.reach(State::Protected)?;
    scenario.run_protected(CHECKPOINTS)?;
    let nodes = scenario.cluster.nodes.iter().flatten();
    let found: usize = nodes.map(Node::ram_mismatches).sum();
    assert_eq!(
        (found, scenario.are_equal(&pages)),
        (pages.len(), true),
        "seed {seed}"
    );
    Ok(())
}

#[test]
fn each_planted_page_is_found_once_and_repaired_while_the_guest_stays_protected() {
    // Even seeds have two nodes.
    for seed in (0..24)
        .chain(FIRST_COMPARE_SEED..FIRST_COMPARE_SEED + 8)
        .step_by(2)
    {
        for before_resync in [false, true] {
            let outcome = find_planted_pages(seed, before_resync);
            assert!(outcome.is_ok(), "seed {seed}: {outcome:?}");
        }
    }
}

#[test]
fn wrong_sources_never_reach_a_disk_and_turn_references_off() {
    let mut scenario = fault_free(2);
    scenario.world.has_steady_clock.set(true);
    scenario.reach(State::Protected).expect("protected");
    let world = std::rc::Rc::clone(&scenario.world);
    let secondary = 1 - scenario.cluster.primary().expect("a primary").0;
    let pages: Vec<_> = (0..world.pages).step_by(2).collect();
    world.oracle.borrow_mut().planted.clone_from(&pages);
    // The scrub repairs the pages, and the guest writes some of them to its disks.
    let corrupt_and_run = |scenario: &mut Scenario| {
        world.oracle.borrow_mut().planted.extend(&pages);
        for page in &pages {
            let machine = world.machine(secondary).expect("a replica");
            machine.borrow_mut().ram[page * PAGE_BYTES + world.below(PAGE_BYTES)] ^= 0x80;
        }
        for _ in 0..200 {
            scenario.round();
            scenario.check().expect("the invariants hold");
        }
        let node = scenario.cluster.nodes[secondary]
            .as_ref()
            .expect("an engine");
        (node.last_error().unwrap_or_default(), node.connections())
    };
    // A reference names a wrong page only rarely, because the scrub usually repairs it first.
    let mut outcomes = (0..5000).map(|_| corrupt_and_run(&mut scenario));
    let reported = outcomes.find(|(error, _)| error.contains("has turned references off"));
    assert_eq!(
        reported.as_ref().map(|(_, connections)| *connections),
        Some(4)
    );
    assert_eq!(outcomes.nth(30), reported);
}
