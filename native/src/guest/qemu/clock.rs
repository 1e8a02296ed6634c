//! The engine's side of guest clock correction. See `kemari_guest_clock` for the method.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, SystemTime};

use kemari_guest_clock::Page;
use rustix::time::{ClockId, clock_gettime};

use crate::guest::{CapturedAt, GuestTime};
use crate::sys::clock_page::ClockPage;

/// The guest clock state of one QEMU process.
#[derive(Debug)]
pub struct GuestClock {
    page: ClockPage,
    lag_before: Duration,
}

impl GuestClock {
    /// Creates the state for a new QEMU. Each resume advances the guest's clocks by at most `catch_up_max`.
    ///
    /// # Errors
    /// Fails if the shared page cannot be allocated.
    pub fn create(catch_up_max: Duration) -> io::Result<Self> {
        let page = ClockPage::create()?;
        page.set_catch_up_max_ns(nanoseconds(catch_up_max));
        Ok(Self {
            page,
            lag_before: Duration::ZERO,
        })
    }

    /// Changes the largest step, starting with the next resume.
    pub fn set_catch_up_max(&self, max: Duration) {
        self.page.set_catch_up_max_ns(nanoseconds(max));
    }

    /// The largest step.
    pub fn catch_up_max(&self) -> Duration {
        Duration::from_nanos(self.page.catch_up_max_ns())
    }

    /// The page shared with the preload library, which also holds the network offload flags and the vCPU flags.
    pub fn page(&self) -> &Page {
        &self.page
    }

    /// Records the capture time of the state that QEMU is about to load. The guest counts as paused since then.
    pub fn load(&mut self, captured: CapturedAt) {
        let since = monotonic().saturating_sub(captured.at.elapsed());
        self.page.set_initial_stop_ns(nanoseconds(since));
        self.lag_before = captured.lag;
    }

    /// Like [`Self::load`], for a QEMU that may have run before.
    pub fn reload(&mut self, captured: CapturedAt) {
        self.load(captured);
        self.lag_before = (captured.lag).saturating_sub(Duration::from_nanos(self.page.lost_ns()));
        self.page.note_reload();
    }

    /// Prepares a resume. On a cold start, guest time begins now.
    pub fn start(&self) {
        if self.page.initial_stop_ns().is_none() {
            self.page.set_initial_stop_ns(nanoseconds(monotonic()));
        }
    }

    /// Returns the statistics, or `None` if the preload library has not seen the guest start.
    pub fn time(&self) -> Option<GuestTime> {
        let stopped = self.page.stopped_since_ns();
        if stopped.is_none() && self.page.paused_ns() == 0 {
            return None;
        }
        let current = stopped.map(|ns| monotonic().saturating_sub(Duration::from_nanos(ns)));
        Some(GuestTime {
            lag: self.lag_before + Duration::from_nanos(self.page.lost_ns()),
            paused: Duration::from_nanos(self.page.paused_ns()) + current.unwrap_or_default(),
        })
    }

    /// Returns the wall-clock start of the current pause, or `None` if the preload library has not seen a stop.
    pub fn stopped_at(&self) -> Option<SystemTime> {
        let ns = self.page.stopped_since_ns()?;
        let ago = monotonic().saturating_sub(Duration::from_nanos(ns));
        SystemTime::now().checked_sub(ago)
    }
}

impl AsFd for GuestClock {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.page.as_fd()
    }
}

/// Reads the same clock as the preload library. `Instant` does not expose its raw value.
fn monotonic() -> Duration {
    let now = clock_gettime(ClockId::Monotonic);
    Duration::try_from(now).unwrap_or_default()
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    fn clock() -> GuestClock {
        GuestClock::create(Duration::from_secs(1)).expect("a page")
    }

    #[test]
    fn initial_pause_begins_at_boot_or_at_capture() {
        let cold = clock();
        assert_eq!(cold.page.initial_stop_ns(), None);
        cold.start();
        let began = cold.page.initial_stop_ns().expect("set");
        cold.start();
        assert_eq!(cold.page.initial_stop_ns(), Some(began), "once");

        let mut loaded = clock();
        let at = Instant::now()
            .checked_sub(Duration::from_secs(3))
            .expect("host uptime exceeds 3 s");
        let lag = Duration::from_secs(2);
        loaded.load(CapturedAt { at, lag });
        loaded.start();
        let since = Duration::from_nanos(loaded.page.initial_stop_ns().expect("set"));
        let ago = monotonic().saturating_sub(since);
        assert!(ago >= Duration::from_secs(3) && ago < Duration::from_secs(60));
        loaded.page.note_start(1, 0);
        assert_eq!(loaded.time().expect("seen").lag, lag);
    }

    #[test]
    fn ongoing_pause_counts_as_paused_time() {
        let clock = clock();
        assert_eq!((clock.stopped_at(), clock.time()), (None, None));
        let second_ago = nanoseconds(monotonic()) - 1_000_000_000;
        clock.page.note_stop(second_ago);
        assert!(clock.time().expect("seen").paused >= Duration::from_secs(1));
        let stopped_at = clock.stopped_at().expect("stopped");
        assert!(stopped_at.elapsed().expect("in the past") >= Duration::from_secs(1));
        clock.page.note_start(2_000_000_000, 5_000_000);
        let time = GuestTime {
            lag: Duration::from_millis(5),
            paused: Duration::from_secs(2),
        };
        assert_eq!((clock.time(), clock.stopped_at()), (Some(time), None));
    }
}
