//! Keeps kvmclock behind the host's clock by the reported lag, and never by more.
//!
//! QEMU reads kvmclock at a stop and restores that value at the next start (hw/i386/kvm/clock.c). KVM's clock does not stop
//! with the vCPUs, so it is already correct after a pause within the catch-up limit. Setting it would lose the duration of
//! both calls at every checkpoint.

use std::ffi::c_int;

use kemari_guest_clock::forward_ns;
use kvm_bindings::kvm_clock_data;

use super::{kvm_writes, real};
use crate::clock;
use crate::main_thread::MainThread;

/// `KVM_SET_CLOCK` of linux/kvm.h.
pub(super) const SET_CLOCK: u64 = kvm_writes::<kvm_clock_data>(0x7b);
const _: () = assert!(SET_CLOCK == 0x4030_ae7b);

/// kvmclock equals `CLOCK_MONOTONIC_RAW + offset_ns - lost_ns`, in wrapping arithmetic. The offset is fixed at the first
/// start, so the errors of later adjustments do not accumulate.
struct Timeline {
    offset_ns: u64,
    /// The lost time that kvmclock already reflects.
    lost_ns: u64,
    /// The number of reloads before this timeline began.
    reloads: u64,
}

/// `None` until the guest runs in this process.
static TIMELINE: MainThread<Option<Timeline>> = MainThread::new(None);

/// Handles `KVM_SET_CLOCK`.
///
/// # Safety
/// `requested` must be readable.
pub(super) unsafe fn set(descriptor: c_int, requested: *const kvm_clock_data) -> c_int {
    // SAFETY: the caller guarantees it.
    let mut data = unsafe { requested.read() };
    let corrected = TIMELINE.with(|timeline| correct(timeline, data.clock));
    let Some(clock_ns) = corrected.unwrap_or(Some(data.clock)) else {
        return 0;
    };
    data.clock = clock_ns;
    // SAFETY: `data` has the size that this request requires.
    unsafe { real(descriptor, SET_CLOCK, (&raw mut data).cast()) }
}

/// Returns the value to set, or `None` if KVM's clock is correct. `stopped_ns` is kvmclock at the stop.
fn correct(timeline: &mut Option<Timeline>, stopped_ns: u64) -> Option<u64> {
    let Some(page) = clock::page() else {
        return Some(stopped_ns);
    };
    // QEMU restarts its own clocks first, so this includes the pause that ends now.
    let lost_ns = page.lost_ns();
    let reloads = page.reloads();
    timeline.take_if(|timeline| timeline.reloads != reloads);
    match timeline {
        Some(timeline) if timeline.lost_ns == lost_ns => None,
        Some(timeline) => {
            timeline.lost_ns = lost_ns;
            let unpaused_ns = clock::raw_ns().wrapping_add(timeline.offset_ns);
            // The vCPUs stop later than QEMU's clocks, and kvmclock must never go backwards.
            Some(unpaused_ns.saturating_sub(lost_ns).max(stopped_ns))
        }
        None => {
            let paused_ns = page.initial_stop_ns().map_or(0, |since_ns| {
                forward_ns(since_ns, clock::monotonic_ns(), page.catch_up_max_ns())
            });
            let clock_ns = stopped_ns.saturating_add(paused_ns);
            let offset_ns = clock_ns.wrapping_add(lost_ns).wrapping_sub(clock::raw_ns());
            *timeline = Some(Timeline {
                offset_ns,
                lost_ns,
                reloads,
            });
            Some(clock_ns)
        }
    }
}
