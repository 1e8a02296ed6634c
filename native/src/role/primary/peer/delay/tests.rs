use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A connection on which the transaction is still on its way.
const SENDING: TcpInfo = TcpInfo {
    is_transmitting: true,
    acked_bytes: 0,
    unacked_bytes: 8000,
    losses: 0,
    rtt: Duration::from_micros(200),
    min_rtt: Duration::from_micros(100),
};

/// Only a prompt is still on its way.
const DELIVERED: TcpInfo = TcpInfo {
    acked_bytes: 8000,
    unacked_bytes: 64,
    ..SENDING
};

fn over(tcp: TcpInfo) -> Sample {
    Sample {
        tcp: Some(tcp),
        ..Sample::default()
    }
}

/// Prompts until `until`. `see` gets the time since `began`.
fn prompt(
    meter: &mut DelayMeter,
    began: Instant,
    until: Duration,
    see: impl Fn(Duration) -> Sample,
) -> Vec<Duration> {
    let mut times = Vec::new();
    while let Some(due) = meter.due().filter(|due| *due < began + until) {
        meter.prompt(due, &see(due - began));
        times.push(due - began);
    }
    times
}

/// Waits for an ack on a link of 1 Gbit/s. Returns the cause and the delay in tenths of a second.
fn wait(
    bytes: u64,
    pages: usize,
    time: Duration,
    see: impl Fn(Duration) -> TcpInfo,
) -> Option<(DelayCause, u128)> {
    let (mut meter, began) = (DelayMeter::default(), Instant::now());
    meter.note_rate(Some(8.0));
    meter.note_pages(pages);
    meter.sent(bytes, began);
    prompt(&mut meter, began, time, |at| over(see(at)));
    // The ack replaces the page count before the wait is judged.
    meter.note_pages(0);
    let delay = meter.acked(false, began + time, || Some(see(time)));
    delay.map(|(cause, delay)| (cause, delay.as_millis() / 100))
}

fn delivered_soon(at: Duration) -> TcpInfo {
    if at < ms(2) { SENDING } else { DELIVERED }
}

#[test]
fn prompts_follow_the_usual_wait_and_end_with_the_ack() {
    let (mut meter, began) = (DelayMeter::default(), Instant::now());
    for _ in 0..400 {
        meter.sent(8000, began);
        assert_eq!(meter.acked(false, began + ms(2), || None), None);
        assert_eq!(meter.due(), None);
    }
    meter.sent(8000, began);
    let times = prompt(&mut meter, began, ms(80), |_| over(SENDING));
    let rounded: Vec<_> = times
        .iter()
        .map(|at| (at.as_micros() + 500) / 1000)
        .collect();
    assert_eq!(rounded, [4, 8, 16, 32, 52, 72]);
}

#[test]
fn each_cause_is_told_from_the_others() {
    assert_eq!(
        wait(8000, 10, ms(490), delivered_soon),
        Some((DelayCause::Cpu, 4))
    );
    let closed_window = TcpInfo {
        is_transmitting: false,
        ..SENDING
    };
    assert_eq!(
        wait(8 << 20, 10, ms(490), |_| closed_window),
        Some((DelayCause::Cpu, 4))
    );
    assert_eq!(
        wait(1 << 20, 10, ms(850), |_| SENDING),
        Some((DelayCause::Bandwidth, 8))
    );
    let losing = |rtt| {
        move |at| TcpInfo {
            losses: i64::from(at > ms(3)),
            rtt,
            ..SENDING
        }
    };
    assert_eq!(
        wait(8000, 10, ms(5), losing(ms(1))),
        Some((DelayCause::Loss, 0))
    );
    assert_eq!(
        wait(1 << 20, 10, ms(850), losing(ms(90))),
        Some((DelayCause::Bandwidth, 8))
    );
}

#[test]
fn distance_size_and_short_stalls_are_no_delay() {
    let distant = TcpInfo {
        min_rtt: ms(50),
        rtt: ms(50),
        ..SENDING
    };
    assert_eq!(wait(1 << 20, 256, ms(350), |_| distant), None);
    assert_eq!(wait(64 << 20, 10, ms(900), |_| SENDING), None);
    assert_eq!(wait(8000, 65_536, ms(900), delivered_soon), None);
    assert_eq!(wait(8000, 10, ms(90), delivered_soon), None);
}

#[test]
fn stall_of_the_primary_is_no_delay() {
    let (mut meter, began) = (DelayMeter::default(), Instant::now());
    meter.sent(8000, began);
    prompt(&mut meter, began, ms(10), |at| over(delivered_soon(at)));
    assert_eq!(
        meter.acked(false, began + ms(900), || Some(DELIVERED)),
        None
    );
}

#[test]
fn disk_is_blamed_only_if_the_secondary_answers_and_the_local_disk_is_faster() {
    let stored = |local: Duration, answers: bool, is_current: bool| {
        let (mut meter, began) = (DelayMeter::default(), Instant::now());
        meter.answers = is_current;
        meter.sent(8000, began);
        meter.acked(true, began, || None);
        prompt(&mut meter, began, ms(400), |at| Sample {
            is_writing: at <= local,
            arrivals: u64::from(answers) * u64::from(at.subsec_millis()),
            ..over(DELIVERED)
        });
        meter
            .stored(began + ms(400), || Some(DELIVERED))
            .map(|(cause, _)| cause)
    };
    assert_eq!(stored(ms(2), true, true), Some(DelayCause::Disk));
    assert_eq!(stored(ms(2), false, true), Some(DelayCause::Cpu));
    assert_eq!(stored(ms(200), true, true), None);
    assert_eq!(stored(ms(200), false, false), None);
}

#[test]
fn long_wait_is_counted_once_and_before_it_ends() {
    let (mut meter, began) = (DelayMeter::default(), Instant::now());
    meter.sent(0, began);
    meter.acked(true, began, || None);
    let (mut counted, end) = (Duration::ZERO, began + ms(9000));
    while let Some(due) = meter.due().filter(|due| *due < end) {
        counted += meter
            .prompt(due, &over(DELIVERED))
            .map_or(Duration::ZERO, |(_, time)| time);
    }
    assert!(counted > ms(8900));
    let (_, rest) = meter.stored(end, || Some(DELIVERED)).expect("a delay");
    assert_eq!(counted + rest, ms(9000));
}

#[test]
fn only_a_large_checkpoint_that_stays_on_the_link_shows_congestion() {
    let distant = TcpInfo {
        min_rtt: ms(40),
        ..SENDING
    };
    for (bytes, tcp, time, expected) in [
        (LARGE_BYTES, SENDING, 50, true),
        (8000, SENDING, 50, false),
        (LARGE_BYTES, SENDING, 5, false),
        (LARGE_BYTES, DELIVERED, 50, false),
        (LARGE_BYTES, distant, 50, false),
    ] {
        let (mut meter, began) = (DelayMeter::default(), Instant::now());
        meter.sent(bytes, began);
        prompt(&mut meter, began, ms(time), |at| {
            over(if at < ms(2) { SENDING } else { tcp })
        });
        assert_eq!(meter.is_congested(&over(tcp)), expected, "{time} {tcp:?}");
    }
}
