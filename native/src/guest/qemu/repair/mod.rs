//! Corrects a device state before QEMU loads it, where QEMU would not restore what the guest had.

mod sipi;
mod vlan_filter;

use std::borrow::Cow;

use crate::guest::accel::Accel;

/// The state to load into the QEMU with this version and accelerator.
pub(super) fn apply<'a>(qemu_version: &str, accel: Accel, state: &'a [u8]) -> Cow<'a, [u8]> {
    let mut state = vlan_filter::bypass(qemu_version, state);
    if accel == Accel::Tcg {
        sipi::restore_vectors(&mut state);
    }
    state
}

fn end_of(marker: &[u8], state: &[u8], from: usize) -> Option<usize> {
    let mut windows = state[from..].windows(marker.len());
    let at = windows.position(|window| window[0] == marker[0] && window == marker)?;
    Some(from + at + marker.len())
}

fn word(state: &[u8], at: usize) -> Option<usize> {
    let bytes = state.get(at..)?.first_chunk()?;
    usize::try_from(u32::from_be_bytes(*bytes)).ok()
}
