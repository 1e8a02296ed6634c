//! Reads single fields of QEMU's device state. Each function returns `None` if the state lacks the device.

use std::time::Duration;

/// The data of a section, which follows its length-prefixed name, its instance id and its version.
fn section<'a>(state: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let at = state.windows(name.len()).position(|bytes| bytes == name)?;
    state.get(at + name.len() + 8..)
}

fn nanoseconds(bytes: &[u8]) -> Option<Duration> {
    let field = *bytes.first_chunk()?;
    Some(Duration::from_nanos(u64::from_be_bytes(field)))
}

/// The clock that drives QEMU's emulated timers: `cpu_clock_offset` in `vmstate_timers`, system/cpu-timers.c.
pub fn virtual_clock(state: &[u8]) -> Option<Duration> {
    nanoseconds(section(state, b"\x05timer")?.get(16..)?)
}

/// The first field of `kvmclock_vmsd`, hw/i386/kvm/clock.c.
pub fn kvmclock(state: &[u8]) -> Option<Duration> {
    nanoseconds(section(state, b"\x08kvmclock")?)
}

/// The RTC's `cmos_index`, which follows 128 bytes of CMOS memory.
pub fn rtc_index(state: &[u8]) -> Option<u8> {
    section(state, b"\x0bmc146818rtc")?.get(128).copied()
}
