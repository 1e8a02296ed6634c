//! Keeps guest clocks from losing time while the vCPUs are paused.
//!
//! QEMU stores guest time as offsets from two host clocks. `CLOCK_MONOTONIC` drives timers and emulated clocks, and the host
//! TSC drives the guest TSC. QEMU reads both at each stop and start, and subtracts the interval from guest time
//! (`cpu_disable_ticks` and `cpu_enable_ticks`, softmmu/cpu-timers.c):
//!
//! ```text
//!  host      ───┬──────────────────────┬──────►        ───┬──────────────────────┬──────►
//!             stop                   start              stop                   start
//!  QEMU reads   a          b = a + pause                  a          replayed: a
//!  guest     ───┘······················└──────►        ───┘······················──────►  as if never paused
//! ```
//! At a start, the preload library returns the values that QEMU read at the stop. The offsets therefore stay exactly the
//! same. No error accumulates, no thread sees guest time go backwards, and both clocks stay consistent. After a pause longer
//! than the catch-up limit, the clocks advance only by that limit. A loaded state counts as paused since its capture.
//!
//! [`ClockCorrector`] implements the arithmetic. [`Page`] holds the clock, network and vCPU state that the engine shares with
//! the library.
//!
//! The correction runs inside QEMU. If the engine froze the clock instead, that would affect running vCPUs, leave the TSC behind
//! and add an error at every pause.

mod corrector;
mod page;
mod vcpu;

pub use corrector::{ClockCorrector, Reading, Timestamp, forward_ns};
pub use page::{HEADER_BYTES, INTERFACES, PAGE_BYTES, Page};
pub use vcpu::{Field, Query, Record, SYNIC_PAGE_BYTES, VCPUS, Vcpu};
