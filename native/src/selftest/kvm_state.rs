//! Compares the state that KVM has for each vCPU and for the VM, before a checkpoint and after its load.
//!
//! A lost register keeps its initial value, so the guest first changes every MSR that it may write, and its vector
//! registers. The preload library then reads the state with requests of this module, independently of what QEMU reads.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kemari_guest_clock::Vcpu;
use kemari_selftest_guest::{CHANGE_MSRS, CHANGED_MSRS, INIT, MSR_LIST};

use super::results::{Blame, Check, Outcome, Results, Verdict};
use super::test_guest::TestGuest;
use super::wait;
use crate::disk::OtherHolders;
use crate::guest::{AfterSave, CapturedAt, Devices, Memory, Platform, RunControl, Start};
use crate::limits::PAGE_BYTES;
use crate::spec::Spec;
use crate::sys::kvm;

const CHECK: Check = Check::KvmState;

/// MSRs that KVM implements, but does not list: MTRRs, machine-check banks, the synthetic interrupt controller and timers,
/// and AMD's `DE_CFG`.
const UNLISTED_MSRS: [RangeInclusive<u32>; 6] = [
    0x200..=0x20f,
    0x250..=0x2ff,
    0x400..=0x427,
    0x4000_0080..=0x4000_009f,
    0x4000_00b0..=0x4000_00b7,
    0xc001_1029..=0xc001_1029,
];

/// The guest does not change the TSC, its deadline and the paravirtual MSRs. A write to one of them causes an action.
const UNCHANGED_MSRS: [RangeInclusive<u32>; 3] =
    [0x10..=0x12, 0x6e0..=0x6e0, 0x4000_0000..=0x4bff_ffff];

/// MSRs that may differ. docs/reference/guests.md lists those that the guest loses.
const KNOWN_MSRS: [RangeInclusive<u32>; 15] = [
    // Clocks: the TSC, and Hyper-V's run time and reference time.
    0x10..=0x10,
    0x4000_0010..=0x4000_0010,
    0x4000_0020..=0x4000_0020,
    // The test guest enables kvmclock and steal time even if its CPU does not offer them. QEMU then omits them.
    0x12..=0x12,
    0x4b56_4d01..=0x4b56_4d01,
    0x4b56_4d03..=0x4b56_4d03,
    // Without nested virtualization, `FEATURE_CONTROL` has no effect. Neither have `POWER_CTL` and `DE_CFG`.
    0x3a..=0x3a,
    0x1fc..=0x1fc,
    0xc001_1029..=0xc001_1029,
    // AMD's `HWCR`, which only permits the injection of machine checks. Older QEMUs omit it.
    0xc001_0015..=0xc001_0015,
    // `DEBUGCTL` and the last branch record.
    0x1d9..=0x1de,
    // Intel's `DS_AREA`. It serves only PEBS and the branch trace store, which a migratable CPU does not offer.
    0x600..=0x600,
    // AMD's performance counters.
    0xc001_0000..=0xc001_0007,
    0xc001_0200..=0xc001_020b,
    0xc000_0300..=0xc000_0303,
];

/// One request of linux/kvm.h.
struct Part {
    name: String,
    request: u64,
    is_for_vm: bool,
    argument: Vec<u64>,
    /// The bytes of the answer that may differ.
    known: &'static [RangeInclusive<usize>],
}

impl Part {
    /// The request contains the size of its argument.
    fn new(name: &str, request: u64, known: &'static [RangeInclusive<usize>]) -> Self {
        let bytes = usize::try_from((request >> 16) & 0x3fff).expect("14 bits");
        Self {
            name: name.to_owned(),
            request,
            is_for_vm: false,
            argument: vec![0; bytes.div_ceil(8)],
            known,
        }
    }

    fn of_vm(name: &str, request: u64, chip: u64, known: &'static [RangeInclusive<usize>]) -> Self {
        let mut part = Self::new(name, request, known);
        (part.is_for_vm, part.argument[0]) = (true, chip);
        part
    }

    /// KVM stops at the first MSR that a vCPU lacks, so each MSR has its own request.
    fn of_msr(index: u32) -> Self {
        let is_known = KNOWN_MSRS.iter().any(|known| known.contains(&index));
        let known: &'static [_] = if is_known { &[16..=23] } else { &[] };
        Self {
            argument: vec![1, index.into(), 0],
            ..Self::new(&format!("MSR {index:#x}"), GET_MSRS, known)
        }
    }

    /// Names the first unknown difference between two answers.
    fn difference(&self, before: &[u8], after: &[u8]) -> Option<String> {
        let is_known = |at: &usize| self.known.iter().any(|known| known.contains(at));
        let mut offsets = 0..before.len().max(after.len());
        let at = offsets.find(|at| before.get(*at) != after.get(*at) && !is_known(at))?;
        Some(match self.request {
            GET_MSRS => self.name.clone(),
            _ => format!("{} at offset {at:#x}", self.name),
        })
    }
}

const GET_MSRS: u64 = 0xc008_ae88;
const GET_XSAVE2: u64 = 0x9000_aecf;
const GET_IRQCHIP: u64 = 0xc208_ae62;

/// The other checks cover KVM's clock.
fn parts(msrs: &BTreeSet<u32>) -> Vec<Part> {
    let mut parts = vec![
        Part::new("kvm_regs", 0x8090_ae81, &[]),
        Part::new("kvm_sregs", 0x8138_ae83, &[]),
        Part::new("kvm_debugregs", 0x8080_aea1, &[]),
        Part::new("kvm_xcrs", 0x8188_aea6, &[]),
        Part::new("kvm_mp_state", 0x8004_ae98, &[]),
        Part::new("kvm_lapic_state", 0x8400_ae8e, &[]),
        // The vectors and the payload of events that KVM has already delivered.
        Part::new("kvm_vcpu_events", 0x8040_ae9f, &[1..=1, 9..=9, 55..=63]),
        // KVM_GET_XSAVE2 needs more room than it states. The CPU ignores a loaded MXCSR mask.
        Part {
            argument: vec![0; 2048],
            ..Part::new("kvm_xsave", GET_XSAVE2, &[28..=31])
        },
        // The masked PIT and RTC keep changing the input lines and the requests.
        Part::of_vm("the first PIC", GET_IRQCHIP, 0, &[8..=9]),
        Part::of_vm("the second PIC", GET_IRQCHIP, 1, &[8..=9]),
        Part::of_vm("the I/O APIC", GET_IRQCHIP, 2, &[24..=27]),
        // The host's time at which each counter was loaded.
        Part::of_vm("the PIT", 0x8070_ae9f, 0, &[16..=23, 40..=47, 64..=71]),
    ];
    parts.extend(msrs.iter().copied().map(Part::of_msr));
    parts
}

/// A checkpoint, and KVM's state at its save.
pub(super) struct Sample {
    ram: Vec<u8>,
    state: Vec<u8>,
    at: Instant,
    parts: Vec<Part>,
    answers: Vec<Vec<u8>>,
    changed_msrs: u8,
}

impl Sample {
    /// The components that are not in their initial state on vCPU 0: the first field of the XSAVE header.
    fn xsave_components(&self) -> u64 {
        let mut answers = self.parts.iter().zip(&self.answers);
        let xsave = answers.find(|(part, _)| part.request == GET_XSAVE2);
        let field = xsave.and_then(|(_, answer)| answer.get(512..)?.first_chunk());
        field.map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }
}

/// Takes the checkpoint, and then resets the guest.
pub(super) fn sample(mut test: TestGuest) -> Outcome<Sample> {
    let listed = kvm::msr_indexes().blame(CHECK)?.into_iter();
    let msrs: BTreeSet<u32> = listed.chain(UNLISTED_MSRS.into_iter().flatten()).collect();
    let is_changed = |index: &u32| !UNCHANGED_MSRS.iter().any(|range| range.contains(index));
    let list = msrs.iter().copied().filter(is_changed).chain([0]);
    let list: Vec<u8> = list.flat_map(u32::to_le_bytes).collect();
    test.guest.ram.copy_in(MSR_LIST, &list);
    test.guest.ram.copy_in(CHANGE_MSRS, &[1]);
    if !wait::holds(|| test.byte(CHANGE_MSRS) == 0) {
        return Err(CHECK.failure("the guest stopped while it changed its MSRs"));
    }
    let parts = parts(&msrs);
    let (state, answers) = save(&mut test, &parts)?;
    let mut ram = vec![0; test.guest.pages() * PAGE_BYTES];
    test.guest.ram.copy_out(0, &mut ram);
    let sample = Sample {
        ram,
        state,
        at: Instant::now(),
        parts,
        answers,
        changed_msrs: test.byte(CHANGED_MSRS),
    };
    check_reset(&mut test)?;
    Ok(sample)
}

/// QEMU has just read the halted vCPUs. The preload library must not take the reset for a write-back of that state.
fn check_reset(test: &mut TestGuest) -> Outcome {
    let starts = test.status().handled[INIT];
    test.guest.reset().blame(CHECK)?;
    test.resume()?;
    if wait::holds(|| test.status().handled[INIT] != starts) {
        return Ok(());
    }
    Err(CHECK.failure("the guest did not start again after a reset"))
}

/// Returns the device state, and the answers to `parts` for one vCPU after the other. A failed request has an empty answer.
fn save(test: &mut TestGuest, parts: &[Part]) -> Outcome<(Vec<u8>, Vec<Vec<u8>>)> {
    for vcpu in test.guest.clock.page().vcpus() {
        vcpu.set_queries((parts.iter()).map(|it| (it.request, it.is_for_vm, &it.argument[..])));
    }
    let state = test.save(AfterSave::StayPaused, |_| Ok(()))?;
    let vcpus = test.guest.clock.page().vcpus().iter();
    let answers = vcpus.flat_map(Vcpu::queries).map(|query| {
        let has_failed = query.result.load(Ordering::Acquire).cast_signed() < 0;
        let words = query.argument.iter().filter(|_| !has_failed);
        (words.flat_map(|word| word.load(Ordering::Acquire).to_le_bytes())).collect()
    });
    Ok((state, answers.collect()))
}

/// Loads the checkpoint. Every problem is only a warning, because most guests do not depend on a register that QEMU omits.
pub(super) fn compare(
    sample: Outcome<Sample>,
    spec: &Spec,
    platform: &Platform,
    results: &mut Results,
) {
    let verdict = sample.and_then(|sample| load(&sample, spec, platform));
    let verdict = verdict.unwrap_or_else(|failure| Verdict::Warning(failure.detail));
    results.set(CHECK, verdict);
}

fn load(sample: &Sample, spec: &Spec, platform: &Platform) -> Outcome<Verdict> {
    let mut test = TestGuest::start(spec, platform, Start::Incoming)?;
    test.guest.ram.copy_in(0, &sample.ram);
    (test.guest.disks.open(OtherHolders::Live)).blame(CHECK)?;
    let (at, lag) = (sample.at, Duration::ZERO);
    (test.guest.load(&sample.state, CapturedAt { at, lag })).blame(CHECK)?;
    // QEMU gives KVM the PIT only at the resume.
    test.guest.clock.page().hold_vcpus(true);
    test.guest.monitor.cont().blame(CHECK)?;
    let (_, answers) = save(&mut test, &sample.parts)?;
    if answers.first().is_none_or(Vec::is_empty) {
        return Err(CHECK.failure("the preload library did not read the vCPUs"));
    }
    let pairs = (sample.parts.iter().cycle()).zip(sample.answers.iter().zip(&answers));
    let differences: BTreeSet<String> =
        (pairs.filter_map(|(part, (before, after))| part.difference(before, after))).collect();
    Ok(if differences.is_empty() {
        let (msrs, components) = (sample.changed_msrs, sample.xsave_components());
        Verdict::Passed(Some(format!(
            "{msrs} changed MSRs, XSAVE components {components:#x}"
        )))
    } else {
        let names = differences.into_iter().collect::<Vec<_>>().join(", ");
        Verdict::Warning(format!("a load changes {names}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unknown_difference_is_named() {
        let difference = |part: Part, at: usize| {
            let mut after = [0; 64];
            after[at] = 1;
            part.difference(&[0; 64], &after)
        };
        let events = || Part::new("events", 0x8040_ae9f, &[9..=9]);
        assert_eq!(difference(events(), 9), None);
        assert_eq!(
            difference(events(), 11).expect("named"),
            "events at offset 0xb"
        );
        assert_eq!(difference(Part::of_msr(0x10), 16), None);
        assert_eq!(difference(Part::of_msr(0x600), 16), None);
        assert_eq!(
            difference(Part::of_msr(0x140), 16).expect("named"),
            "MSR 0x140"
        );
    }
}
