//! Keeps the replica off nodes that have delayed the guest's output (`max_delay`). Performs no I/O, and the caller supplies
//! the time.
//!
//! To the protocol, this is a link that fails and stays down. The primary therefore continues only with the usual proof (I2).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a frozen primary waits for that proof before it continues the old replica.
const PROOF_WAIT: Duration = Duration::from_secs(10);
/// The time before the first probe. It quadruples if the node fails again within [`HOLD_MAX`] of its return.
const HOLD_MIN: Duration = Duration::from_secs(15);
const HOLD_MAX: Duration = Duration::from_secs(3600);
/// The consecutive probes that a node must pass.
const PROBES: u32 = 10;
const AFTER_PASSED_PROBE: Duration = Duration::from_secs(1);
const AFTER_FAILED_PROBE: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Avoided {
    since: Instant,
    hold: Duration,
    next_probe: Instant,
    probes_left: u32,
}

/// The nodes that have ever been avoided.
#[derive(Debug, Default)]
pub struct Avoidance {
    nodes: BTreeMap<String, Avoided>,
}

impl Avoidance {
    pub fn begin(&mut self, node: &str, now: Instant) {
        let recent = (self.nodes.get(node)).filter(|earlier| now < earlier.next_probe + HOLD_MAX);
        let hold = recent.map_or(HOLD_MIN, |earlier| (earlier.hold * 4).min(HOLD_MAX));
        let avoided = Avoided {
            since: now,
            hold,
            next_probe: now + hold,
            probes_left: PROBES,
        };
        self.nodes.insert(node.to_owned(), avoided);
    }

    /// Stops avoiding `node`, or all nodes.
    pub fn end(&mut self, node: Option<&str>) {
        for (name, avoided) in &mut self.nodes {
            if node.is_none_or(|node| node == name) {
                avoided.probes_left = 0;
            }
        }
    }

    /// The nodes that get no replica.
    pub fn nodes(&self) -> impl Iterator<Item = &String> {
        (self.nodes.iter()).filter_map(|(name, it)| (it.probes_left > 0).then_some(name))
    }

    /// Whether `node` must not be dialed now. `is_solo`: it holds no replica any more.
    pub fn bars(&self, node: &str, is_solo: bool, now: Instant) -> bool {
        let until = |it: &Avoided| {
            if is_solo {
                it.next_probe
            } else {
                it.since + PROOF_WAIT
            }
        };
        (self.nodes.get(node)).is_some_and(|it| it.probes_left > 0 && now < until(it))
    }

    pub fn record_probe(&mut self, node: &str, has_passed: bool, now: Instant) {
        if let Some(avoided) = self.nodes.get_mut(node).filter(|it| it.probes_left > 0) {
            (avoided.probes_left, avoided.next_probe) = if has_passed {
                (avoided.probes_left - 1, now + AFTER_PASSED_PROBE)
            } else {
                (PROBES, now + AFTER_FAILED_PROBE)
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Avoids n2 at `began`, and returns when it is accepted again. `passes` gets the number of the probe.
    fn accepted_at(
        avoidance: &mut Avoidance,
        began: Instant,
        passes: impl Fn(u32) -> bool,
    ) -> Option<Instant> {
        avoidance.begin("n2", began);
        let mut probes = 0;
        (0..9000)
            .map(|second| began + Duration::from_secs(second))
            .find(|&now| {
                if !avoidance.bars("n2", true, now) {
                    probes += 1;
                    avoidance.record_probe("n2", passes(probes), now);
                }
                avoidance.nodes().next().is_none()
            })
    }

    #[test]
    fn node_returns_only_after_consecutive_good_probes() {
        let (mut avoidance, now) = (Avoidance::default(), Instant::now());
        assert_eq!(
            accepted_at(&mut avoidance, now, |probe| probe % 10 != 0),
            None
        );
        assert!(!avoidance.bars("n3", true, now));
    }

    #[test]
    fn each_new_fault_within_an_hour_lengthens_the_wait() {
        let (mut avoidance, mut now) = (Avoidance::default(), Instant::now());
        let waits = [20, 20, 20, 20, 3700, 0].map(|healthy_for| {
            let accepted = accepted_at(&mut avoidance, now, |_| true).expect("accepted");
            let wait = (accepted - now).as_secs();
            now = accepted + Duration::from_secs(healthy_for);
            wait
        });
        assert_eq!(waits, [24, 69, 249, 969, 3609, 24]);
    }

    #[test]
    fn frozen_primary_returns_to_its_replica_without_a_proof() {
        let (mut avoidance, now) = (Avoidance::default(), Instant::now());
        avoidance.begin("n2", now);
        assert!(avoidance.bars("n2", false, now));
        assert!(!avoidance.bars("n2", false, now + PROOF_WAIT));
    }
}
