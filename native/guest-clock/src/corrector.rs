//! Computes the host clock values that QEMU receives when it stops or starts the guest's clocks.

/// A simultaneous reading of the two host clocks from which QEMU derives guest time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timestamp {
    /// `CLOCK_MONOTONIC`, nanoseconds.
    pub ns: u64,
    /// TSC.
    pub ticks: u64,
}

/// The result of an intercepted clock read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    /// The guest is stopping. QEMU receives the real time.
    Stopped(Timestamp),
    /// The guest starts.
    Started {
        /// The adjusted time that QEMU receives.
        timestamp: Timestamp,
        /// Duration of the pause.
        paused_ns: u64,
        /// The part of the pause that the guest's clocks do not recover.
        lost_ns: u64,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Guest {
    New,
    Stopped(Timestamp),
    Running,
}

/// Tracks whether the guest is paused, and since when.
#[derive(Debug)]
pub struct ClockCorrector {
    created_at: Timestamp,
    catch_up_max_ns: u64,
    guest: Guest,
    start_site: usize,
    stop_site: usize,
    /// True once a start has followed a read at `stop_site`.
    is_stop_site_certain: bool,
}

impl ClockCorrector {
    /// Creates the state for a QEMU process that started at about `created_at`.
    pub const fn new(created_at: Timestamp, catch_up_max_ns: u64) -> Self {
        Self {
            created_at,
            catch_up_max_ns,
            guest: Guest::New,
            start_site: 0,
            stop_site: 0,
            is_stop_site_certain: false,
        }
    }

    /// Changes the largest step, starting with the next start.
    pub const fn set_catch_up_max_ns(&mut self, catch_up_max_ns: u64) {
        self.catch_up_max_ns = catch_up_max_ns;
    }

    /// Makes the next start continue a loaded state whose clocks stopped at `stop_ns`.
    pub fn reload(&mut self, stop_ns: u64, now: Timestamp) {
        if matches!(self.guest, Guest::Stopped(_)) {
            self.guest = Guest::Stopped(self.timestamp_at(stop_ns, now));
        }
    }

    /// Handles a TSC read by QEMU's main thread, at time `now` and instruction address `site`. For a guest that has not run
    /// in this process, `initial_stop_ns` is when its clocks stopped. It is `None` until the engine prepares the first start.
    ///
    /// QEMU has one such instruction for stop and one for start, and they strictly alternate (`cpu_ticks_enabled`). Any
    /// other read returns `None`. The stop site is the last read before the second start. Until then, every site except the
    /// start site counts as a stop. This is harmless, because a stop receives the real time.
    pub fn read(
        &mut self,
        site: usize,
        now: Timestamp,
        initial_stop_ns: Option<u64>,
    ) -> Option<Reading> {
        match self.guest {
            Guest::New => {
                let since = self.timestamp_at(initial_stop_ns?, now);
                self.start_site = site;
                Some(self.start(since, now))
            }
            Guest::Stopped(since) if site == self.start_site => {
                self.is_stop_site_certain = true;
                Some(self.start(since, now))
            }
            Guest::Running if self.is_stop_site_certain && site == self.stop_site => {
                self.guest = Guest::Stopped(now);
                Some(Reading::Stopped(now))
            }
            Guest::Running | Guest::Stopped(_)
                if !self.is_stop_site_certain && site != self.start_site =>
            {
                self.stop_site = site;
                self.guest = Guest::Stopped(now);
                Some(Reading::Stopped(now))
            }
            _ => None,
        }
    }

    fn start(&mut self, since: Timestamp, now: Timestamp) -> Reading {
        self.guest = Guest::Running;
        let paused_ns = now.ns.saturating_sub(since.ns);
        let forward_ns = forward_ns(since.ns, now.ns, self.catch_up_max_ns);
        let timestamp = if forward_ns == paused_ns {
            since
        } else {
            let paused_ticks = now.ticks.saturating_sub(since.ticks);
            Timestamp {
                ns: now.ns - forward_ns,
                ticks: now.ticks - scale(paused_ticks, forward_ns, paused_ns),
            }
        };
        Reading::Started {
            timestamp,
            paused_ns,
            lost_ns: paused_ns - forward_ns,
        }
    }

    /// Estimates the TSC at `CLOCK_MONOTONIC` time `ns` from the average TSC rate since process start.
    fn timestamp_at(&self, ns: u64, now: Timestamp) -> Timestamp {
        let ns = ns.min(now.ns);
        let ticks = now.ticks.saturating_sub(self.created_at.ticks);
        let back = scale(
            ticks,
            now.ns - ns,
            now.ns.saturating_sub(self.created_at.ns),
        );
        Timestamp {
            ns,
            ticks: now.ticks.saturating_sub(back),
        }
    }
}

/// Returns how far to advance the clocks of a guest that was paused from `since_ns` to `now_ns`.
pub fn forward_ns(since_ns: u64, now_ns: u64, catch_up_max_ns: u64) -> u64 {
    now_ns.saturating_sub(since_ns).min(catch_up_max_ns)
}

/// `whole * part / of`, in ticks.
fn scale(whole: u64, part: u64, of: u64) -> u64 {
    let scale = u128::from(whole) * u128::from(part) / u128::from(of.max(1));
    u64::try_from(scale).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const START: usize = 0x1000;
    const STOP: usize = 0x2000;
    const CREATED_AT: Timestamp = Timestamp {
        ns: 7_000_000,
        ticks: 900,
    };
    const BOUND_NS: u64 = 15_000_000_000;
    /// 2.5 ticks a nanosecond.
    fn at(ns: u64) -> Timestamp {
        Timestamp {
            ns: CREATED_AT.ns + ns,
            ticks: CREATED_AT.ticks + ns * 5 / 2,
        }
    }

    /// Models QEMU's clock arithmetic (softmmu/cpu-timers.c).
    struct Qemu {
        corrector: ClockCorrector,
        initial_stop_ns: Option<u64>,
        clock_offset: u64,
        ticks_offset: u64,
        runs: bool,
        lost_ns: u64,
    }

    impl Qemu {
        fn new(catch_up_max_ns: u64, loaded: Timestamp, initial_stop_ns: u64) -> Self {
            Self {
                corrector: ClockCorrector::new(CREATED_AT, catch_up_max_ns),
                initial_stop_ns: Some(initial_stop_ns),
                clock_offset: loaded.ns,
                ticks_offset: loaded.ticks,
                runs: false,
                lost_ns: 0,
            }
        }

        fn guest(&self, now: Timestamp) -> Timestamp {
            if self.runs {
                Timestamp {
                    ns: self.clock_offset.wrapping_add(now.ns),
                    ticks: self.ticks_offset.wrapping_add(now.ticks),
                }
            } else {
                Timestamp {
                    ns: self.clock_offset,
                    ticks: self.ticks_offset,
                }
            }
        }

        fn stop(&mut self, now: Timestamp) {
            let reading = self.corrector.read(STOP, now, self.initial_stop_ns);
            let Some(Reading::Stopped(reading)) = reading else {
                panic!("{reading:?}")
            };
            let guest = self.guest(reading);
            (self.clock_offset, self.ticks_offset, self.runs) = (guest.ns, guest.ticks, false);
        }

        fn start(&mut self, now: Timestamp) {
            let reading = self.corrector.read(START, now, self.initial_stop_ns);
            let Some(Reading::Started {
                timestamp, lost_ns, ..
            }) = reading
            else {
                panic!("{reading:?}")
            };
            self.clock_offset = self.clock_offset.wrapping_sub(timestamp.ns);
            self.ticks_offset = self.ticks_offset.wrapping_sub(timestamp.ticks);
            self.runs = true;
            self.lost_ns += lost_ns;
        }
    }

    fn cold(catch_up_max_ns: u64) -> Qemu {
        let nothing = Timestamp { ns: 0, ticks: 0 };
        let mut qemu = Qemu::new(catch_up_max_ns, nothing, at(1000).ns);
        qemu.start(at(1000));
        qemu
    }

    #[test]
    fn guest_clocks_recover_a_pause_exactly() {
        let mut qemu = cold(BOUND_NS);
        let before = qemu.guest(at(5_000));
        qemu.stop(at(6_000));
        qemu.start(at(900_006_000));
        let after = qemu.guest(at(2_000_000_000));
        assert_eq!(before.ns, 4_000);
        assert_eq!(after.ns, 2_000_000_000 - 1000);
        assert_eq!(after.ticks, after.ns * 5 / 2);
        assert_eq!(qemu.lost_ns, 0);
    }

    #[test]
    fn catch_up_is_capped_on_both_clocks() {
        let mut qemu = cold(BOUND_NS);
        qemu.stop(at(2_000));
        let resumed = at(2_000 + BOUND_NS + 60_000_000_000);
        qemu.start(resumed);
        let after = qemu.guest(resumed);
        assert_eq!(after.ns, 1_000 + BOUND_NS);
        assert_eq!(qemu.lost_ns, 60_000_000_000);
        assert_eq!(after.ticks, after.ns * 5 / 2);
    }

    #[test]
    fn loaded_state_counts_as_paused_since_capture() {
        // Captured on another host at a guest uptime of 40 s.
        let captured = Timestamp {
            ns: 40_000_000_000,
            ticks: 100_000_000_000,
        };
        let mut qemu = Qemu::new(BOUND_NS, captured, at(1_000_000_000).ns);
        qemu.start(at(3_000_000_000));
        let guest = qemu.guest(at(3_000_000_000));
        assert_eq!(guest.ns, 42_000_000_000);
        assert!(guest.ticks.abs_diff(105_000_000_000) <= 1, "{guest:?}");
        assert_eq!(qemu.lost_ns, 0);
    }

    #[test]
    fn reloaded_state_counts_as_paused_since_its_own_capture() {
        let mut qemu = cold(BOUND_NS);
        qemu.stop(at(9_000_000_000));
        // The state was captured before this QEMU stopped, at a guest uptime of 8 s.
        (qemu.clock_offset, qemu.ticks_offset) = (8_000_000_000, 20_000_000_000);
        (qemu.corrector).reload(at(8_500_000_000).ns, at(10_000_000_000));
        qemu.start(at(10_000_000_000));
        let guest = qemu.guest(at(10_000_000_000));
        assert_eq!(guest.ns, 9_500_000_000);
        assert!(guest.ticks.abs_diff(23_750_000_000) <= 1, "{guest:?}");
    }

    #[test]
    fn unrelated_tsc_reads_are_not_adjusted() {
        let mut corrector = ClockCorrector::new(CREATED_AT, BOUND_NS);
        assert_eq!(corrector.read(START, at(1), None), None, "no guest yet");
        let since = Some(at(2).ns);
        assert!(corrector.read(START, at(2), since).is_some());
        assert_eq!(corrector.read(START, at(3), since), None, "already running");
        assert!(corrector.read(STOP, at(4), since).is_some());
        assert_eq!(corrector.read(START, at(7), since).map(pause_ns), Some(3));
        assert_eq!(corrector.read(0x3000, at(8), since), None);
        assert!(corrector.read(STOP, at(9), since).is_some());
        assert_eq!(corrector.read(0x3000, at(10), since), None);
        assert_eq!(corrector.read(STOP, at(11), since), None, "already stopped");
        assert_eq!(corrector.read(START, at(12), since).map(pause_ns), Some(3));
    }

    #[test]
    fn unrelated_read_before_the_first_stop_does_not_advance_the_guest() {
        let mut corrector = ClockCorrector::new(CREATED_AT, BOUND_NS);
        let since = Some(at(2).ns);
        assert!(corrector.read(START, at(2), since).is_some());
        for (site, ns) in [(0x3000, 10), (0x4000, 900), (0x3000, 1000)] {
            let reading = corrector.read(site, at(ns), since);
            assert_eq!(
                reading,
                Some(Reading::Stopped(at(ns))),
                "expected the real time"
            );
        }
        assert!(corrector.read(STOP, at(5000), since).is_some());
        assert_eq!(
            corrector.read(START, at(5007), since).map(pause_ns),
            Some(7)
        );
        assert_eq!(corrector.read(0x3000, at(6000), since), None);
        assert!(corrector.read(STOP, at(7000), since).is_some());
        assert_eq!(
            corrector.read(START, at(7005), since).map(pause_ns),
            Some(5)
        );
    }

    fn pause_ns(reading: Reading) -> u64 {
        match reading {
            Reading::Started { paused_ns, .. } => paused_ns,
            Reading::Stopped(_) => panic!("{reading:?}"),
        }
    }

    proptest! {
        /// For any pauses and catch-up limit, guest clocks are monotonic and never lead the host. Their lag equals the
        /// reported loss.
        #[test]
        fn guest_time_is_monotonic_and_lags_by_the_reported_loss(
            catch_up_max_ns in prop_oneof![Just(0), 0..5_000_000_000_u64, Just(u64::MAX)],
            behind_ns in 0..20_000_000_000_u64,
            steps in prop::collection::vec((0..50_000_000_u64, 0..10_000_000_000_u64), 0..60),
        ) {
            let captured = Timestamp { ns: 1 << 40, ticks: 1 << 41 };
            let mut now = 30_000_000_000;
            let mut qemu = Qemu::new(catch_up_max_ns, captured, at(now - behind_ns).ns);
            let origin = now - behind_ns;
            qemu.start(at(now));
            let mut last = captured;
            for (ran_ns, paused_ns) in steps {
                let mut seen = vec![qemu.guest(at(now))];
                now += ran_ns;
                seen.push(qemu.guest(at(now)));
                qemu.stop(at(now));
                seen.push(qemu.guest(at(now)));
                now += paused_ns;
                seen.push(qemu.guest(at(now)));
                qemu.start(at(now));
                seen.push(qemu.guest(at(now)));
                for guest in seen {
                    prop_assert!(guest.ns >= last.ns && guest.ticks >= last.ticks, "{last:?} {guest:?}");
                    last = guest;
                }
            }
            let guest = qemu.guest(at(now));
            prop_assert_eq!(guest.ns - captured.ns + qemu.lost_ns, now - origin);
            let ticks = u128::from(guest.ticks - captured.ticks);
            let wanted = u128::from(guest.ns - captured.ns) * 5 / 2;
            prop_assert!(ticks.abs_diff(wanted) <= 200, "{ticks} ticks, {wanted} expected");
        }
    }
}
