//! Corrects the guest clocks that KVM maintains: kvmclock, and the TSC of a loaded state.
//!
//! QEMU reads kvmclock at a stop and restores that value at the next start (hw/i386/kvm/clock.c), while the TSC keeps
//! running. This module adds the time since that read or, for a loaded state, since the capture. It advances the TSC of a
//! loaded state during the load, because QEMU never sets it again.

use std::ffi::{c_int, c_void};

use kemari_guest_clock::forward_ns;

use crate::clock;
use crate::main_thread::MainThread;

/// `KVM_GET_CLOCK`, `KVM_SET_CLOCK`, `KVM_SET_MSRS` and `KVM_GET_TSC_KHZ` of linux/kvm.h.
const GET_CLOCK: u64 = kvm_reads::<ClockData>(0x7c);
const SET_CLOCK: u64 = kvm_writes::<ClockData>(0x7b);
const SET_MSRS: u64 = kvm_writes::<MsrsHeader>(0x89);
const GET_TSC_KHZ: u64 = kvm(0xa3);
const _: () = assert!(GET_CLOCK == 0x8030_ae7c && SET_CLOCK == 0x4030_ae7b);
const _: () = assert!(SET_MSRS == 0x4008_ae89 && GET_TSC_KHZ == 0xaea3);

/// `_IO(KVMIO, number)` of asm-generic/ioctl.h.
const fn kvm(number: u8) -> u64 {
    0xae << 8 | number as u64
}

/// `_IOR(KVMIO, number, T)`.
const fn kvm_reads<T>(number: u8) -> u64 {
    2 << 30 | (size_of::<T>() as u64) << 16 | kvm(number)
}

/// `_IOW(KVMIO, number, T)`.
const fn kvm_writes<T>(number: u8) -> u64 {
    1 << 30 | (size_of::<T>() as u64) << 16 | kvm(number)
}

/// `MSR_IA32_TSC`.
const TSC: u32 = 0x10;

/// `struct kvm_clock_data`. Older kernels also use 48 bytes with the clock first.
#[derive(Clone, Copy)]
#[repr(C)]
struct ClockData {
    clock_ns: u64,
    rest: [u64; 5],
}

/// `struct kvm_msrs`, aligned for the entries that follow it.
#[repr(C, align(8))]
struct MsrsHeader {
    count: u32,
    pad: u32,
}

/// `struct kvm_msr_entry`.
#[repr(C)]
struct MsrEntry {
    index: u32,
    reserved: u32,
    data: u64,
}

const _: () = assert!(size_of::<ClockData>() == 48);
const _: () = assert!(size_of::<MsrsHeader>() == 8 && size_of::<MsrEntry>() == 16);

/// The age of the kvmclock value that QEMU sets next.
#[derive(Clone, Copy)]
enum ClockState {
    /// The guest has not run in this process. The shared page has the stop time.
    Unset,
    /// QEMU read the clock at this time.
    SinceNs(u64),
    /// The clock is running and needs no correction.
    Running,
}

static CLOCK_STATE: MainThread<ClockState> = MainThread::new(ClockState::Unset);

/// Passes an ioctl to the kernel and adjusts the KVM clock requests.
///
/// # Safety
/// The requirements of ioctl(2) apply.
pub(crate) unsafe fn forward(descriptor: c_int, request: u64, argument: *mut c_void) -> c_int {
    match request {
        GET_CLOCK => {
            // SAFETY: the caller guarantees valid arguments.
            let result = unsafe { real(descriptor, request, argument) };
            CLOCK_STATE.with(|state| {
                // A read before the first start does not return guest time.
                if !matches!(state, ClockState::Unset) {
                    *state = ClockState::SinceNs(clock::monotonic_ns());
                }
            });
            result
        }
        SET_CLOCK => {
            // SAFETY: the caller guarantees that this request comes with a kvm_clock_data.
            let mut data = unsafe { argument.cast::<ClockData>().read() };
            data.clock_ns = data.clock_ns.saturating_add(paused_ns());
            // SAFETY: `data` has the size that this request requires.
            unsafe { real(descriptor, request, (&raw mut data).cast()) }
        }
        SET_MSRS => {
            if let Some(loaded_ago_ns) = loaded_ago_ns() {
                // SAFETY: the caller guarantees that this request comes with a kvm_msrs and its entries, for a vCPU.
                unsafe { set_tsc_forward(descriptor, argument.cast(), loaded_ago_ns) };
            }
            // SAFETY: the caller guarantees valid arguments.
            unsafe { real(descriptor, request, argument) }
        }
        // SAFETY: the caller guarantees valid arguments.
        _ => unsafe { real(descriptor, request, argument) },
    }
}

unsafe fn real(descriptor: c_int, request: u64, argument: *mut c_void) -> c_int {
    // SAFETY: the caller guarantees valid arguments.
    let result = unsafe { libc::syscall(libc::SYS_ioctl, descriptor, request, argument) };
    c_int::try_from(result).unwrap_or(-1)
}

/// Returns the correction for the kvmclock value that QEMU is setting, capped at the catch-up limit.
fn paused_ns() -> u64 {
    let Some(page) = clock::page() else { return 0 };
    let state = CLOCK_STATE.with(|state| std::mem::replace(state, ClockState::Running));
    let since_ns = match state {
        Some(ClockState::Unset) => page.initial_stop_ns(),
        Some(ClockState::SinceNs(ns)) => Some(ns),
        Some(ClockState::Running) | None => None,
    };
    since_ns.map_or(0, |ns| {
        forward_ns(ns, clock::monotonic_ns(), page.catch_up_max_ns())
    })
}

/// Returns the age of the state that QEMU is loading, capped at the catch-up limit.
fn loaded_ago_ns() -> Option<u64> {
    let page = clock::page()?;
    let since_ns = page.initial_stop_ns().filter(|_| page.paused_ns() == 0)?;
    Some(forward_ns(
        since_ns,
        clock::monotonic_ns(),
        page.catch_up_max_ns(),
    ))
}

/// # Safety
/// `msrs` must be followed by `count` entries. `descriptor` must be a KVM vCPU.
unsafe fn set_tsc_forward(descriptor: c_int, msrs: *mut MsrsHeader, ns: u64) {
    // SAFETY: the caller guarantees valid arguments.
    let entries = unsafe {
        let count = usize::try_from((*msrs).count).unwrap_or(0);
        std::slice::from_raw_parts_mut(msrs.add(1).cast::<MsrEntry>(), count)
    };
    let Some(entry) = entries.iter_mut().find(|entry| entry.index == TSC) else {
        return;
    };
    // SAFETY: this request has no argument.
    let khz = unsafe { real(descriptor, GET_TSC_KHZ, std::ptr::null_mut()) };
    let ticks = u128::from(ns) * u128::try_from(khz).unwrap_or(0) / 1_000_000;
    entry.data = entry.data.wrapping_add(u64::try_from(ticks).unwrap_or(0));
}
