//! Carries CPUID faulting and the Hyper-V clock. Both join QEMU's own request for the MSRs, so a checkpoint needs no further
//! system call.
//!
//! The Hyper-V clock derives from KVM's clock, which QEMU saves in its kvmclock device. Machine types up to 5.1 lack that
//! device if the CPU has no kvmclock (`kvmclock_create`, hw/i386/kvm/clock.c). Where the device exists, it sets KVM's clock
//! again before the guest resumes.

use std::ffi::c_int;

use kemari_guest_clock::{Field, Record};
use kvm_bindings::{kvm_clock_data, kvm_msr_entry, kvm_msrs};

use super::kvmclock::SET_CLOCK;
use super::tsc::{self, SET_MSRS};
use super::{kvm_reads, kvm_writes, real, vcpu};

/// `KVM_GET_MSRS` of linux/kvm.h.
pub(super) const GET_MSRS: u64 = kvm_reads::<kvm_msrs>(0x88) | kvm_writes::<kvm_msrs>(0x88);
const _: () = assert!(GET_MSRS == 0xc008_ae88);

const MISC_FEATURES_ENABLES: u32 = 0x140;
const HYPERV_TIME_REF_COUNT: u32 = 0x4000_0020;
/// QEMU reads this MSR only if the guest has the Hyper-V clock.
const HYPERV_REFERENCE_TSC: u32 = 0x4000_0021;

/// KVM accepts fewer than `MAX_IO_MSRS` entries.
const ENTRIES_MAX: usize = 255;

/// `struct kvm_msrs` with room for `N` entries.
#[repr(C)]
struct Msrs<const N: usize> {
    count: u64,
    entries: [kvm_msr_entry; N],
}

/// Handles `KVM_GET_MSRS`.
///
/// # Safety
/// `requested` must be writable, and followed by `nmsrs` entries.
pub(super) unsafe fn get(descriptor: c_int, requested: *mut kvm_msrs) -> c_int {
    // SAFETY: the caller guarantees it.
    let count = unsafe { (*requested).nmsrs } as usize;
    // QEMU also reads single MSRs, which is no save.
    let Some(record) = vcpu::saved().filter(|_| (2..=ENTRIES_MAX - 2).contains(&count)) else {
        // SAFETY: the caller guarantees it.
        return unsafe { real(descriptor, GET_MSRS, requested.cast()) };
    };
    // SAFETY: the caller guarantees it.
    let given: &mut [kvm_msr_entry] =
        unsafe { std::slice::from_raw_parts_mut(requested.add(1).cast(), count) };
    let has_clock = given.iter().any(|msr| msr.index == HYPERV_REFERENCE_TSC);
    let mut all = Msrs {
        count: count as u64 + 1 + u64::from(has_clock),
        entries: [kvm_msr_entry::default(); ENTRIES_MAX],
    };
    all.entries[..count].copy_from_slice(given);
    all.entries[count].index = MISC_FEATURES_ENABLES;
    all.entries[count + 1].index = HYPERV_TIME_REF_COUNT;
    // SAFETY: the header is followed by enough entries.
    let result = unsafe { real(descriptor, GET_MSRS, (&raw mut all).cast()) };
    given.copy_from_slice(&all.entries[..count]);
    // An entry that KVM has not read stays 0.
    record.set(Field::MiscFeatures, all.entries[count].data);
    record.set(Field::ReferenceTime, all.entries[count + 1].data);
    result.min(c_int::try_from(count).unwrap_or(c_int::MAX))
}

/// Gives KVM the values of a checkpoint that QEMU is loading.
pub(super) fn restore(descriptor: c_int, record: &Record) {
    let mut features = Msrs {
        count: 1,
        entries: [kvm_msr_entry {
            index: MISC_FEATURES_ENABLES,
            reserved: 0,
            data: record.get(Field::MiscFeatures),
        }],
    };
    // SAFETY: the header is followed by one entry.
    unsafe { real(descriptor, SET_MSRS, (&raw mut features).cast()) };
    // Each vCPU has read the clock after all of them had stopped, so any of their values is late enough.
    let saved_ns = record.get(Field::ReferenceTime).saturating_mul(100);
    if saved_ns != 0 {
        let mut data = kvm_clock_data {
            clock: saved_ns.saturating_add(tsc::loaded_ago_ns().unwrap_or(0)),
            ..kvm_clock_data::default()
        };
        // SAFETY: `data` has the size that this request requires.
        unsafe { real(vcpu::vm(), SET_CLOCK, (&raw mut data).cast()) };
    }
}
