use super::*;

const MS: Duration = Duration::from_millis(1);

/// A pair whose ordinary checkpoints take 2 ms.
struct Pair {
    payoff: Payoff,
    now: Instant,
}

impl Pair {
    fn new() -> Self {
        let mut payoff = Payoff::default();
        payoff.record_checkpoint(2 * MS, false);
        let now = Instant::now();
        Self { payoff, now }
    }

    /// `count` packets wait together for `wait_ms`, and match.
    fn matches(&mut self, count: usize, wait_ms: u32) {
        let offered_at = self.now;
        self.now += wait_ms * MS;
        (0..count).for_each(|_| self.payoff.record_match(offered_at, self.now));
    }

    fn unmatched(&mut self, reason: Reason, wait_ms: u32) {
        let offered_at = self.now;
        self.now += wait_ms * MS;
        self.payoff.record_unmatched(reason, offered_at, self.now);
    }

    /// Fails an attempt, and waits for the next one. Returns the delay in seconds.
    fn fail(&mut self) -> u64 {
        self.unmatched(Reason::Failed, 0);
        let began = self.now;
        while !self.payoff.admit(self.now) {
            self.now += Duration::from_secs(1);
        }
        (self.now - began).as_secs()
    }
}

#[test]
fn slow_rollbacks_need_more_matches_than_fast_ones() {
    for (rollback_ms, matches, falls_back) in [
        (1, 20, false),
        (1, 10, true),
        (60, 50, false),
        (60, 40, true),
    ] {
        let mut pair = Pair::new();
        for _ in 0..50 {
            pair.matches(1, rollback_ms);
            pair.matches(matches, 1);
            pair.unmatched(Reason::Different, 1);
        }
        let fallback = pair.payoff.fallback();
        assert_eq!(fallback.is_some(), falls_back, "{rollback_ms} {matches}");
    }
}

#[test]
fn slow_follower_uses_up_all_credit_within_seconds() {
    let mut pair = Pair::new();
    pair.matches(5000, 1);
    let began = pair.now;
    while pair.payoff.fallback().is_none() {
        pair.matches(1, 50);
    }
    assert_eq!(pair.payoff.fallback(), Some(Reason::Slow));
    assert_eq!((pair.now - began).as_secs(), 2);
}

#[test]
fn one_stall_of_many_connections_does_not_end_an_attempt() {
    let mut pair = Pair::new();
    pair.matches(64, 290);
    assert_eq!(pair.payoff.fallback(), None);
}

#[test]
fn rare_packets_of_an_idle_guest_cause_no_fallback() {
    let mut pair = Pair::new();
    for _ in 0..100 {
        pair.unmatched(Reason::NotTcp, 0);
        pair.payoff.record_quiet_epoch();
    }
    assert_eq!(pair.payoff.fallback(), None);
}

#[test]
fn compared_epochs_correct_an_estimate_from_the_boot_and_never_raise_it() {
    let mut payoff = Payoff::default();
    payoff.record_checkpoint(100 * MS, false);
    assert_eq!(payoff.timeout(), 2000 * MS);
    (0..10).for_each(|_| payoff.record_checkpoint(2 * MS, true));
    (0..10).for_each(|_| payoff.record_checkpoint(90 * MS, true));
    assert!(payoff.checkpoint_delay <= Some(4 * MS));
    assert_eq!(payoff.timeout(), TIMEOUT_MIN);
}

#[test]
fn retry_delay_doubles_until_an_attempt_pays_or_the_load_ends() {
    let mut pair = Pair::new();
    assert_eq!([(); 7].map(|()| pair.fail()), [2, 4, 8, 16, 32, 64, 64]);
    pair.matches(1000, 1);
    assert_eq!([(); 2].map(|()| pair.fail()), [2, 4]);
    pair.payoff.record_quiet_epoch();
    assert_eq!(pair.fail(), 2);
}

#[test]
fn starting_follower_does_not_lengthen_the_delay() {
    let mut pair = Pair::new();
    for _ in 0..9 {
        pair.unmatched(Reason::Starting, 0);
        assert!(!pair.payoff.admit(pair.now));
        pair.now += STARTING_DELAY;
        assert!(pair.payoff.admit(pair.now));
    }
    assert_eq!(pair.fail(), 2);
}
