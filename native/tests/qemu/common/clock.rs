//! Reads the guest's clocks over UDP (`test/guests/small/clock/clock.c`).

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use super::{GUEST, eventually};

/// One sample of the guest's clocks.
#[derive(Debug, Clone)]
pub struct Reading {
    /// Host time of the request.
    asked: Instant,
    /// Host time of the reply.
    answered: Instant,
    /// `CLOCK_MONOTONIC`.
    pub monotonic: Duration,
    /// `CLOCK_REALTIME`, since 1970.
    pub realtime: Duration,
    /// The TSC.
    pub ticks: u64,
    /// Number of backward steps of all clocks.
    pub steps_back: u64,
    /// The largest of those steps, nanoseconds or ticks.
    #[expect(dead_code, reason = "shown when a test fails")]
    pub largest_step: u64,
    /// The guest kernel's current clocksource.
    pub clocksource: String,
}

/// Time elapsed between two readings.
#[derive(Debug, Clone, Copy)]
pub struct Elapsed {
    /// Lower and upper bounds on the host.
    pub host: (Duration, Duration),
    /// By the guest's `CLOCK_MONOTONIC`.
    pub monotonic: Duration,
    /// By the guest's `CLOCK_REALTIME`.
    pub realtime: Duration,
    /// By the guest's TSC.
    pub ticks: u64,
}

impl Reading {
    /// Time elapsed since `before`.
    pub fn since(&self, before: &Self) -> Elapsed {
        Elapsed {
            host: (
                self.asked.saturating_duration_since(before.answered),
                self.answered.saturating_duration_since(before.asked),
            ),
            monotonic: self
                .monotonic
                .checked_sub(before.monotonic)
                .expect("the clock must not step back"),
            realtime: self
                .realtime
                .checked_sub(before.realtime)
                .expect("the clock must not step back"),
            ticks: self
                .ticks
                .checked_sub(before.ticks)
                .expect("the clock must not step back"),
        }
    }
}

impl Elapsed {
    /// TSC frequency, measured against the guest's monotonic clock.
    pub fn ticks_per_second(&self) -> f64 {
        let ticks = u32::try_from(self.ticks >> 16).expect("less than a day");
        f64::from(ticks) * 65_536.0 / self.monotonic.as_secs_f64()
    }

    /// Asserts that both guest clocks followed the host clock within `tolerance`.
    pub fn assert_kept_up(&self, tolerance: Duration) {
        let (least, most) = self.host;
        for guest in [self.monotonic, self.realtime] {
            assert!(
                guest + tolerance >= least && guest <= most + tolerance,
                "{self:?}, tolerance {tolerance:?}"
            );
        }
    }
}

/// Client of the guest's clock service.
#[derive(Debug)]
pub struct GuestClocks {
    socket: UdpSocket,
    requests: u64,
    last: Option<Reading>,
}

impl GuestClocks {
    /// Waits until the guest answers.
    pub fn watch() -> Self {
        let socket = UdpSocket::bind("0.0.0.0:0").expect("socket");
        socket.connect((GUEST, 7001)).expect("connect");
        socket
            .set_read_timeout(Some(Duration::from_millis(300)))
            .expect("time-out");
        let mut clocks = Self {
            socket,
            requests: 0,
            last: None,
        };
        clocks.read();
        clocks
    }

    /// Like [`Self::watch`], but also waits for the TSC clocksource. A single-vCPU guest selects it shortly after boot.
    pub fn watch_tsc() -> Self {
        let mut clocks = Self::watch();
        eventually("the guest selects the TSC clocksource", || {
            (clocks.read().clocksource == "tsc").then_some(())
        });
        clocks
    }

    /// Retries until the guest replies. Asserts that no clock has stepped back.
    pub fn read(&mut self) -> Reading {
        let (first, mut asked) = (self.requests, Vec::new());
        let reading = eventually("the guest reports its clocks", || {
            asked.push(Instant::now());
            self.socket
                .send(self.requests.to_string().as_bytes())
                .ok()?;
            self.requests += 1;
            self.answer(first, &asked)
        });
        assert_eq!(reading.steps_back, 0, "{reading:?}");
        if let Some(last) = &self.last {
            let is_monotonic = reading.monotonic >= last.monotonic
                && reading.realtime >= last.realtime
                && reading.ticks >= last.ticks;
            assert!(is_monotonic, "{last:?} {reading:?}");
        }
        self.last = Some(reading.clone());
        reading
    }

    /// Returns the reading with the shortest round trip of 20.
    pub fn read_precisely(&mut self) -> Reading {
        let readings = (0..20).map(|_| self.read());
        readings
            .min_by_key(|reading| reading.answered - reading.asked)
            .expect("at least one reading")
    }

    /// Receives a reply to request `first` or a later one. `asked` holds their send times. Skips older replies, which a
    /// failover may duplicate.
    fn answer(&self, first: u64, asked: &[Instant]) -> Option<Reading> {
        loop {
            let mut text = [0; 256];
            let length = self.socket.recv(&mut text).ok()?;
            let answered = Instant::now();
            let text = String::from_utf8_lossy(&text[..length]).into_owned();
            let fields: Vec<&str> = text.split(' ').collect();
            let &[
                echoed,
                monotonic,
                realtime,
                ticks,
                steps_back,
                largest,
                clocksource,
            ] = &fields[..]
            else {
                panic!("{text:?}")
            };
            let count = |field: &str| field.parse::<u64>().expect("a number");
            let index = count(echoed)
                .checked_sub(first)
                .map(|index| usize::try_from(index).expect("index fits in usize"));
            if let Some(&asked) = index.and_then(|index| asked.get(index)) {
                return Some(Reading {
                    asked,
                    answered,
                    monotonic: Duration::from_nanos(count(monotonic)),
                    realtime: Duration::from_nanos(count(realtime)),
                    ticks: count(ticks),
                    steps_back: count(steps_back),
                    largest_step: count(largest),
                    clocksource: clocksource.to_owned(),
                });
            }
        }
    }
}
