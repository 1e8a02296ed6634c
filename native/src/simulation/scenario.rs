//! Runs one seed: random steps and faults, then a fault-free phase in which the cluster must recover.

mod compare;
mod download;
mod resync;
mod scrub;
mod steady;
mod switchover;

use std::rc::Rc;
use std::time::Duration;

use super::cluster::Cluster;
use super::invariant::{Invariant, Violation};
use super::tally::Tally;
use super::tampering::Tampering;
use super::world::{FIRST_DOWNLOAD_SEED, FIRST_RESYNC_SEED, FIRST_STEADY_SEED, NODES, World};
use crate::control::State;
use crate::limits::TEST_RESTORE_BACKOFF;

/// Random steps before all faults are repaired.
const STEPS: usize = 260;
/// Rounds allowed for recovery.
const ROUNDS_MAX: usize = 4000;

/// Mean number of steps between faults of each kind.
struct FaultRates {
    crash: usize,
    network: usize,
    tampering: usize,
    admin: usize,
    drive_change: usize,
}

/// Runs one seed.
pub(super) fn run(seed: u64, traced: bool) -> Result<Tally, Violation> {
    let world = World::new(seed, traced);
    let mut scenario = Scenario {
        fault_rates: world.with_rng(|rng| FaultRates {
            crash: [60, 200, 100_000][rng.usize(0..3)],
            network: [12, 50, 400][rng.usize(0..3)],
            tampering: [40, 400, 100_000][rng.usize(0..3)],
            admin: [8, 30, 100][rng.usize(0..3)],
            drive_change: [4, 40, 100_000][rng.usize(0..3)],
        }),
        tampering: None,
        cluster: Cluster::new(&world),
        world,
    };
    let outcome = scenario.run(seed);
    let tally = scenario.world.oracle.borrow().tally;
    // Break the reference cycle between the machines and the world.
    for node in 0..NODES {
        scenario.cluster.crash(node);
    }
    outcome.map(|()| tally)
}

struct Scenario {
    world: Rc<World>,
    cluster: Cluster,
    fault_rates: FaultRates,
    /// Corruption to apply to the next suitable data in flight.
    tampering: Option<Tampering>,
}

impl Scenario {
    fn run(&mut self, seed: u64) -> Result<(), Violation> {
        if self.world.compare.is_some() {
            self.run_compare_episodes()?;
        } else if seed >= FIRST_RESYNC_SEED {
            self.run_resync_episodes()?;
        } else if seed >= FIRST_DOWNLOAD_SEED {
            self.run_download_episodes()?;
        } else if seed >= FIRST_STEADY_SEED {
            self.run_steady_episodes()?;
        } else {
            self.run_steps(STEPS)?;
        }
        self.world.trace(|| "all faults are repaired".to_owned());
        self.world.network.borrow_mut().heal();
        self.world.fault_free.set(true);
        self.cluster.accept_peers();
        self.tampering = None;
        for _ in 0..ROUNDS_MAX {
            self.round();
            self.check()?;
            if self.is_healthy() {
                return Ok(());
            }
        }
        let owner = self.cluster.primary();
        Err(if self.is_settled() {
            Violation {
                invariant: Invariant::NoOutputLost,
                message: format!(
                    "the buffers are empty but some output was never released: {owner:?}"
                ),
            }
        } else {
            Violation {
                invariant: Invariant::Progress,
                message: format!("the cluster did not recover: {owner:?}"),
            }
        })
    }

    fn run_steps(&mut self, count: usize) -> Result<(), Violation> {
        (0..count).try_for_each(|_| {
            self.step();
            self.check()
        })
    }

    fn check(&self) -> Result<(), Violation> {
        self.world.oracle.borrow().violation().map_or(Ok(()), Err)
    }

    fn step(&mut self) {
        let world = Rc::clone(&self.world);
        world.pass(Duration::from_micros(20));
        match world.below(20) {
            0..=6 => self.cluster.step(world.below(world.nodes)),
            7..=10 => self.deliver(),
            11..=13 => self.run_guests(),
            14 => self.send_inputs(),
            15 => self.pass_time(),
            16..=18 => self.round(),
            _ if self.cluster.primary().is_none() => self.cluster.recover(),
            _ => {}
        }
        self.inject_faults();
    }

    /// Advances the guests, the network, the engines and the clock.
    fn round(&mut self) {
        self.run_guests();
        self.world.network.borrow_mut().deliver_all();
        for node in 0..self.world.nodes {
            self.cluster.step(node);
            self.tamper();
        }
        self.world.network.borrow_mut().deliver_all();
        for node in (0..self.world.nodes).rev() {
            self.cluster.step(node);
            self.tamper();
        }
        self.world.pass(Duration::from_millis(2));
        if self
            .world
            .one_in(if self.world.fault_free.get() { 40 } else { 10 })
        {
            self.world.pass(Duration::from_millis(150));
        }
        if self.world.fault_free.get()
            && self.world.one_in(100)
            && !self.world.has_steady_clock.get()
        {
            // Advance through the retry delay that follows a failed test restore.
            self.world.pass(TEST_RESTORE_BACKOFF / 8);
        }
        if self.world.one_in(4) {
            self.cluster.recover();
        }
    }

    fn deliver(&mut self) {
        let mut network = self.world.network.borrow_mut();
        let live = network.live();
        if live.is_empty() {
            return;
        }
        let (number, direction, bytes) = self.world.with_rng(|rng| {
            let number = live[rng.usize(0..live.len())];
            let bytes = 1 << rng.usize(0..18);
            (number, rng.usize(0..2), rng.usize(0..bytes))
        });
        network.deliver(number, direction, bytes);
    }

    fn run_guests(&mut self) {
        let most = if self.world.fault_free.get() { 2 } else { 8 };
        for node in 0..self.world.nodes {
            if let Some(machine) = self.world.machine(node) {
                for _ in 0..self.world.below(most) {
                    machine.borrow_mut().act(&self.world);
                }
            }
        }
    }

    /// Sends a packet for the guest to a random subset of the hosts.
    fn send_inputs(&mut self) {
        let mac = [0x52, 0x54, 0x00, 0x6b, 0x00, 0x01];
        let (wanted, length) = self.world.with_rng(|rng| {
            let wanted: Vec<bool> = (0..self.world.nodes).map(|_| rng.bool()).collect();
            (wanted, rng.usize(0..300))
        });
        for (node, wanted) in wanted.into_iter().enumerate() {
            if wanted {
                let frame = [&mac[..], &[2; 6], &vec![9; length]].concat();
                self.world.inbound[node].borrow_mut().push_back(frame);
            }
        }
    }

    fn pass_time(&mut self) {
        let longest = [1_000, 60_000, 400_000, 4_000_000][self.world.below(4)];
        let micros = self.world.below(longest);
        self.world.pass(Duration::from_micros(micros as u64));
    }

    fn inject_faults(&mut self) {
        let world = Rc::clone(&self.world);
        if world.one_in(self.fault_rates.admin) {
            self.cluster.random_command();
        }
        if world.one_in(self.fault_rates.drive_change) {
            self.cluster.change_medium();
        }
        if world.one_in(self.fault_rates.crash) {
            self.kill(world.below(world.nodes));
        }
        if world.one_in(self.fault_rates.network) {
            self.inject_network_fault();
        }
        if world.one_in(self.fault_rates.tampering) {
            let how = world.below(Tampering::ALL.len());
            self.tampering = Some(Tampering::ALL[how]);
        }
        self.tamper();
    }

    /// Kills either an engine or only its guest.
    fn kill(&mut self, node: usize) {
        if self.world.one_in(3) {
            if let Some(machine) = self.world.machine(node) {
                self.world
                    .trace(|| format!("the guest process on n{node} dies"));
                let mut machine = machine.borrow_mut();
                machine.dead = true;
                machine.running = false;
            }
        } else {
            if self.world.one_in(3) {
                // After a power loss, connections stall without being closed.
                let mut network = self.world.network.borrow_mut();
                for number in network.live() {
                    network.set_stalled(number, true);
                }
            }
            self.cluster.crash(node);
        }
    }

    fn inject_network_fault(&mut self) {
        let mut network = self.world.network.borrow_mut();
        let live = network.live();
        let which = self.world.below(live.len().max(1));
        let what = self.world.below(6);
        match (what, live.get(which)) {
            (0, _) => network.partitioned = !network.partitioned,
            (1, _) if network.partitioned => network.partitioned = false,
            (1 | 2, Some(&number)) => {
                let stalled = !network.is_stalled(number);
                network.set_stalled(number, stalled);
            }
            (_, Some(&number)) => self.world.with_rng(|rng| network.cut(number, rng)),
            (_, None) => {}
        }
        let partitioned = network.partitioned;
        self.world.trace(|| {
            format!(
                "network: {what} on {:?}, partitioned {partitioned}",
                live.get(which)
            )
        });
    }

    fn tamper(&mut self) {
        let Some(how) = self.tampering else {
            return;
        };
        let mut network = self.world.network.borrow_mut();
        let mut busy = network.busy();
        let done = self.world.with_rng(|rng| {
            rng.shuffle(&mut busy);
            (busy.into_iter()).find(|&way| network.tamper(way, how, rng))
        });
        if let Some(way) = done {
            self.world
                .trace(|| format!("tampering with {way:?}: {how:?}"));
            self.tampering = None;
        }
    }

    /// Whether the guest is protected and all its output is released.
    fn is_healthy(&self) -> bool {
        self.is_settled() && self.is_all_released()
    }

    /// Whether every packet that the guest has sent is released.
    fn is_all_released(&self) -> bool {
        let owner = self.cluster.primary().map(|(owner, _)| owner);
        owner
            .and_then(|owner| self.world.machine(owner))
            .is_some_and(|machine| {
                (self.world.oracle.borrow()).is_all_released(machine.borrow().at)
            })
    }

    /// Whether the guest is protected and no output is queued.
    fn is_settled(&self) -> bool {
        if self.cluster.has_outdate_notice() {
            return false;
        }
        let Some((owner, State::Protected)) = self.cluster.primary() else {
            return false;
        };
        let others = (self.cluster.nodes.iter().flatten()).filter(|node| node.number != owner);
        let is_in_sync = others
            .filter(|node| node.is_connected_secondary())
            .any(|node| node.state().1 == State::InSync);
        let Some(machine) = self.world.machine(owner) else {
            return false;
        };
        let machine = machine.borrow();
        let holds_nothing = self.cluster.nodes[owner]
            .as_ref()
            .is_some_and(|node| node.held_packets() == 0);
        is_in_sync && machine.has_nothing_to_send() && holds_nothing
    }
}
