//! The assumptions of docs/internals/qemu.md that one idle guest can show. `checkpoints.rs` covers those that need a load.

use std::fs;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use kemari_selftest_guest::{HOLD_INPUT, Load, PIT, PVCLOCK, RTC, RTC_INDEX};

use super::results::{Blame, Check, Outcome, Results};
use super::test_guest::TestGuest;
use super::{device_state, wait};
use crate::guest::accel::Accel;
use crate::guest::{AfterSave, Platform, Vm};

const KVM_ONLY: [Check; 5] = [
    Check::KvmTimers,
    Check::CoalescedIo,
    Check::VcpuState,
    Check::Tsc,
    Check::KvmState,
];
const PIT_PERIOD: Duration = Duration::from_micros(54_925);
/// The allowed difference between a guest clock and the host's. Clocks that lose each pause lag by more than 700 ms.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(50);

pub(super) fn check(test: &mut TestGuest, platform: &Platform, results: &mut Results) -> Outcome {
    let is_kvm = platform.accel.accel == Accel::Kvm;
    for check in KVM_ONLY.into_iter().filter(|_| !is_kvm) {
        results.skip(check, "applies only under KVM");
    }
    results.pass(Check::Preload);
    if !wait::holds(|| test.status().handled[RTC] > 0) {
        return Err(Check::Start.failure("the guest does not boot"));
    }
    results.pass(Check::Start);
    test.exchange(Load::Idle)?;
    results.pass(Check::Tap);
    test.save(AfterSave::StayPaused, |_| Ok(()))?;
    let has_read_vcpus = test.guest.clock.page().has_cached_vcpus();
    test.resume()?;
    results.pass(Check::Qmp);
    if is_kvm && !has_read_vcpus {
        results.fail(Check::VcpuState, "a save did not call KVM_GET_REGS");
    }
    if !wait::holds(|| !test.guest.clock.page().has_cached_vcpus()) {
        return Err(Check::VcpuState.failure("a resume did not call KVM_SET_REGS for every vCPU"));
    }
    if !wait::holds(|| test.guest.clock.page().have_vcpus_resumed()) {
        return Err(Check::VcpuState.failure("a resume did not call KVM_RUN for every vCPU"));
    }
    check_privileges(test, results)?;
    check_clocks(test, is_kvm, results)?;
    if is_kvm {
        check_pause_reports(test, results)?;
        check_coalesced_io(test, results)?;
    }
    check_inbound_packet(test)?;
    results.pass(Check::InboundPacket);
    Ok(())
}

/// The guest has used its devices, and QEMU has saved them.
fn check_privileges(test: &TestGuest, results: &mut Results) -> Outcome {
    let path = format!("/proc/{}/status", test.guest.pid());
    let status = fs::read_to_string(path).blame(Check::Privileges)?;
    let field = |name| {
        let values = status.lines().find_map(|line| line.strip_prefix(name));
        values.unwrap_or("0").split_whitespace()
    };
    let has_capabilities = field("CapPrm:").any(|mask| !mask.trim_matches('0').is_empty());
    if has_capabilities || field("Uid:").any(|user| user == "0") {
        results.fail(Check::Privileges, "QEMU still has root's privileges");
    }
    results.pass(Check::Privileges);
    Ok(())
}

/// A device state, and the host's time before and after its save.
struct Sample {
    during: Range<Instant>,
    state: Vec<u8>,
}

impl Sample {
    fn take(test: &mut TestGuest) -> Outcome<Self> {
        let before = Instant::now();
        let state = test.save(AfterSave::StayPaused, |_| Ok(()))?;
        let during = before..Instant::now();
        Ok(Self { during, state })
    }
}

/// Keeps the guest paused for most of the time, and never lets it run for a whole period of the PIT.
fn check_clocks(test: &mut TestGuest, is_kvm: bool, results: &mut Results) -> Outcome {
    const PERIODS: u32 = 20;
    let (ticks_before, first) = (test.status().handled[PIT], Sample::take(test)?);
    let last = loop {
        thread::sleep(Duration::from_millis(20));
        test.resume()?;
        thread::sleep(Duration::from_millis(5));
        let sample = Sample::take(test)?;
        if sample.during.start - first.during.end >= PIT_PERIOD * PERIODS {
            break sample;
        }
    };
    test.resume()?;
    let shortest = last.during.start - first.during.end;
    let longest = last.during.end - first.during.start;
    let mut compare = |check, name: &str, read: fn(&[u8]) -> Option<Duration>| {
        let (Some(from), Some(to)) = (read(&first.state), read(&last.state)) else {
            // A CPU model can lack kvmclock.
            let absent = match check {
                Check::KvmTimers => Results::skip,
                _ => Results::fail,
            };
            return absent(results, check, format!("the device state has no {name}"));
        };
        let passed = to.saturating_sub(from);
        if passed + CLOCK_TOLERANCE < shortest || passed > longest + CLOCK_TOLERANCE {
            let (passed, host) = (passed.as_millis(), shortest.as_millis());
            results.fail(
                check,
                format!("{name} advanced by {passed} ms in {host} ms"),
            );
        }
        results.pass(check);
    };
    compare(Check::Clocks, "virtual clock", device_state::virtual_clock);
    if is_kvm {
        compare(Check::KvmTimers, "kvmclock", device_state::kvmclock);
        // KVM queues the ticks that a slow vCPU has not handled, so only a lost tick never arrives.
        let ticks = || test.status().handled[PIT] - ticks_before;
        if !wait::holds(|| PIT_PERIOD * (ticks() + PERIODS / 2) >= first.during.end.elapsed()) {
            results.fail(Check::KvmTimers, "the guest has lost ticks of the PIT");
        }
    }
    Ok(())
}

/// KVM reports a pause with `PVCLOCK_GUEST_STOPPED`. The guest must learn of a long pause, and of no short one.
fn check_pause_reports(test: &mut TestGuest, results: &mut Results) -> Outcome {
    const FLAGS: usize = PVCLOCK + 29;
    const GUEST_STOPPED: u8 = 2;
    const LONG_PAUSE: Duration = Duration::from_secs(1);
    if device_state::kvmclock(&test.save(AfterSave::Resume, |_| Ok(()))?).is_none() {
        return Ok(());
    }
    let is_reported = |test: &TestGuest| test.byte(FLAGS) & GUEST_STOPPED != 0;
    for pause in [Duration::ZERO, LONG_PAUSE] {
        // KVM delivers the report of an earlier pause when the vCPU runs.
        let has_run = |test: &mut TestGuest| {
            test.exchange(Load::Reading)?;
            wait::rounds("the guest", || Ok(test.status()), wait::check_of)?;
            test.exchange(Load::Idle)
        };
        has_run(test)?;
        let asked_at = Instant::now();
        test.save(AfterSave::Resume, |test| {
            (test.guest.ram).copy_in(FLAGS, &[test.byte(FLAGS) & !GUEST_STOPPED]);
            thread::sleep(pause);
            Ok(())
        })?;
        test.exchange(Load::Idle)?;
        let was_short = asked_at.elapsed() < LONG_PAUSE;
        has_run(test)?;
        if was_short && is_reported(test) {
            results.fail(Check::KvmTimers, "a short pause was reported to the guest");
        } else if pause == LONG_PAUSE && !is_reported(test) {
            results.fail(
                Check::KvmTimers,
                "a long pause was not reported to the guest",
            );
        }
    }
    Ok(())
}

/// QEMU would let KVM queue the writes to the RTC's index register.
fn check_coalesced_io(test: &mut TestGuest, results: &mut Results) -> Outcome {
    let indexes =
        wait::until(wait::GUEST_TIMEOUT, || {
            // An earlier write may have been flushed.
            let ticks = test.status().handled[RTC];
            wait::holds(|| test.status().handled[RTC] != ticks);
            let mut written = 0;
            let state = test.save(AfterSave::Resume, |test| {
                written = test.byte(RTC_INDEX);
                Ok(())
            })?;
            Ok((device_state::rtc_index(&state).filter(|_| written != 0))
                .map(|saved| (written, saved)))
        })?;
    let check = Check::CoalescedIo;
    match indexes {
        None => results.skip(check, "no checkpoint had a write to the RTC"),
        Some((written, saved)) if written == saved => results.pass(check),
        Some(_) => results.fail(check, "a checkpoint lacks the last write to the RTC"),
    }
    Ok(())
}

/// The guest has one receive buffer. While it holds the first request there, QEMU has read the second and cannot deliver it.
fn check_inbound_packet(test: &mut TestGuest) -> Outcome {
    test.guest.ram.copy_in(HOLD_INPUT, &[1]);
    let sent = [(); 3].map(|()| test.send(Load::Idle));
    wait::holds(|| test.byte(HOLD_INPUT) == 2);
    for _ in 0..3 {
        thread::sleep(Duration::from_millis(10));
        test.save(AfterSave::Resume, |_| Ok(()))?;
    }
    test.guest.ram.copy_in(HOLD_INPUT, &[0]);
    for sequence in sent {
        if test.receive()? != Some(sequence?) {
            return Err(Check::InboundPacket.failure("a checkpoint lost or repeated a packet"));
        }
    }
    Ok(())
}
