//! Crashes the target at every step of a switchover.

use std::time::Duration;

use super::{Cluster, State, Story, Temper, World};

/// Upper bound on the steps of a switchover.
const STEPS_MAX: usize = 2000;

/// Returns a fault-free two-node scenario with a protected guest, and its primary.
fn protected() -> (Story, usize) {
    let world = World::new(2, false);
    world.calm.set(true);
    let mut story = Story {
        temper: Temper {
            crash: usize::MAX,
            network: usize::MAX,
            tampering: usize::MAX,
            meddling: usize::MAX,
        },
        tampering: None,
        cluster: Cluster::new(&world),
        world,
    };
    while !story.is_well() {
        story.round();
    }
    let (owner, _) = story.cluster.primary().expect("a primary exists");
    (story, owner)
}

impl Story {
    fn step_of_move(&mut self, number: usize, owner: usize, heir: usize) {
        match number % 4 {
            0 => self.cluster.turn(owner),
            2 => {
                self.cluster.turn(heir);
                self.cluster.take_over();
            }
            _ => self.world.network.borrow_mut().carry_all(),
        }
        self.world.pass(Duration::from_micros(50));
    }
}

#[test]
fn whenever_the_new_host_dies_the_old_one_has_the_guest_or_all_of_it() {
    let mut seen = Vec::new();
    for steps in 0..STEPS_MAX {
        let (mut story, owner) = protected();
        let heir = 1 - owner;
        story.cluster.hand_over(owner, 20_000, true);
        for number in 0..steps {
            story.step_of_move(number, owner, heir);
        }
        let has_arrived = story.cluster.state(heir) == Some(State::Protected);
        story.cluster.crash(heir);
        while story.cluster.is_waiting() {
            story.cluster.turn(owner);
            story.cluster.all_others_are_gone(owner);
            story.world.pass(Duration::from_millis(20));
            story.world.network.borrow_mut().carry_all();
        }
        let left = story.cluster.state(owner).expect("the source is running");
        assert!(
            !matches!(left, State::Empty | State::Ended),
            "a target crash after {steps} steps lost the guest ({left:?})"
        );
        if seen.last() != Some(&left) {
            seen.push(left);
        }
        story.cluster.crash(owner);
        if has_arrived {
            println!("{steps} steps, then {seen:?}");
            return;
        }
    }
    panic!("the switchover did not finish within {STEPS_MAX} steps");
}
