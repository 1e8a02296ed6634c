//! Takes checkpoints of the busy guest, and compares each with its RAM. No comparison shows a lost interrupt, so each
//! checkpoint is then loaded into a new QEMU and run.

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use kemari_selftest_guest::{
    COLD_PAGES, HAS_VIDEO, INIT, Load, OMIT_IPI, SENDS_SMI, Status, TIMER, TSC_SHIFT,
    UNUSUAL_WRITES, USES_TSC_DEADLINE,
};
use serde_json::{Value, json};

use super::fault::Fault;
use super::results::{Blame, Check, Outcome, Results};
use super::test_guest::TestGuest;
use super::wait::{GUEST_TIMEOUT, check_of};
use super::{kvm_state, ram, wait};
use crate::disk::OtherHolders;
use crate::guest::accel::Accel;
use crate::guest::dirty::choice::Kind;
use crate::guest::qemu::Guest;
use crate::guest::{AfterSave, CapturedAt, Devices, Memory, Platform, Start, Vm};
use crate::limits::PAGE_BYTES;
use crate::spec::Spec;
use crate::support::page_set::PageSet;
use crate::sys::starved::Starved;

/// The number of checkpoints is limited by the time that their QEMUs take to start.
const CHECKPOINTS_MAX: usize = 48;
const START_TIME_MAX: Duration = Duration::from_secs(5);
/// The age that each load claims for its checkpoint. It is below the default limit of a clock step.
const AGE: Duration = Duration::from_secs(10);

struct Checkpoint {
    /// The changes since the previous checkpoint, by address.
    changes: Vec<(usize, Vec<u8>)>,
    state: Vec<u8>,
    /// Under KVM, a vCPU may not have run since the previous save.
    may_repeat_vcpu: bool,
}

/// A copy of guest RAM that only the tracker keeps up to date.
struct Replica {
    ram: Vec<u8>,
    dirty: PageSet,
    misses_page: bool,
}

pub(super) fn check(
    mut test: TestGuest,
    spec: &Spec,
    platform: &Platform,
    count_min: usize,
    fault: Option<Fault>,
    results: &mut Results,
) -> Outcome {
    let is_kvm = platform.accel.accel == Accel::Kvm;
    let count = usize::try_from(START_TIME_MAX.as_millis() / test.start_time.as_millis().max(1));
    let count = count.unwrap_or(0).min(CHECKPOINTS_MAX).max(count_min);
    if platform.tracker.kind == Kind::KvmLog {
        // A KVM without system management mode ignores an SMI.
        let property = json!({"path": "/machine", "property": "smm"});
        let smm = (test.guest.monitor.execute("qom-get", &property)).blame(Check::Qmp)?;
        test.guest.ram.copy_in(SENDS_SMI, &[u8::from(smm != "off")]);
        test.guest.ram.copy_in(UNUSUAL_WRITES, &[1]);
    }
    let mut replica = Replica::track(&mut test.guest, fault)?;
    if platform.tracker.kind == Kind::Compare {
        results.skip(Check::Tracker, "the compare tracker needs no userfaultfd");
    } else {
        results.pass(Check::Tracker);
    }
    let series = take_series(&mut test, &mut replica, count, is_kvm, results)?;
    results.pass_with(Check::Ram, format!("{count} checkpoints"));
    let video = &replica.ram[spec.machine.ram_bytes()..];
    if test.byte(HAS_VIDEO) == 0 {
        results.skip(Check::VideoMemory, "the root bus has no video adapter");
    } else if video.iter().all(|&byte| byte == 0) {
        results.fail(Check::VideoMemory, "no checkpoint has the guest's writes");
    } else {
        results.pass(Check::VideoMemory);
    }
    let timer = match test.byte(USES_TSC_DEADLINE) {
        0 => "one-shot timer",
        _ => "TSC-deadline timer",
    };
    // Only one QEMU can open the disk.
    if is_kvm {
        kvm_state::compare(kvm_state::sample(test), spec, platform, results);
    } else {
        drop(test);
    }
    for (number, checkpoint) in series.iter().enumerate() {
        for (address, bytes) in &checkpoint.changes {
            replica.ram[*address..][..bytes.len()].copy_from_slice(bytes);
        }
        replica.ram[OMIT_IPI] = u8::from(fault == Some(Fault::LostInterrupt));
        let mut loaded = TestGuest::start(spec, platform, Start::Incoming)?;
        loaded.guest.ram.copy_in(0, &replica.ram);
        load_and_run(&mut loaded, number + 1, checkpoint, is_kvm, results)?;
    }
    results.pass_with(Check::Load, format!("{count} checkpoints"));
    results.pass_with(Check::Interrupts, timer.to_owned());
    for check in [Check::VcpuState, Check::InitSignal, Check::Tsc] {
        if !results.checks.contains_key(&check) {
            results.pass(check);
        }
    }
    Ok(())
}

impl Replica {
    fn track(guest: &mut Guest, fault: Option<Fault>) -> Outcome<Self> {
        guest.track().blame(Check::Tracker)?;
        while !guest.track_more().blame(Check::Tracker)? {}
        let mut dirty = PageSet::new(guest.pages());
        dirty.fill();
        Ok(Self {
            ram: vec![0; guest.pages() * PAGE_BYTES],
            dirty,
            misses_page: fault == Some(Fault::MissedPage),
        })
    }

    /// Copies the dirty pages of the paused guest, and returns them.
    fn update(&mut self, guest: &mut Guest) -> Outcome<Vec<(usize, Vec<u8>)>> {
        (guest.collect_dirty(&mut self.dirty, &mut || ())).blame(Check::Tracker)?;
        if self.misses_page {
            let mut cold = self.dirty.runs().flatten();
            let is_changed = |at: usize| guest.ram.differs(at, &self.ram[at..][..PAGE_BYTES]);
            let found =
                cold.find(|page| page * PAGE_BYTES >= COLD_PAGES && is_changed(page * PAGE_BYTES));
            drop(cold);
            if let Some(page) = found {
                self.dirty.remove(page..page + 1);
                self.misses_page = false;
            }
        }
        let mut changes = Vec::new();
        for run in self.dirty.runs() {
            let address = run.start * PAGE_BYTES;
            let bytes = &mut self.ram[address..run.end * PAGE_BYTES];
            guest.capture(address, bytes);
            changes.push((address, bytes.to_vec()));
        }
        self.dirty.clear();
        Ok(changes)
    }

    fn differing_pages(&self, guest: &Guest) -> Vec<usize> {
        let pages = self.ram.chunks(PAGE_BYTES).enumerate();
        pages
            .filter_map(|(page, copy)| guest.ram.differs(page * PAGE_BYTES, copy).then_some(page))
            .collect()
    }
}

/// Takes checkpoints at short intervals. vCPU 2 or 1 does not run after half of them, until the next one has begun.
fn take_series(
    test: &mut TestGuest,
    replica: &mut Replica,
    count: usize,
    is_kvm: bool,
    results: &mut Results,
) -> Outcome<Vec<Checkpoint>> {
    test.exchange(Load::Reading)?;
    wait::rounds("the booted guest", || Ok(test.status()), check_of)?;
    let vcpus = (test.guest.monitor.execute("query-cpus-fast", &Value::Null)).blame(Check::Qmp)?;
    if is_kvm {
        delay_write_backs(test, &vcpus[2])?;
    }
    let (mut series, mut starved) = (Vec::new(), None::<Starved>);
    for number in 0..count {
        test.send(Load::Reading)?;
        thread::sleep(Duration::from_micros(number as u64 * 1237 % 6000));
        if let Some(starved) = &starved {
            starved.end_after(Duration::from_millis(20));
        }
        let is_second_save = number % 5 == 2;
        let may_repeat_vcpu = is_kvm && (is_second_save || starved.is_some());
        if is_second_save {
            test.save(AfterSave::StayPaused, |_| Ok(()))?;
            // The RTC follows the host's clock, so it ticks during the pause.
            thread::sleep(Duration::from_millis(50));
        }
        // The last checkpoint of a switchover leaves the guest paused.
        let after = [AfterSave::Resume, AfterSave::StayPaused][usize::from(number % 3 == 1)];
        let mut changes = Vec::new();
        let state = test.save(after, |test| {
            drop(starved.take());
            changes = replica.update(&mut test.guest)?;
            if let Some(place) = ram::describe(&replica.differing_pages(&test.guest)) {
                let detail = format!("checkpoint {} differs {place}", number + 1);
                results.fail(Check::Ram, detail);
            }
            if number % 4 < 2 {
                match starve(&vcpus[2 - number % 4], None) {
                    Ok(thread) => starved = Some(thread),
                    Err(error) => results.skip(Check::InitSignal, format!("ptrace: {error}")),
                }
            }
            Ok(())
        })?;
        test.resume()?;
        if starved.is_some() && number % 4 == 0 {
            await_init(test)?;
        }
        series.push(Checkpoint {
            changes,
            state,
            may_repeat_vcpu,
        });
    }
    drop(starved);
    wait::rounds("the running guest", || Ok(test.status()), check_of)?;
    Ok(series)
}

/// Makes vCPU 0 send an INIT before `vcpu` has written its saved state back to KVM. The thread must run until then, because a
/// resume can wait for it (`kvmclock_vm_state_change` in QEMU's hw/i386/kvm/clock.c).
fn delay_write_backs(test: &mut TestGuest, vcpu: &Value) -> Outcome {
    const KVM_SET_REGS: u32 = 0x4090_ae82;
    // A pause shows nothing if an earlier INIT is still pending.
    const PAUSES: usize = 5;
    for _ in 0..PAUSES {
        let mut starved = None;
        test.save(AfterSave::Resume, |_| {
            // The series reports a refused ptrace(2).
            starved = starve(vcpu, Some(KVM_SET_REGS)).ok();
            Ok(())
        })?;
        await_init(test)?;
        drop(starved);
        wait::rounds("the resumed guest", || Ok(test.status()), check_of)?;
    }
    Ok(())
}

/// Gives vCPU 0 the time to send an INIT before vCPU 2 has resumed.
fn await_init(test: &TestGuest) -> Outcome {
    // After two sleeps, vCPU 0 is past an INIT from before the pause.
    let sleeps = test.status().handled[TIMER] + 2;
    let is_waiting =
        |status: Status| status.step as usize == INIT && status.handled[TIMER] >= sleeps;
    let sent = || Ok(is_waiting(test.status()).then_some(()));
    wait::until(Duration::from_millis(300), sent).map(drop)
}

/// `vcpu` is an entry of `query-cpus-fast`.
fn starve(vcpu: &Value, at_request: Option<u32>) -> io::Result<Starved> {
    Starved::start(
        serde_json::from_value(vcpu["thread-id"].clone())?,
        at_request,
    )
}

/// `test` waits for the device state, and has the RAM of the checkpoint.
fn load_and_run(
    test: &mut TestGuest,
    number: usize,
    checkpoint: &Checkpoint,
    is_kvm: bool,
    results: &mut Results,
) -> Outcome {
    let saved = test.status();
    let at = (Instant::now().checked_sub(AGE)).unwrap_or_else(Instant::now);
    let captured = CapturedAt {
        at,
        lag: Duration::ZERO,
    };
    let age = at.elapsed();
    (test.guest.disks.open(OtherHolders::Live)).blame(Check::Load)?;
    (test.guest.load(&checkpoint.state, captured)).blame(Check::Load)?;
    test.resume()?;
    let status = wait::rounds(
        &format!("the guest of checkpoint {number}"),
        || Ok(test.status()),
        |lost| {
            if checkpoint.may_repeat_vcpu {
                Check::VcpuState
            } else {
                check_of(lost)
            }
        },
    )?;
    if is_kvm {
        let khz = test.guest.cpu().map_or(0, |cpu| cpu.properties().tsc_khz);
        let ticks = u64::from(status.tsc.wrapping_sub(saved.tsc)) << TSC_SHIFT;
        match ticks.checked_div(khz).map(Duration::from_millis) {
            None => results.skip(Check::Tsc, "QEMU does not know the TSC frequency"),
            // A TSC that has gone back shows as a large advance.
            Some(advance) if (age * 9 / 10..at.elapsed() + GUEST_TIMEOUT).contains(&advance) => {}
            Some(advance) => {
                let detail = format!("the TSC advanced by {advance:.1?} in a gap of {age:.1?}");
                results.fail(Check::Tsc, detail);
            }
        }
    }
    Ok(())
}
