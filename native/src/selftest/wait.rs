//! Waits and repetitions. A slow host takes fewer samples, but no check depends on its speed.

use std::thread;
use std::time::{Duration, Instant};

use kemari_selftest_guest::{INIT, INTERRUPTS, RTC, Status, TIMER};

use super::results::{Check, Outcome, quantiles};
use crate::control::messages::Quantiles;

/// How long the guest may take for work of a few milliseconds.
pub(super) const GUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How long an engine may take for a command or an initial sync.
pub(super) const ENGINE_TIMEOUT: Duration = Duration::from_secs(120);
/// The limits of one measurement.
const SAMPLES_MAX: usize = 500;
const SAMPLING_TIME: Duration = Duration::from_secs(2);

/// Polls until `condition` returns a value. Returns `None` after `timeout`.
pub(super) fn until<T>(
    timeout: Duration,
    mut condition: impl FnMut() -> Outcome<Option<T>>,
) -> Outcome<Option<T>> {
    let started = Instant::now();
    loop {
        let waited = started.elapsed();
        let found = condition()?;
        if found.is_some() || waited >= timeout {
            return Ok(found);
        }
        // Frequent polls would slow a busy host further.
        thread::sleep((waited / 10).clamp(Duration::from_millis(1), Duration::from_millis(200)));
    }
}

/// Whether `condition` holds within [`GUEST_TIMEOUT`].
pub(super) fn holds(mut condition: impl FnMut() -> bool) -> bool {
    let found = until(GUEST_TIMEOUT, || Ok(condition().then_some(())));
    matches!(found, Ok(Some(())))
}

/// Repeats a measurement. `sample` returns `None` to discard one.
pub(super) fn measure(
    mut sample: impl FnMut() -> Outcome<Option<Duration>>,
) -> Outcome<Option<Quantiles>> {
    let (started, mut samples) = (Instant::now(), Vec::new());
    while samples.len() < SAMPLES_MAX && started.elapsed() < SAMPLING_TIME {
        samples.extend(sample()?);
    }
    Ok(quantiles(samples))
}

/// Waits until the guest has completed the current round and a whole further one. Otherwise `blame` selects the check from
/// the lost interrupt.
pub(super) fn rounds(
    subject: &str,
    mut status: impl FnMut() -> Outcome<Status>,
    blame: impl FnOnce(usize) -> Check,
) -> Outcome<Status> {
    let wanted = status()?.rounds + 2;
    let progress = || Ok(Some(status()?).filter(|now| now.rounds >= wanted));
    if let Some(status) = until(GUEST_TIMEOUT, progress)? {
        return Ok(status);
    }
    let before = status()?;
    thread::sleep(Duration::from_secs(1));
    let lost = awaited_interrupt(&before, &status()?);
    let name = INTERRUPTS.get(lost).unwrap_or(&"next");
    Err(blame(lost).failure(format!("{subject} waits for its {name} interrupt")))
}

/// The check that explains the `lost` interrupt best. Any earlier pause may have lost it.
pub(super) fn check_of(lost: usize) -> Check {
    if lost == INIT {
        Check::InitSignal
    } else {
        Check::Interrupts
    }
}

/// The interrupt that a stalled guest waits for. It sleeps on its APIC timer during every other wait.
fn awaited_interrupt(before: &Status, after: &Status) -> usize {
    let has_arrived = |interrupt: usize| before.handled[interrupt] != after.handled[interrupt];
    if !has_arrived(TIMER) {
        TIMER
    } else if has_arrived(INIT) {
        RTC
    } else {
        after.step as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counters_of_a_stalled_guest_name_the_lost_interrupt() {
        let lost = |arrived: &[usize]| {
            let mut after = Status {
                step: 2,
                ..Status::default()
            };
            for &interrupt in arrived {
                after.handled[interrupt] += 1;
            }
            INTERRUPTS[awaited_interrupt(&Status::default(), &after)]
        };
        assert_eq!(lost(&[RTC]), "APIC timer");
        assert_eq!(lost(&[TIMER, RTC]), "virtio");
        assert_eq!(lost(&[TIMER, INIT]), "RTC");
    }
}
