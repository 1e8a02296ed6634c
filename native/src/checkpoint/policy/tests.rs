//! Tests of every sync mode with a fake clock.

use super::*;
use crate::checkpoint::{Commit, Compression, Flush};
use proptest::prelude::*;

const PAUSE: Duration = Duration::from_micros(800);
const SCAN: Duration = Duration::from_micros(30);
const ACK: Duration = Duration::from_micros(300);
const SERVICE: Duration = Duration::from_micros(120);
const STEP: Duration = Duration::from_micros(100);
pub(super) const BOUNDS: EpochBounds = EpochBounds {
    age: Duration::from_millis(100),
    pages: 4096,
};

pub(super) fn tuning(sync_mode: SyncMode) -> Tuning {
    Tuning {
        sync_mode,
        commit: Commit::Pipelined,
        interval_ms: 20,
        latency_budget_ms: 5,
        paused_max_percent: 100,
        compression: Compression::Auto,
        freeze_timeout_ms: 0,
        flush: Flush::Strict,
        resync_mib_per_s: 0,
        references: true,
    }
}

/// The result of a closed-loop simulation of a guest that serves requests sequentially.
struct Served {
    answers: u32,
    checkpoints: u32,
    elapsed: Duration,
}

impl Served {
    fn rate(&self) -> f64 {
        f64::from(self.answers) / self.elapsed.as_secs_f64()
    }
}

/// Simulates `clients` that each send a new request after every response. The guest makes no progress while paused.
fn serve(tuning: Tuning, clients: u32, rounds: u32) -> Served {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning, BOUNDS, begin);
    let (mut now, mut queued, mut open, mut sealed) = (begin, clients, 0, 0);
    let (mut answers, mut checkpoints) = (0, 0);
    let mut progress = Duration::ZERO;
    let mut ack_at: Option<Instant> = None;
    while checkpoints < rounds {
        let due = if ack_at.is_some() {
            None
        } else {
            Some(policy.due())
        };
        let answer_at = (queued > 0).then(|| now + SERVICE.saturating_sub(progress));
        let next = [due.map(|at| at.max(now)), answer_at, ack_at]
            .into_iter()
            .flatten()
            .min()
            .expect("an event is pending");
        if queued > 0 {
            progress += next - now;
        }
        now = next;
        if ack_at == Some(now) {
            ack_at = None;
            policy.released();
            (answers, queued, sealed) = (answers + sealed, queued + sealed, 0);
        } else if answer_at == Some(now) {
            (queued, open, progress) = (queued - 1, open + 1, Duration::ZERO);
            policy.output(1, now);
        } else {
            checkpoints += 1;
            (sealed, open) = (open, 0);
            policy.captured(60, SCAN, now);
            now += PAUSE;
            policy.resumed(now);
            ack_at = Some(now + ACK);
        }
    }
    Served {
        answers,
        checkpoints,
        elapsed: now - begin,
    }
}

#[test]
fn adaptive_mode_does_not_delay_single_client() {
    let event = serve(tuning(SyncMode::Event), 1, 400);
    let adaptive = serve(tuning(SyncMode::Adaptive), 1, 400);
    assert_eq!(
        (event.answers, event.elapsed),
        (adaptive.answers, adaptive.elapsed)
    );
}

#[test]
fn many_clients_are_served_with_fewer_checkpoints_and_faster() {
    for clients in [4, 16, 64] {
        let event = serve(tuning(SyncMode::Event), clients, 400);
        let adaptive = serve(tuning(SyncMode::Adaptive), clients, 400);
        let per_answer = |s: &Served| f64::from(s.checkpoints) / f64::from(s.answers);
        assert!(
            per_answer(&adaptive) < per_answer(&event),
            "{clients} clients"
        );
        assert!(
            adaptive.rate() > event.rate() * 1.2,
            "{clients} clients: {} against {}",
            adaptive.rate(),
            event.rate()
        );
    }
}

#[test]
fn wait_for_a_burst_grows_with_the_missing_outputs() {
    let wait_with = |burst| {
        let begin = Instant::now();
        let mut policy = Policy::new(tuning(SyncMode::Adaptive), BOUNDS, begin);
        policy.captured(60, SCAN, begin);
        let now = begin + PAUSE;
        policy.resumed(now);
        policy.burst = burst;
        policy.output(1, now);
        policy.due() - now
    };
    assert_eq!(wait_with(1.0), Duration::ZERO);
    // A single client sometimes gets a TCP acknowledgement before its reply.
    assert_eq!(wait_with(2.0), SILENCE_MIN);
    assert_eq!(wait_with(4.0), PAUSE);
    assert_eq!(wait_with(64.0), 2 * PAUSE);
}

#[test]
fn burst_estimate_decays_after_clients_leave() {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning(SyncMode::Adaptive), BOUNDS, begin);
    policy.burst = 64.0;
    let mut now = begin;
    for _ in 0..40 {
        now += ACK;
        policy.output(1, now);
        policy.captured(60, SCAN, now);
        now += PAUSE;
        policy.resumed(now);
        policy.released();
    }
    policy.output(1, now);
    assert_eq!(policy.due(), now.max(policy.runs_since));
}

#[test]
fn interval_mode_ignores_output() {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning(SyncMode::Interval), BOUNDS, begin);
    policy.output(9, begin);
    assert_eq!(policy.due(), begin + Duration::from_millis(20));
}

#[test]
fn an_epoch_that_grows_fast_is_kept_short() {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning(SyncMode::Event), BOUNDS, begin);
    assert_eq!(policy.due(), begin + BOUNDS.age);
    let mut now = begin;
    for _ in 0..30 {
        now += Duration::from_millis(10);
        policy.captured(4096, SCAN, now);
        policy.resumed(now);
    }
    let size_bound = policy.due() - now;
    assert!(
        size_bound < Duration::from_millis(12),
        "checkpoint is due after {size_bound:?}, but the guest reaches the page limit in 10 ms"
    );
}

#[test]
fn pause_estimate_excludes_unrelated_pauses() {
    let begin = Instant::now();
    let bounded = Tuning {
        paused_max_percent: 50,
        ..tuning(SyncMode::Event)
    };
    let mut policy = Policy::new(bounded, BOUNDS, begin);
    policy.captured(1, SCAN, begin);
    policy.resumed(begin + PAUSE);
    policy.captured(1, SCAN, begin + 2 * PAUSE);
    policy.interrupted(begin + 3 * PAUSE);
    let much_later = begin + Duration::from_secs(5);
    policy.resumed(much_later);
    policy.output(1, much_later);
    assert_eq!(policy.due(), much_later + PAUSE);
}

#[test]
fn output_of_failed_transaction_triggers_new_checkpoint() {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning(SyncMode::Event), BOUNDS, begin);
    policy.output(1, begin);
    policy.captured(1, SCAN, begin);
    policy.resumed(begin);
    assert_eq!(policy.due(), begin + BOUNDS.age);
    policy.unsealed(begin);
    assert_eq!(policy.due(), begin);
}

fn mode() -> impl Strategy<Value = SyncMode> {
    prop_oneof![
        Just(SyncMode::Event),
        Just(SyncMode::Interval),
        Just(SyncMode::Adaptive)
    ]
}

#[test]
fn page_limit_can_be_scaled() {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning(SyncMode::Event), BOUNDS, begin);
    let pages = usize::try_from(BOUNDS.pages).expect("value fits the integer type");
    policy.scale_page_limit(4);
    for (ms, times) in [(10, 1), (40, 3)] {
        policy.record_scan(times * pages, begin + Duration::from_millis(ms));
        assert!(!policy.is_large());
    }
    policy.scale_page_limit(1);
    assert!(policy.is_large());
    policy.scale_page_limit(4);
    policy.record_scan(4 * pages, begin + Duration::from_millis(70));
    assert!(policy.is_large());
    // Scaling does not affect the age limit.
    assert!(policy.is_full(begin + BOUNDS.age));
}

#[test]
fn age_limit_counts_only_guest_run_time() {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning(SyncMode::Interval), BOUNDS, begin);
    let half = BOUNDS.age / 2;
    policy.interrupted(begin + half);
    let later = begin + Duration::from_secs(5);
    assert_eq!((policy.full_at(), policy.scan_due()), (None, None));
    assert!(!policy.is_full(later));
    policy.resumed(later);
    assert_eq!(policy.full_at(), Some(later + half));
    assert!(!policy.is_full(later + half / 2));
    assert!(policy.is_full(later + half));
    assert_eq!(policy.captured(1, SCAN, later + half), BOUNDS.age);
    assert!(!policy.is_full(later + BOUNDS.age));
}

#[test]
fn page_limit_overrides_pause_limit() {
    let begin = Instant::now();
    let bounded = Tuning {
        paused_max_percent: 10,
        ..tuning(SyncMode::Interval)
    };
    let mut policy = Policy::new(bounded, BOUNDS, begin);
    policy.captured(1, SCAN, begin);
    let pause = Duration::from_millis(500);
    policy.resumed(begin + pause);
    let now = begin + pause + Duration::from_millis(2);
    assert_eq!(policy.due(), begin + pause + BOUNDS.age);
    policy.record_scan(5000, now);
    assert!(policy.is_full(now) && policy.due() <= now);
}

#[test]
fn short_epochs_need_no_extra_scan() {
    let begin = Instant::now();
    let mut policy = Policy::new(tuning(SyncMode::Event), BOUNDS, begin);
    let mut now = begin;
    for _ in 0..40 {
        // The hot pages of a short epoch do not predict the sustained dirty rate.
        now += SERVICE;
        policy.captured(150, SCAN, now);
        now += PAUSE;
        policy.resumed(now);
        let scan_at = policy.scan_due().expect("guest is running");
        assert!(
            scan_at >= now + Duration::from_millis(5),
            "{:?}",
            scan_at - now
        );
    }
}

proptest! {
    /// For any history, the policy respects the latency budget, the age limit and the minimum run time.
    #[test]
    fn every_mode_keeps_its_bounds(
        mode in mode(),
        paused_max_percent in 10u8..=100,
        steps in prop::collection::vec((0u32..20, 0u64..3000, 0usize..5000, 0u64..3000, any::<bool>()), 1..60),
    ) {
        let begin = Instant::now();
        let mut policy = Policy::new(Tuning { paused_max_percent, ..tuning(mode) }, BOUNDS, begin);
        let mut now = begin;
        for (outputs, after_us, pages, pause_us, acked) in steps {
            now += Duration::from_micros(after_us);
            policy.output(outputs, now);
            let due = policy.due();
            let bound = policy.full_at().expect("guest is running");
            let least = (policy.runs_since + policy.min_run_time()).min(bound);
            prop_assert!(due >= least);
            prop_assert!(due <= bound);
            prop_assert!(bound <= policy.runs_since + BOUNDS.age);
            if let Some(open) = &policy.open {
                let latest = match mode {
                    SyncMode::Event => open.first,
                    SyncMode::Adaptive | SyncMode::Compare => open.first + policy.tuning().latency_budget(),
                    SyncMode::Interval => policy.last_capture + policy.tuning().interval(),
                };
                prop_assert!(due <= latest.max(least));
            }
            now = now.max(due);
            policy.captured(pages, SCAN, now);
            now += Duration::from_micros(pause_us);
            policy.resumed(now);
            if acked { policy.released() } else { policy.unsealed(now) }
        }
    }

    /// For any write pattern and link delay, the epoch limits hold and the guest eventually resumes.
    #[test]
    fn epoch_limits_hold_while_checkpoint_is_in_flight(
        mode in mode(),
        paused_max_percent in 10u8..=100,
        // Dirty pages and outputs per 0.1 ms step, and a repeat count.
        steps in prop::collection::vec((prop_oneof![Just(0u64), 0u64..8, 0u64..200], 0u32..2, 1u32..80), 1..40),
        flights_ms in prop::collection::vec(0u64..400, 1..20),
        pauses_us in prop::collection::vec(50u64..200_000, 1..20),
    ) {
        let begin = Instant::now();
        let mut policy = Policy::new(Tuning { paused_max_percent, ..tuning(mode) }, BOUNDS, begin);
        let mut now = begin;
        let (mut pages, mut unseen, mut late, mut ran) = (0, 0, 0, Duration::ZERO);
        let mut acked_at: Option<Instant> = None;
        let mut is_paused = false;
        let (mut flights, mut pauses) = (flights_ms.iter().cycle(), pauses_us.iter().cycle());
        let steps = steps.into_iter().flat_map(|(written, outputs, times)| {
            std::iter::repeat_n((written, outputs), times as usize)
        });
        let mut paused_time = Duration::ZERO;
        for (written, outputs) in steps {
            now += STEP;
            if is_paused {
                paused_time += STEP;
            } else {
                (pages, unseen, ran) = (pages + written, unseen + written, ran + STEP);
                policy.output(outputs, now);
            }
            if acked_at.is_some_and(|at| now >= at) {
                acked_at = None;
                policy.released();
            }
            if policy.scan_due().is_some_and(|at| now >= at) {
                policy.record_scan(usize::try_from(pages).expect("value fits the integer type"), now);
                (unseen, late) = (0, unseen);
            }
            let is_ready = acked_at.is_none();
            if is_ready && (is_paused || now >= policy.due()) {
                prop_assert_eq!(policy.captured(usize::try_from(pages).expect("value fits the integer type"), SCAN, now), ran);
                now += Duration::from_micros(*pauses.next().expect("infinite source"));
                policy.resumed(now);
                acked_at = Some(now + Duration::from_millis(*flights.next().expect("infinite source")));
                (pages, unseen, late) = (0, 0, 0);
                (ran, is_paused, paused_time) = (Duration::ZERO, false, Duration::ZERO);
            } else if !is_paused && policy.is_full(now) {
                prop_assert!(!is_ready, "no checkpoint is due although the epoch is full and the link is idle");
                policy.interrupted(now);
                is_paused = true;
            }
            prop_assert!(ran <= BOUNDS.age + STEP, "{:?}", ran);
            prop_assert!(pages <= BOUNDS.pages + late.max(unseen), "{} pages, {} seen late", pages, late);
            prop_assert!(unseen <= 200 * 101, "{} pages not seen", unseen);
            prop_assert!(paused_time <= Duration::from_millis(401), "guest was not resumed");
        }
    }

    #[test]
    fn the_paused_share_stays_within_its_bound(max_percent in 10u8..=90, clients in 1u32..20) {
        let tuning = Tuning { paused_max_percent: max_percent, ..tuning(SyncMode::Adaptive) };
        let served = serve(tuning, clients, 200);
        let paused = PAUSE.as_secs_f64() * f64::from(served.checkpoints) / served.elapsed.as_secs_f64();
        // The last pause has no run after it.
        prop_assert!(paused <= f64::from(max_percent) / 100.0 + 0.01, "{paused}");
    }
}
