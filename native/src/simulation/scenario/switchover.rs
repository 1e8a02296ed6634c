//! Disturbs a switchover at every step.

use std::time::Duration;

use super::{Cluster, FaultRates, Scenario, State, World};

/// Upper bound on the steps of a switchover.
const STEPS_MAX: usize = 2000;

pub(super) fn fault_free(seed: u64) -> Scenario {
    let world = World::new(seed, false);
    world.fault_free.set(true);
    Scenario {
        fault_rates: FaultRates {
            crash: usize::MAX,
            network: usize::MAX,
            tampering: usize::MAX,
            admin: usize::MAX,
            drive_change: usize::MAX,
        },
        tampering: None,
        cluster: Cluster::new(&world),
        world,
    }
}

/// Returns a fault-free two-node scenario with a protected guest, and its primary.
fn protected() -> (Scenario, usize) {
    let mut scenario = fault_free(2);
    while !scenario.is_healthy() {
        scenario.round();
    }
    let (owner, _) = scenario.cluster.primary().expect("a primary exists");
    (scenario, owner)
}

impl Scenario {
    fn step_switchover(&mut self, number: usize, owner: usize, target: usize) {
        match number % 4 {
            0 => self.cluster.step(owner),
            2 => {
                self.cluster.step(target);
                self.cluster.take_over();
            }
            _ => self.world.network.borrow_mut().deliver_all(),
        }
        self.world.pass(Duration::from_micros(50));
    }
}

#[test]
fn source_keeps_a_copy_if_the_target_crashes_at_any_step() {
    let mut seen = Vec::new();
    for steps in 0..STEPS_MAX {
        let (mut scenario, owner) = protected();
        let target = 1 - owner;
        scenario.cluster.hand_over(owner, 20_000, true);
        for number in 0..steps {
            scenario.step_switchover(number, owner, target);
        }
        let has_arrived = scenario.cluster.state(target) == Some(State::Protected);
        scenario.cluster.crash(target);
        while scenario.cluster.is_waiting() {
            scenario.cluster.step(owner);
            scenario.cluster.peers_fenced(owner);
            scenario.world.pass(Duration::from_millis(20));
            scenario.world.network.borrow_mut().deliver_all();
        }
        let left = scenario
            .cluster
            .state(owner)
            .expect("the source is running");
        assert!(
            !matches!(left, State::Empty | State::Ended),
            "a target crash after {steps} steps lost the guest ({left:?})"
        );
        if seen.last() != Some(&left) {
            seen.push(left);
        }
        scenario.cluster.crash(owner);
        if has_arrived {
            println!("{steps} steps, then {seen:?}");
            return;
        }
    }
    panic!("the switchover did not finish within {STEPS_MAX} steps");
}

#[test]
fn guest_survives_a_demote_deadline_at_any_step_of_the_initial_sync() {
    let mut parked = 0;
    for seed in (0..32).step_by(2) {
        for rounds in 0..STEPS_MAX {
            let mut scenario = fault_free(seed);
            while scenario.cluster.primary().is_none() {
                scenario.round();
            }
            (0..rounds).for_each(|_| scenario.round());
            if scenario.is_healthy() {
                break;
            }
            let (owner, _) = scenario.cluster.primary().expect("a primary exists");
            scenario.cluster.hand_over(owner, 0, false);
            for _ in 0..50 {
                scenario.cluster.step(owner);
                scenario.world.network.borrow_mut().deliver_all();
                scenario.cluster.step(1 - owner);
                scenario.world.pass(Duration::from_millis(2));
            }
            let states = [owner, 1 - owner].map(|node| scenario.cluster.state(node));
            parked += usize::from(states[0] == Some(State::Parked));
            assert!(
                matches!(states, [Some(State::Parked), _] | [_, Some(State::InSync)]),
                "seed {seed}: a deadline after {rounds} rounds lost the guest ({states:?})"
            );
        }
    }
    assert!(parked > 0, "no deadline expired during an initial sync");
}
