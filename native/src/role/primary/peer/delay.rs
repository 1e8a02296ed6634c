//! Watches each wait for the secondary. Performs no I/O, and the caller supplies the time.
//!
//! A checkpoint and its ack are the last data in their direction, so TCP would notice their loss only after 200 ms. During a
//! wait that is longer than usual, the primary therefore sends *prompts*: heartbeats that the secondary answers. They reveal
//! a gap in either direction. Each prompt also samples the connection, which shows where the time goes.

use std::time::{Duration, Instant};

use super::ack_timeout::apply_time;
use crate::checkpoint::DelayCause;
use crate::sys::tcp_info::TcpInfo;

/// The interval between prompts starts at twice the usual wait, and doubles within these bounds.
const PROMPT_MIN: Duration = Duration::from_millis(1);
const PROMPT_MAX: Duration = Duration::from_millis(20);
/// A healthy host can stall for a shorter time.
const LATE: Duration = Duration::from_millis(100);
/// A shorter time on the link may be a delayed TCP acknowledgement.
const LATE_ON_LINK: Duration = Duration::from_millis(50);
/// After this time on the link, a checkpoint asks the initial syncs of its host to yield.
const CONGESTED: Duration = Duration::from_millis(10);
/// A longer wait is counted before it ends.
const LONG: Duration = Duration::from_secs(1);
/// A transaction of this size measures the link's rate.
const LARGE_BYTES: u64 = 256 << 10;
/// 100 Mbit/s, until the rate has been measured.
const ASSUMED_NS_PER_BYTE: f64 = 80.0;
/// How many times slower than its reference a link or a disk may be.
const TOLERANCE: u32 = 4;
/// TCP's slow start needs this many round trips for a large checkpoint.
const ROUND_TRIPS: u32 = 8;

/// What the primary sees at a prompt.
#[derive(Debug, Clone, Copy, Default)]
pub struct Sample {
    /// `None` if the link does not use TCP.
    pub tcp: Option<TcpInfo>,
    /// Data waits for room in the socket.
    pub has_backlog: bool,
    /// The number of reads that found data.
    pub arrivals: u64,
    /// The local disks are still writing the epoch.
    pub is_writing: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Awaited {
    Ack,
    Disks,
}

/// Where the time between two samples went.
#[derive(Debug, Clone, Copy)]
enum Place {
    Link,
    PeerCpu,
    PeerDisk,
    LocalDisk,
}

#[derive(Debug)]
struct Wait {
    awaited: Awaited,
    bytes: u64,
    /// The pages that the secondary applies first.
    pages: usize,
    /// The part of the delay that the counters already have.
    counted: Duration,
    began: Instant,
    sampled: Instant,
    interval: Duration,
    /// The loss count at the first sample.
    losses: Option<i64>,
    /// The stream position at which the transaction ends.
    end: Option<u64>,
    arrivals: Option<u64>,
    place: Place,
    spent: [Duration; 4],
}

impl Wait {
    /// A stall of this host does not count.
    fn spend(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.sampled);
        self.spent[self.place as usize] += elapsed.min(2 * self.interval);
        self.sampled = now;
    }

    fn locate(&mut self, tcp: TcpInfo, sample: &Sample, answers: bool) -> Place {
        self.losses.get_or_insert(tcp.losses);
        if !sample.has_backlog {
            (self.end).get_or_insert(tcp.acked_bytes + u64::from(tcp.unacked_bytes));
        }
        let has_answered = self.arrivals.replace(sample.arrivals) != Some(sample.arrivals);
        let is_delivered = self.end.is_some_and(|end| tcp.acked_bytes >= end);
        match self.awaited {
            Awaited::Ack if tcp.is_transmitting && !is_delivered => Place::Link,
            Awaited::Disks if sample.is_writing => Place::LocalDisk,
            Awaited::Disks if has_answered || !answers => Place::PeerDisk,
            Awaited::Ack | Awaited::Disks => Place::PeerCpu,
        }
    }
}

/// The waits for one secondary.
#[derive(Debug, Default)]
pub struct DelayMeter {
    wait: Option<Wait>,
    /// The size of a second transaction in flight.
    queued: Option<u64>,
    /// By [`Awaited`].
    usual: [Duration; 2],
    /// The best rate that the link has shown. The current estimate would follow a degraded link, and hide the delay.
    ns_per_byte: Option<f64>,
    /// The pages that the secondary applies before it reads on.
    pages: usize,
    /// The size of the last delayed transaction.
    late_bytes: u64,
    /// The secondary has answered a prompt on this link.
    pub answers: bool,
}

impl DelayMeter {
    /// Forgets the waits on a link that has ended.
    pub fn interrupt(&mut self) {
        (self.wait, self.queued, self.answers) = (None, None, false);
    }

    /// Records the rate of an initial sync.
    pub fn note_rate(&mut self, ns_per_byte: Option<f64>) {
        self.ns_per_byte = [self.ns_per_byte, ns_per_byte]
            .into_iter()
            .flatten()
            .reduce(f64::min);
    }

    /// Records that a transaction of `bytes` took `time` from its first byte to its ack.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    pub fn note_burst(&mut self, bytes: u64, time: Duration) {
        self.note_rate((bytes >= LARGE_BYTES).then(|| time.as_nanos() as f64 / bytes as f64));
    }

    /// Records that the secondary has started to apply `pages` pages.
    pub fn note_pages(&mut self, pages: usize) {
        self.pages = pages;
    }

    /// The longest time that a healthy link takes for `bytes`.
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    pub fn transfer_time(&self, bytes: u64, min_rtt: Duration) -> Duration {
        let ns = bytes as f64 * self.ns_per_byte.unwrap_or(ASSUMED_NS_PER_BYTE);
        Duration::from_secs_f64(ns / 1e9) * TOLERANCE + min_rtt * ROUND_TRIPS
    }

    /// A transfer of this size shows whether the link has recovered.
    pub fn test_bytes(&self) -> u64 {
        self.late_bytes.clamp(LARGE_BYTES, 16 * LARGE_BYTES)
    }

    /// Starts the wait for the ack of a transaction of `bytes`.
    pub fn sent(&mut self, bytes: u64, now: Instant) {
        if self.awaits(Awaited::Ack) {
            self.queued = Some(bytes);
        } else {
            self.begin(Awaited::Ack, bytes, now);
        }
    }

    /// Ends that wait, and returns its delay. `awaits_disks`: the secondary has yet to store the epoch.
    pub fn acked(
        &mut self,
        awaits_disks: bool,
        now: Instant,
        tcp: impl FnOnce() -> Option<TcpInfo>,
    ) -> Option<(DelayCause, Duration)> {
        let delay = self.end(Awaited::Ack, now, tcp);
        match self.queued.take() {
            Some(bytes) => self.begin(Awaited::Ack, bytes, now),
            None if awaits_disks => self.begin(Awaited::Disks, 0, now),
            None => {}
        }
        delay
    }

    /// Ends the wait for the secondary's disks, and returns its delay.
    pub fn stored(
        &mut self,
        now: Instant,
        tcp: impl FnOnce() -> Option<TcpInfo>,
    ) -> Option<(DelayCause, Duration)> {
        self.end(Awaited::Disks, now, tcp)
    }

    /// When the next prompt is due.
    pub fn due(&self) -> Option<Instant> {
        self.wait.as_ref().map(|wait| wait.sampled + wait.interval)
    }

    /// Records the `sample` that precedes a prompt. Returns what a long wait has added to its delay.
    pub fn prompt(&mut self, now: Instant, sample: &Sample) -> Option<(DelayCause, Duration)> {
        let wait = self.wait.as_mut()?;
        if let Some(tcp) = sample.tcp {
            wait.place = wait.locate(tcp, sample, self.answers);
        }
        wait.spend(now);
        let waited = now.saturating_duration_since(wait.began);
        wait.interval = waited.clamp(PROMPT_MIN, PROMPT_MAX);
        let (cause, added) =
            self.judge(self.wait.as_ref().filter(|_| waited >= LONG)?, sample.tcp?)?;
        self.wait.as_mut()?.counted += added;
        Some((cause, added))
    }

    /// Whether a large checkpoint is still on the link after more time than the distance explains.
    pub fn is_congested(&self, sample: &Sample) -> bool {
        (self.wait.as_ref().zip(sample.tcp)).is_some_and(|(wait, tcp)| {
            // Small checkpoints are frequent. Their requests would leave the link idle, and the syncs without a measured rate.
            wait.bytes >= LARGE_BYTES
                && matches!(wait.place, Place::Link)
                && wait.spent[Place::Link as usize] >= CONGESTED + 2 * tcp.min_rtt
        })
    }

    fn awaits(&self, awaited: Awaited) -> bool {
        self.wait.as_ref().is_some_and(|it| it.awaited == awaited)
    }

    fn begin(&mut self, awaited: Awaited, bytes: u64, now: Instant) {
        self.wait = Some(Wait {
            awaited,
            bytes,
            pages: self.pages,
            counted: Duration::ZERO,
            began: now,
            sampled: now,
            interval: (2 * self.usual[awaited as usize]).clamp(PROMPT_MIN, PROMPT_MAX),
            losses: None,
            end: None,
            arrivals: None,
            place: Place::Link,
            spent: [Duration::ZERO; 4],
        });
    }

    fn end(
        &mut self,
        awaited: Awaited,
        now: Instant,
        tcp: impl FnOnce() -> Option<TcpInfo>,
    ) -> Option<(DelayCause, Duration)> {
        let mut wait = self.wait.take_if(|wait| wait.awaited == awaited)?;
        // A long wait raises the average slowly, so that the next loss is still repaired early.
        let usual = &mut self.usual[awaited as usize];
        let waited = now.saturating_duration_since(wait.began);
        *usual = (*usual * 15 + waited.min((*usual * 3 / 2).max(PROMPT_MIN))) / 16;
        let tcp = wait.losses.and_then(|_| tcp())?;
        wait.spend(now);
        let delay = self.judge(&wait, tcp)?;
        self.late_bytes = wait.bytes;
        Some(delay)
    }

    /// Returns the part of a wait that the size of the checkpoint and the distance do not explain, and that is not counted yet.
    fn judge(&self, wait: &Wait, tcp: TcpInfo) -> Option<(DelayCause, Duration)> {
        let [link, cpu, disk, local] = wait.spent;
        let transfer = self.transfer_time(wait.bytes, tcp.min_rtt);
        // A full queue drops packets too, but it first lengthens the round trip.
        if tcp.losses > wait.losses? && tcp.rtt < tcp.min_rtt * TOLERANCE + PROMPT_MAX {
            let delay = (link + cpu).checked_sub(transfer + apply_time(wait.pages))?;
            return Some((DelayCause::Loss, delay.saturating_sub(wait.counted)));
        }
        let excess = [
            (DelayCause::Bandwidth, link.saturating_sub(transfer)),
            (
                DelayCause::Cpu,
                cpu.saturating_sub(apply_time(wait.pages) + tcp.min_rtt),
            ),
            (DelayCause::Disk, disk.saturating_sub(local * TOLERANCE)),
        ];
        let (cause, _) = excess.into_iter().max_by_key(|(_, time)| *time)?;
        let delay: Duration = excess.iter().map(|(_, time)| time).sum();
        (delay >= LATE || link >= transfer + LATE_ON_LINK)
            .then_some((cause, delay.saturating_sub(wait.counted)))
    }
}

#[cfg(test)]
mod tests;
