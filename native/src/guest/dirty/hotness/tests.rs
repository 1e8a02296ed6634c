use std::time::{Duration, Instant};

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::guest::dirty::costs::Costs;

const MIB_PAGES: usize = 256;
const EPOCH: Duration = Duration::from_millis(5);
const PRICES: Prices = Prices {
    fault_ns: 100,
    transition_ns: 400,
};

/// The times of a host: the handler's part of a fault, and the scan of a region.
#[derive(Clone, Copy)]
struct Host {
    fault: Duration,
    scan: Duration,
}

const USUAL: Host = Host {
    fault: Duration::from_micros(4),
    scan: Duration::from_nanos(700),
};

/// Applies the policy to a guest in the same way as the tracker.
struct Guest {
    host: Host,
    hotness: Hotness,
    costs: Costs,
    now: Instant,
    random: fastrand::Rng,
    transitions: usize,
}

impl Guest {
    fn new(host: Host, mib: usize) -> Self {
        let now = Instant::now();
        let mut costs = Costs::new(host.scan, now);
        costs.record_transition(Duration::from_micros(50));
        Self {
            host,
            hotness: Hotness::new(mib * MIB_PAGES, 1 << 16),
            costs,
            now,
            random: fastrand::Rng::with_seed(1),
            transitions: 0,
        }
    }

    /// Runs `epochs`. Each load is a size in MiB, and the writes per epoch that are scattered over it if no fault delays them.
    fn run(&mut self, epochs: usize, loads: &[(usize, u32)]) {
        let total: u32 = loads.iter().map(|(_, writes)| writes).sum();
        for _ in 0..epochs {
            let mut left = EPOCH;
            while total > 0 && !left.is_zero() {
                let mut choice = self.random.u32(..total);
                let is_chosen = |(_, writes): &&(usize, u32)| {
                    choice
                        .checked_sub(*writes)
                        .map(|rest| choice = rest)
                        .is_none()
                };
                let (mib, _) = loads.iter().find(is_chosen).expect("a load");
                let page = self.random.usize(..mib * MIB_PAGES);
                left = left.saturating_sub(EPOCH / total + self.write(page));
            }
            self.now += EPOCH;
            (self.hotness).charge(self.costs.record_collection(self.now, true));
            self.transitions += apply(&mut self.hotness);
        }
    }

    /// Returns the time for which the guest waits.
    fn write(&mut self, page: usize) -> Duration {
        let is_hot = self.hotness.is_hot(page / CHUNK_PAGES);
        if !is_hot {
            self.costs.record_fault(self.host.fault);
        }
        self.hotness.credit(page, self.costs.prices());
        self.host.fault * if is_hot { 0 } else { 7 }
    }

    fn hot_mib(&self) -> usize {
        self.hotness.hot_pages() / MIB_PAGES
    }
}

/// Makes the transitions that the policy names, and returns their number.
fn apply(hotness: &mut Hotness) -> usize {
    let mut count = 0;
    while let Some(chunk) = hotness.next_to_heat().or_else(|| hotness.next_to_cool()) {
        hotness.changed(chunk);
        count += 1;
    }
    count
}

fn fill_balance(hotness: &mut Hotness, page: usize) {
    (0..4).for_each(|_| hotness.credit(page, PRICES));
}

#[test]
fn same_write_rate_heats_a_small_range_but_not_a_large_one() {
    for (mib, hot_mib) in [(256, 256), (8192, 0), (65_536, 0)] {
        let mut guest = Guest::new(USUAL, 65_536);
        guest.run(1000, &[(mib, 60)]);
        assert_eq!(guest.hot_mib(), hot_mib, "{mib} MiB");
        assert_eq!(
            guest.transitions * CHUNK_PAGES,
            hot_mib * MIB_PAGES,
            "{mib} MiB"
        );
    }
}

#[test]
fn skewed_load_heats_only_its_busy_part() {
    let mut guest = Guest::new(USUAL, 8192);
    guest.run(1000, &[(256, 54), (8192, 6)]);
    assert_eq!(guest.hot_mib(), 256);
}

#[test]
fn measured_costs_move_the_limit() {
    let slow_faults = Host {
        fault: USUAL.fault * 20,
        ..USUAL
    };
    let slow_scans = Host {
        scan: USUAL.scan * 20,
        ..USUAL
    };
    for (host, mib, hot_mib) in [
        (USUAL, 4096, 0),
        (slow_faults, 4096, 4096),
        (slow_scans, 256, 0),
    ] {
        let mut guest = Guest::new(host, mib);
        guest.run(4000, &[(mib, 40)]);
        assert!(
            guest.hot_mib().abs_diff(hot_mib) <= mib / 10,
            "{} of {mib} MiB",
            guest.hot_mib()
        );
    }
}

#[test]
fn guest_that_mostly_waits_for_faults_heats_its_ram_and_cools_after_the_burst() {
    let mut guest = Guest::new(USUAL, 8192);
    guest.run(1000, &[(8192, 1000)]);
    assert_eq!(guest.hot_mib(), 8192);
    guest.run(1000, &[(8192, 60), (2, 10)]);
    assert_eq!(guest.hot_mib(), 2);
    guest.run(1000, &[]);
    assert_eq!(guest.hot_mib(), 0);
}

#[test]
fn region_changes_once_it_has_wasted_a_transition() {
    let mut hotness = Hotness::new(3 * REGION_PAGES, 1 << 16);
    (0..3).for_each(|_| hotness.credit(REGION_PAGES, PRICES));
    assert_eq!(apply(&mut hotness), 0);
    // A long burst earns no more than a short one.
    (0..1000).for_each(|_| hotness.credit(REGION_PAGES, PRICES));
    apply(&mut hotness);
    assert_eq!(
        hotness.next_hot(0, usize::MAX),
        Some(REGION_PAGES..2 * REGION_PAGES)
    );
    hotness.charge(PRICES.transition_ns + PRICES.fault_ns - 1);
    assert_eq!(apply(&mut hotness), 0);
    hotness.charge(1);
    assert_eq!(
        (apply(&mut hotness), hotness.hot_pages()),
        (REGION_CHUNKS, 0)
    );
}

#[test]
fn mappings_stay_bounded_in_a_terabyte_guest() {
    let mut hotness = Hotness::new(1 << 28, 1000);
    (0..4000)
        .step_by(2)
        .for_each(|region| fill_balance(&mut hotness, region * REGION_PAGES));
    apply(&mut hotness);
    assert_eq!(
        (hotness.hot_pages(), hotness.mappings),
        (500 * REGION_PAGES, 1000)
    );
    // Adjacent hot regions share a mapping.
    fill_balance(&mut hotness, REGION_PAGES);
    apply(&mut hotness);
    assert_eq!(hotness.mappings, 998);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]
    /// `split` and `next_hot` agree with `is_hot`, and all chunks of an idle guest turn cold.
    #[test]
    fn hot_ranges_are_consistent_and_cool(busy in vec(0..9000usize, 1..20), from in 0..9000usize, length in 1..2000usize) {
        let mut hotness = Hotness::new(9000, 1 << 16);
        for &page in &busy {
            fill_balance(&mut hotness, page);
        }
        apply(&mut hotness);
        let is_hot = |page: usize| hotness.is_hot(page / CHUNK_PAGES);
        let range = from..(from + length).min(9000);
        let mut at = range.start;
        while at < range.end {
            let (part, is_part_hot) = hotness.split(at..range.end);
            prop_assert!(part.start == at && part.end > at && part.end <= range.end);
            prop_assert!(part.clone().all(|page| is_hot(page) == is_part_hot));
            at = part.end;
        }
        let runs = std::iter::successors(hotness.next_hot(0, usize::MAX), |run| hotness.next_hot(run.end, usize::MAX));
        let is_busy = |page: &usize| busy.iter().any(|it| it / REGION_PAGES == page / REGION_PAGES);
        prop_assert!(runs.flatten().eq((0..9000).filter(is_busy)));
        hotness.charge(PRICES.transition_ns + PRICES.fault_ns);
        apply(&mut hotness);
        prop_assert_eq!((hotness.hot_pages(), hotness.mappings), (0, 1));
    }
}
