//! Tests of the policy on hosts that resume slowly or have slow page faults.

use super::tests::{BOUNDS, tuning};
use super::*;

const MS: Duration = Duration::from_millis(1);

#[derive(Debug, Clone, Copy)]
struct Host {
    pause: Duration,
    lag: Duration,
    fault: Duration,
}

const FAULTS: u32 = 100;
const FAST: Host = Host {
    pause: Duration::from_micros(300),
    lag: Duration::ZERO,
    fault: Duration::from_micros(3),
};
const SLOW: Host = Host {
    pause: Duration::from_millis(30),
    lag: Duration::from_millis(10),
    fault: Duration::from_micros(300),
};

fn default_policy() -> Policy {
    let defaults = Tuning {
        paused_max_percent: 75,
        ..tuning(SyncMode::Adaptive)
    };
    Policy::new(defaults, BOUNDS, Instant::now())
}

/// Takes 100 checkpoints. Returns the guest's run time in the last epoch.
fn run(policy: &mut Policy, host: Host, has_output: bool) -> Duration {
    let mut ran = Duration::ZERO;
    for _ in 0..100 {
        policy.output(has_output.into(), policy.runs_since);
        let now = policy.due().max(policy.runs_since);
        ran = policy.captured(FAULTS as usize, Duration::ZERO, now);
        policy.resumed(now + host.pause);
        policy.record_faults(FAULTS, host.fault);
        policy.record_whole_pause(host.pause + host.lag);
        policy.released();
    }
    ran
}

#[test]
fn guest_keeps_its_share_after_slow_faults() {
    let ran = run(&mut default_policy(), SLOW, true);
    let useful = ran.saturating_sub(SLOW.lag + SLOW.fault * FAULTS);
    let share = useful.as_secs_f64() / (SLOW.pause + ran).as_secs_f64();
    assert!((0.22..=0.25).contains(&share), "{share}");
}

#[test]
fn normal_faults_delay_no_checkpoint() {
    let ran = run(&mut default_policy(), FAST, true);
    assert!(ran.abs_diff(FAST.pause / 3) < MS / 1000, "{ran:?}");
}

#[test]
fn long_pause_does_not_shorten_an_epoch_without_output() {
    let host = Host {
        pause: BOUNDS.age,
        ..FAST
    };
    assert_eq!(run(&mut default_policy(), host, false), BOUNDS.age);
}

#[test]
fn age_limit_overrides_the_recovery() {
    let host = Host {
        fault: 5 * MS,
        ..SLOW
    };
    assert_eq!(run(&mut default_policy(), host, true), BOUNDS.age);
}

#[test]
fn disabled_pause_limit_ignores_the_recovery() {
    let mut policy = Policy::new(tuning(SyncMode::Event), BOUNDS, Instant::now());
    assert_eq!(run(&mut policy, SLOW, true), Duration::ZERO);
}

#[test]
fn bottleneck_is_reported_while_it_lasts() {
    let mut policy = default_policy();
    for (host, has_output, expected) in [
        (FAST, false, false),
        (SLOW, true, true),
        (FAST, false, false),
    ] {
        run(&mut policy, host, has_output);
        assert_eq!(policy.is_bottleneck(), expected, "{host:?}");
    }
}

#[test]
fn repeated_waits_for_an_ack_are_a_bottleneck_but_one_wait_is_not() {
    let mut policy = default_policy();
    let wait_for_ack = |policy: &mut Policy| {
        let full_at = policy.full_at().expect("guest is running");
        policy.interrupted(full_at);
        let acked_at = full_at + Duration::from_secs(10);
        policy.captured(1, Duration::ZERO, acked_at);
        policy.resumed(acked_at);
        policy.is_bottleneck()
    };
    let reported = [(); 4].map(|()| wait_for_ack(&mut policy));
    assert_eq!(reported, [false, false, true, true]);
}
