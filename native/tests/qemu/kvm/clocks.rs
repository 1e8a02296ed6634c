//! Checkpoints must not disturb the clocks and timers that KVM maintains.

use std::thread;
use std::time::{Duration, Instant};

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, RunControl};
use serde_json::json;

use super::firmware::{self, PVCLOCK, TICKS, boot, checkpoint, counter, wait_tick};
use super::in_kvm_lab;
use crate::common::eventually;

const FLAGS: usize = 29;
/// `PVCLOCK_GUEST_STOPPED`. When Linux sees it, it resets its lockup detectors.
const GUEST_STOPPED: u8 = 2;

/// `struct pvclock_vcpu_time_info`: how the guest computes kvmclock from its TSC. The TSC never stops.
struct Pvclock([u8; 32]);

impl Pvclock {
    /// Reads the structure after KVM has updated it.
    fn read(guest: &Guest) -> Self {
        wait_tick(guest);
        eventually("a stable pvclock version", || {
            let version = counter(guest, PVCLOCK);
            let mut bytes = [0; 32];
            guest.ram.copy_out(PVCLOCK, &mut bytes);
            let is_stable = version.is_multiple_of(2) && counter(guest, PVCLOCK) == version;
            (version != 0 && is_stable).then_some(Self(bytes))
        })
    }

    fn field<const N: usize>(&self, offset: usize) -> [u8; N] {
        *self.0[offset..].first_chunk().expect("a field")
    }

    fn tsc(&self) -> i128 {
        u64::from_le_bytes(self.field(8)).into()
    }

    fn ns_at(&self, tsc: i128) -> i128 {
        let multiplier = i128::from(u32::from_le_bytes(self.field(24)));
        let shift = i32::from(i8::from_le_bytes(self.field(28)));
        let base = i128::from(u64::from_le_bytes(self.field(16)));
        base + (((tsc - self.tsc()) * multiplier) >> (32 - shift))
    }

    /// The time that kvmclock has lost since `earlier`.
    fn lost_ns(&self, earlier: &Self) -> i128 {
        earlier.ns_at(self.tsc()) - self.ns_at(self.tsc())
    }
}

fn lag_ns(guest: &Guest) -> i128 {
    let lag = guest.clock.time().expect("the guest has run").lag;
    i128::try_from(lag.as_nanos()).expect("in range")
}

#[test]
fn kvmclock_does_not_drift_over_100_checkpoints() {
    in_kvm_lab(|lab| {
        let mut guest = boot(lab, &firmware::spec(lab, 1), Accel::Kvm);
        let before = Pvclock::read(&guest);
        for _ in 0..100 {
            checkpoint(&mut guest, AfterSave::Resume).expect("checkpoint");
        }
        let lost_ns = Pvclock::read(&guest).lost_ns(&before);
        println!("kvmclock lost {lost_ns} ns");
        assert!(lost_ns.abs() < 1000, "kvmclock lost {lost_ns} ns");
        assert_eq!(lag_ns(&guest), 0);
    });
}

#[test]
fn reported_lag_is_the_time_that_kvmclock_lost() {
    const LIMIT: Duration = Duration::from_millis(100);
    in_kvm_lab(|lab| {
        let mut spec = firmware::spec(lab, 1);
        spec["limits"]["time_catch_up_max_ms"] = json!(LIMIT.as_millis());
        let mut guest = boot(lab, &spec, Accel::Kvm);
        let (before, lag_before) = (Pvclock::read(&guest), lag_ns(&guest));
        let mut long_pause = || {
            guest.pause().expect("pause");
            thread::sleep(LIMIT * 2);
            guest.resume().expect("resume");
            wait_tick(&guest);
            let lost = Pvclock::read(&guest).lost_ns(&before);
            (lost, lag_ns(&guest) - lag_before)
        };
        for _ in 0..10 {
            long_pause();
        }
        // Preemption can disturb one adjustment, but the error must not accumulate.
        eventually("kvmclock and the reported lag agree", || {
            let (lost, reported) = long_pause();
            println!("kvmclock lost {lost} ns; {reported} ns reported");
            assert!(reported >= 1_000_000_000);
            ((lost - reported).abs() < 1_000_000).then_some(())
        });
    });
}

#[test]
fn pit_ticks_although_checkpoints_are_closer_than_its_period() {
    const PERIOD: Duration = Duration::from_micros(54_925);
    in_kvm_lab(|lab| {
        let mut guest = boot(lab, &firmware::spec(lab, 1), Accel::Kvm);
        let (before, start) = (counter(&guest, TICKS), Instant::now());
        while start.elapsed() < PERIOD * 40 {
            checkpoint(&mut guest, AfterSave::Resume).expect("checkpoint");
            thread::sleep(Duration::from_millis(5));
        }
        println!("{} ticks in 40 periods", counter(&guest, TICKS) - before);
        // KVM queues the ticks that a slow vCPU has not handled, so only a lost tick never arrives.
        eventually("the guest has received every tick", || {
            let ticks = counter(&guest, TICKS) - before;
            (PERIOD * (ticks + 2) >= start.elapsed()).then_some(())
        });
    });
}

#[test]
fn only_a_long_pause_resets_the_lockup_detectors() {
    in_kvm_lab(|lab| {
        let mut guest = boot(lab, &firmware::spec(lab, 1), Accel::Kvm);
        let paused = |guest: &Guest| guest.clock.time().expect("the guest has run").paused;
        for pause in [0, 0, 0, 1100, 0].map(Duration::from_millis) {
            let before = paused(&guest);
            guest.pause().expect("pause");
            thread::sleep(pause);
            guest.resume().expect("resume");
            wait_tick(&guest);
            let flags = Pvclock::read(&guest).0[FLAGS];
            let pause = paused(&guest).saturating_sub(before);
            let is_long = pause >= Duration::from_secs(1);
            assert_eq!(flags & GUEST_STOPPED != 0, is_long, "after {pause:?}");
            // A guest clears the flag when it has seen it.
            guest
                .ram
                .copy_in(PVCLOCK + FLAGS, &[flags & !GUEST_STOPPED]);
        }
    });
}
