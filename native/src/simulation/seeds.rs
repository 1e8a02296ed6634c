//! Runs a range of seeds on all CPUs.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use super::invariant::{Invariant, Violation};
use super::scenario::run;
use super::tally::Tally;
use super::world::{FIRST_COMPARE_SEED, FIRST_DOWNLOAD_SEED, FIRST_RESYNC_SEED, FIRST_STEADY_SEED};
use crate::support::fault::{Fault, INJECTED};

/// The default seed range. The suite `models` runs more.
const SEEDS: Range<u64> = 0..1_000;

/// A seed with episodes takes about as long as this many others.
const EPISODES_SEED_COST: u64 = 4;

/// Runs one seed. An engine panic counts as a violation.
pub(super) fn run_seed(seed: u64, traced: bool) -> Result<Tally, Violation> {
    catch_unwind(AssertUnwindSafe(|| run(seed, traced))).unwrap_or_else(|panic| {
        let message = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|&text| text.to_owned()))
            .unwrap_or_default();
        Err(Violation {
            invariant: Invariant::Soundness,
            message,
        })
    })
}

/// Finds the first violation in `seeds` with `fault` injected.
pub(super) fn first_violation(
    seeds: Range<u64>,
    fault: Option<Fault>,
) -> Result<Tally, (u64, Violation)> {
    let next = AtomicU64::new(seeds.start);
    let found: Mutex<Option<(u64, Violation)>> = Mutex::new(None);
    let total: Mutex<Tally> = Mutex::new(Tally::default());
    let workers = thread::available_parallelism().map_or(2, usize::from);
    thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                INJECTED.set(fault);
                let mut sum = Tally::default();
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end
                        || found.lock().expect("the mutex is not poisoned").is_some()
                    {
                        break;
                    }
                    match run_seed(seed, false) {
                        Ok(tally) => sum += tally,
                        Err(violation) => {
                            let mut found = found.lock().expect("the mutex is not poisoned");
                            if found.as_ref().is_none_or(|(known, _)| *known > seed) {
                                *found = Some((seed, violation));
                            }
                        }
                    }
                }
                *total.lock().expect("the mutex is not poisoned") += sum;
            });
        }
    });
    match found.into_inner().expect("the mutex is not poisoned") {
        Some(found) => Err(found),
        None => Ok(total.into_inner().expect("the mutex is not poisoned")),
    }
}

fn requested_seeds() -> Option<Range<u64>> {
    let text = std::env::var("KEMARI_SIMULATION").ok()?;
    let number = |text: &str| {
        text.parse()
            .expect("KEMARI_SIMULATION must be SEED or FROM..TO")
    };
    Some(match text.split_once("..") {
        Some((from, to)) => number(from)..number(to),
        None => number(&text)..number(&text) + 1,
    })
}

#[test]
fn invariants_hold_for_all_seeds() {
    assert_no_violation(requested_seeds().unwrap_or(SEEDS));
}

fn episode_seeds(first: u64) -> Range<u64> {
    let seeds = requested_seeds().unwrap_or(SEEDS);
    first..first + SEEDS.end.max(seeds.end - seeds.start) / EPISODES_SEED_COST
}

#[test]
fn invariants_hold_for_a_busy_guest() {
    let tally = assert_no_violation(episode_seeds(FIRST_STEADY_SEED));
    assert!(tally.hot_promotions > 0);
}

#[test]
fn invariants_hold_for_downloads() {
    let tally = assert_no_violation(episode_seeds(FIRST_DOWNLOAD_SEED));
    assert!(tally.retransmissions > 0 && tally.powered_off_promotions > 0);
}

#[test]
fn invariants_hold_across_resyncs() {
    assert_no_violation(episode_seeds(FIRST_RESYNC_SEED));
}

#[test]
fn invariants_hold_in_compare_mode() {
    let tally = assert_no_violation(episode_seeds(FIRST_COMPARE_SEED));
    assert!(tally.packets_matched > 0 && tally.follower_promotions > 0);
}

/// In this seed, the secondary fails to send a sync point just after its disks have stored an epoch.
#[test]
fn stored_epoch_is_reported_after_a_failed_send() {
    run_seed(FIRST_COMPARE_SEED + 574, false).expect("the pair recovers");
}

fn assert_no_violation(seeds: Range<u64>) -> Tally {
    if seeds.end - seeds.start == 1 {
        let subscriber = tracing_subscriber::fmt().with_test_writer().finish();
        let result = tracing::subscriber::with_default(subscriber, || run_seed(seeds.start, true));
        println!("{result:?}");
        return result.unwrap_or_else(|_| panic!("seed {}", seeds.start));
    }
    match first_violation(seeds.clone(), None) {
        Ok(tally) => {
            println!("seeds {seeds:?}: {tally:?}");
            tally
        }
        Err((seed, violation)) => panic!(
            "seed {seed} violates {:?}: {}\nRerun with KEMARI_SIMULATION={seed} to print a trace",
            violation.invariant, violation.message
        ),
    }
}
