//! Quantiles of checkpoint pause times and sizes, kept in constant memory.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::delays::Delays;
use super::distribution::{Distribution, Quantiles};

/// The firmware can reset the machine once more during a reboot.
const SAME_RESET: Duration = Duration::from_secs(1);
/// Histogram limit for durations: one minute, in microseconds.
const LARGEST_US: u64 = 60_000_000;
/// Histogram limit for page counts: the RAM of the largest guest.
const LARGEST_PAGES: u64 = 1 << 28;
/// Histogram limit for transaction sizes: the same amount in bytes.
const LARGEST_BYTES: u64 = 1 << 40;

/// The phases of a checkpoint pause, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// Stop the vCPUs.
    Stop,
    /// Save the CPU and device state in QEMU.
    Save,
    /// Collect the remaining output.
    Drain,
    /// Find the dirty pages.
    Scan,
    /// Copy the dirty pages. Includes sending them if they exceed the staging buffer.
    Copy,
    /// Resume the vCPUs.
    Cont,
}

impl Part {
    /// All phases, in order.
    pub const ALL: [Self; 6] = [
        Self::Stop,
        Self::Save,
        Self::Drain,
        Self::Scan,
        Self::Copy,
        Self::Cont,
    ];
}

/// Times the phases of one pause.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch {
    since: Instant,
    parts: [Duration; Part::ALL.len()],
}

impl Stopwatch {
    /// Starts timing a pause at `now`.
    pub fn start(now: Instant) -> Self {
        Self {
            since: now,
            parts: [Duration::ZERO; Part::ALL.len()],
        }
    }

    /// Ends phase `part` at `now` and starts the next.
    pub fn lap(&mut self, part: Part, now: Instant) {
        self.parts[part as usize] += now.saturating_duration_since(self.since);
        self.since = now;
    }

    /// Time spent in `part` so far.
    pub fn part(&self, part: Part) -> Duration {
        self.parts[part as usize]
    }

    /// Attributes the unaccounted remainder of the pause time `whole` to the last phase.
    fn finish(mut self, whole: Duration) -> [Duration; Part::ALL.len()] {
        let others = self.parts.iter().sum();
        self.parts[Part::Cont as usize] += whole.saturating_sub(others);
        self.parts
    }
}

/// The number and the sum of a series of durations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Durations {
    /// Number of samples.
    pub count: u64,
    /// Their sum.
    pub total_us: u64,
}

impl Durations {
    fn record(&mut self, sample: Duration) {
        self.count += 1;
        self.total_us = self.total_us.saturating_add(microseconds(sample));
    }
}

/// What references have saved and cost, in blocks of 4 KiB.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReferenceCounts {
    /// The pages and written blocks that were sent as references.
    pub sent: u64,
    /// The blocks that the secondary was asked to read from its disks.
    pub read_blocks: u64,
}

/// Checkpoint counters and histograms.
#[derive(Debug)]
pub struct Statistics {
    checkpoints: u64,
    pages: u64,
    bytes: u64,
    pauses: Durations,
    output_delays: Durations,
    crashes: u64,
    /// The number of resets, and the time of the last one.
    resets: (u64, Option<Instant>),
    /// The waits for the secondary that took too long.
    pub delays: Delays,
    /// The references since the engine's start.
    pub references: ReferenceCounts,
    pause_us: Distribution,
    parts_us: [Distribution; Part::ALL.len()],
    epoch_us: Distribution,
    dirty_pages: Distribution,
    transaction_bytes: Distribution,
}

impl Statistics {
    /// Creates empty statistics.
    pub fn new() -> Self {
        Self {
            checkpoints: 0,
            pages: 0,
            bytes: 0,
            pauses: Durations::default(),
            output_delays: Durations::default(),
            crashes: 0,
            resets: (0, None),
            delays: Delays::default(),
            references: ReferenceCounts::default(),
            pause_us: Distribution::new(LARGEST_US),
            parts_us: std::array::from_fn(|_| Distribution::new(LARGEST_US)),
            epoch_us: Distribution::new(LARGEST_US),
            dirty_pages: Distribution::new(LARGEST_PAGES),
            transaction_bytes: Distribution::new(LARGEST_BYTES),
        }
    }

    /// Resets the histograms and keeps the cumulative counters.
    pub fn restart(&mut self) {
        let parts = self.parts_us.iter_mut();
        let others = [
            &mut self.pause_us,
            &mut self.epoch_us,
            &mut self.dirty_pages,
            &mut self.transaction_bytes,
        ];
        parts.chain(others).for_each(Distribution::reset);
    }

    /// Records a checkpoint of `pages` pages.
    pub fn record_checkpoint(&mut self, pages: usize) {
        self.checkpoints += 1;
        self.pages += pages as u64;
        self.dirty_pages.record(pages as u64);
    }

    /// Records the guest's run time between two checkpoints.
    pub fn record_epoch(&mut self, ran: Duration) {
        self.epoch_us.record(microseconds(ran));
    }

    /// Records a transaction's size on the wire.
    pub fn record_transaction(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.transaction_bytes.record(bytes);
    }

    /// Records a pause. `stopwatch` covers it up to the resume command.
    pub fn record_pause(&mut self, pause: Duration, stopwatch: Stopwatch) {
        self.pauses.record(pause);
        self.pause_us.record(microseconds(pause));
        for (histogram, part) in self.parts_us.iter_mut().zip(stopwatch.finish(pause)) {
            histogram.record(microseconds(part));
        }
    }

    /// Records a release of output whose oldest packet was buffered for `delay`.
    pub fn record_output_delay(&mut self, delay: Duration) {
        self.output_delays.record(delay);
    }

    /// Records a guest panic or a watchdog timeout.
    pub fn record_crash(&mut self) {
        self.crashes += 1;
    }

    /// All checkpoint pauses since the engine's start.
    pub fn pauses(&self) -> Durations {
        self.pauses
    }

    /// All output delays since the engine's start.
    pub fn output_delays(&self) -> Durations {
        self.output_delays
    }

    /// Records a reset of the guest.
    pub fn record_reset(&mut self, now: Instant) {
        if self.resets.1.is_none_or(|last| now >= last + SAME_RESET) {
            self.resets = (self.resets.0 + 1, Some(now));
        }
    }

    /// Resets of the guest since the engine's start.
    pub fn resets(&self) -> u64 {
        self.resets.0
    }

    /// Guest panics and watchdog timeouts since the engine's start.
    pub fn crashes(&self) -> u64 {
        self.crashes
    }

    /// Checkpoints made since the engine's start.
    pub fn checkpoints(&self) -> u64 {
        self.checkpoints
    }

    /// Total pages in all checkpoints.
    pub fn pages(&self) -> u64 {
        self.pages
    }

    /// Total bytes of all checkpoints on the wire.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Pauses in microseconds; `None` before the first.
    pub fn pause_us(&self) -> Option<Quantiles> {
        self.pause_us.quantiles()
    }

    /// Duration of one pause phase in microseconds, or `None` before the first pause.
    pub fn part_us(&self, part: Part) -> Option<Quantiles> {
        self.parts_us[part as usize].quantiles()
    }

    /// Guest run time per epoch in microseconds, or `None` before the second checkpoint.
    pub fn epoch_us(&self) -> Option<Quantiles> {
        self.epoch_us.quantiles()
    }

    /// Pages per checkpoint; `None` before the first.
    pub fn dirty_pages(&self) -> Option<Quantiles> {
        self.dirty_pages.quantiles()
    }

    /// Bytes per checkpoint; `None` before the first.
    pub fn transaction_bytes(&self) -> Option<Quantiles> {
        self.transaction_bytes.quantiles()
    }
}

impl Default for Statistics {
    fn default() -> Self {
        Self::new()
    }
}

fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_add_up_to_pause_time() {
        let begin = Instant::now();
        let at = |us| begin + Duration::from_micros(us);
        let mut stopwatch = Stopwatch::start(begin);
        for (part, us) in [
            (Part::Stop, 10),
            (Part::Save, 50),
            (Part::Drain, 51),
            (Part::Scan, 71),
            (Part::Copy, 80),
        ] {
            stopwatch.lap(part, at(us));
        }
        let mut statistics = Statistics::new();
        assert_eq!(statistics.part_us(Part::Stop), None);
        statistics.record_pause(Duration::from_micros(100), stopwatch);
        let median = |part| statistics.part_us(part).map(|(p50, _, _)| p50);
        let medians = Part::ALL.map(|part| median(part).expect("recorded"));
        assert_eq!(medians, [10, 40, 1, 20, 9, 20]);
        assert_eq!(statistics.pause_us(), Some((100, 100, 100)));
        // The pause and its phases use different clocks, so the pause can be shorter than their sum.
        statistics.record_pause(Duration::from_micros(60), stopwatch);
        assert_eq!(statistics.part_us(Part::Cont), Some((0, 20, 20)));
    }

    #[test]
    fn restart_resets_histograms_and_keeps_counters() {
        let mut statistics = Statistics::new();
        statistics.record_checkpoint(7);
        statistics.record_transaction(9000);
        statistics.record_pause(Duration::from_millis(1), Stopwatch::start(Instant::now()));
        statistics.record_epoch(Duration::from_micros(100));
        assert_eq!(statistics.epoch_us(), Some((100, 100, 100)));
        statistics.record_output_delay(Duration::from_micros(300));
        statistics.restart();
        let once = |total_us| Durations { count: 1, total_us };
        assert_eq!(statistics.pauses(), once(1000));
        assert_eq!(statistics.output_delays(), once(300));
        assert_eq!(statistics.pause_us(), None);
        assert_eq!(statistics.epoch_us(), None);
        assert_eq!(statistics.part_us(Part::Save), None);
        assert_eq!(statistics.dirty_pages(), None);
        assert_eq!(statistics.transaction_bytes(), None);
        let counts = [
            statistics.checkpoints(),
            statistics.pages(),
            statistics.bytes(),
        ];
        assert_eq!(counts, [1, 7, 9000]);
    }
}
