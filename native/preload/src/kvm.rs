//! Adapts QEMU's KVM requests to frequent, short pauses. QEMU treats every resume like the end of a migration.
//!
//! The library hides the capability for coalesced I/O. Otherwise a replica's CPU could be past writes that its devices never
//! received.
//!
//! It also hides the capability for exception payloads. With it, each save overwrites DR6 with the raw payload of a pending
//! debug exception (`cpu_pre_save`, target/i386/machine.c). Without it, KVM updates DR6 or CR2 itself before QEMU reads them.
//! The device state has the same form in both cases. Only a nested guest needs the separate payload.
//!
//! After a short pause, it hides the capability to report that pause to the guest. QEMU asks for it at each resume
//! (`kvmclock_vm_state_change`, hw/i386/kvm/clock.c), and would then wait for each vCPU's thread in turn.
//!
//! QEMU does not save all state of a vCPU. The library adds the rest to the vCPU's record, which the engine appends to the device
//! state.

mod apic_timer;
mod cpuid;
mod events;
pub(crate) mod kick;
mod kvmclock;
mod msrs;
mod pit;
mod run;
pub(crate) mod synic;
mod tsc;
mod vcpu;
mod vcpu_cache;
mod write_back;

use std::ffi::{c_int, c_void};

use kvm_bindings::{
    KVM_CAP_COALESCED_MMIO, KVM_CAP_ENFORCE_PV_FEATURE_CPUID, KVM_CAP_EXCEPTION_PAYLOAD,
    KVM_CAP_KVMCLOCK_CTRL,
};

pub(crate) use self::run::RUN;
use crate::clock;

/// `KVM_CHECK_EXTENSION` of linux/kvm.h.
pub(crate) const CHECK_EXTENSION: u64 = kvm(0x03);

/// The shortest pause that is reported to the guest. Linux resets its lockup detectors at each report, so a report at every
/// checkpoint would disable them. No detector has a threshold below one second.
const REPORTED_PAUSE_MIN_NS: u64 = 1_000_000_000;

/// `_IO(KVMIO, number)` of asm-generic/ioctl.h.
const fn kvm(number: u8) -> u64 {
    0xae << 8 | number as u64
}

/// `_IOR(KVMIO, number, T)`.
pub(crate) const fn kvm_reads<T>(number: u8) -> u64 {
    2 << 30 | (size_of::<T>() as u64) << 16 | kvm(number)
}

/// `_IOW(KVMIO, number, T)`.
pub(crate) const fn kvm_writes<T>(number: u8) -> u64 {
    1 << 30 | (size_of::<T>() as u64) << 16 | kvm(number)
}

fn is_hidden(capability: usize) -> bool {
    match u32::try_from(capability) {
        // Without the first capability, QEMU does not coalesce port I/O either.
        Ok(KVM_CAP_COALESCED_MMIO | KVM_CAP_EXCEPTION_PAYLOAD) => true,
        Ok(KVM_CAP_KVMCLOCK_CTRL) => clock::last_pause().paused_ns < REPORTED_PAUSE_MIN_NS,
        _ => false,
    }
}

/// Passes an ioctl to the kernel, unless it is a KVM request that must be adjusted or omitted.
///
/// # Safety
/// The requirements of ioctl(2) apply.
pub(crate) unsafe fn forward(descriptor: c_int, request: u64, argument: *mut c_void) -> c_int {
    // SAFETY: the caller guarantees that `argument` is valid for `request`.
    unsafe {
        match request {
            CHECK_EXTENSION if is_hidden(argument.addr()) => 0,
            vcpu::CREATE_VCPU => vcpu::create(descriptor, argument),
            // The argument starts with the number of the capability.
            synic::ENABLE_CAP => match argument.cast::<u32>().read() {
                // KVM would refuse QEMU's own access to the MSRs of the features that `cpuid` hides.
                KVM_CAP_ENFORCE_PV_FEATURE_CPUID => 0,
                capability => {
                    synic::note_capability(capability);
                    real(descriptor, request, argument)
                }
            },
            cpuid::SET_CPUID2 => {
                cpuid::hide_async_page_faults(argument.cast());
                real(descriptor, request, argument)
            }
            kvmclock::SET_CLOCK => kvmclock::set(descriptor, argument.cast()),
            pit::SET_PIT2 if pit::is_redundant(descriptor, argument.cast()) => 0,
            tsc::SET_MSRS => {
                tsc::advance_if_loading(descriptor, argument.cast());
                real(descriptor, request, argument)
            }
            events::GET_VCPU_EVENTS => events::get(descriptor, argument.cast()),
            // Each save of a vCPU has one KVM_GET_REGS, and each load has one KVM_SET_VCPU_EVENTS.
            events::SET_VCPU_EVENTS => {
                if let Some(record) = vcpu::loaded() {
                    msrs::restore(descriptor, record);
                    synic::restore(record);
                }
                events::set(descriptor, argument.cast())
            }
            vcpu_cache::GET_REGS => {
                vcpu_cache::note(true);
                if let Some(record) = vcpu::saved() {
                    synic::save(record);
                }
                vcpu::answer_queries(descriptor);
                real(descriptor, request, argument)
            }
            vcpu_cache::SET_REGS => {
                vcpu_cache::note(false);
                events::note_registers(argument.cast());
                real(descriptor, request, argument)
            }
            msrs::GET_MSRS => msrs::get(descriptor, argument.cast()),
            apic_timer::GET_LAPIC => apic_timer::get(descriptor, argument.cast()),
            apic_timer::SET_LAPIC => apic_timer::set(descriptor, argument.cast()),
            RUN => run::run(descriptor),
            _ => real(descriptor, request, argument),
        }
    }
}

/// Makes a request after all adjustments.
pub(crate) unsafe fn real(descriptor: c_int, request: u64, argument: *mut c_void) -> c_int {
    // SAFETY: the caller guarantees valid arguments.
    unsafe {
        if vcpu::saved().is_some() {
            write_back::forward(descriptor, request, argument)
        } else {
            kernel(descriptor, request, argument)
        }
    }
}

unsafe fn kernel(descriptor: c_int, request: u64, argument: *mut c_void) -> c_int {
    // SAFETY: the caller guarantees valid arguments.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, descriptor, request, argument) };
    c_int::try_from(result).unwrap_or(-1)
}
