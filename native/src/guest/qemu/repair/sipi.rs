//! Restores the start address of a vCPU that has a pending INIT and SIPI under TCG.
//!
//! QEMU saves the vector of a SIPI only after the vCPU's thread has executed the INIT. If a checkpoint comes earlier, the loaded
//! vCPU would start at address 0. The sender's interrupt command register (ICR) still has the vector, unless the sender has sent
//! another IPI since. In that case this module discards the SIPI, and the vCPU waits for the next one.
//!
//! Source: QEMU's `vmstate_apic_common` in `hw/intc/apic_common.c`, and `vmstate_cpu_common`.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::iter;

use super::{end_of, word};

/// Each vCPU has both sections. The instance id and the version follow the name.
const CPU: &[u8] = b"\x0acpu_common";
const APIC: &[u8] = b"\x04apic";
const HEADER_BYTES: usize = 8;
/// `CPU_INTERRUPT_SIPI` in the CPU's second word: the byte and its mask.
const PENDING_SIPI: (usize, u8) = (6, 0x08);
/// Offsets in the APIC's section.
const ICR_AT: usize = 137;
const FIELDS_END: usize = 181;
/// The ICR's delivery mode, which follows its vector.
const DELIVERY_MASK: usize = 0x700;
const DELIVERY_SIPI: usize = 0x600;
/// The first byte after a section.
const FOOTER: u8 = 0x7e;
/// The header of the subsection with the words `sipi_vector` and `wait_for_sipi`.
const SUBSECTION: &[u8] = b"\x05\x09apic_sipi\0\0\0\x01";

pub(super) fn restore_vectors(state: &mut Cow<'_, [u8]>) {
    let (byte, mask) = PENDING_SIPI;
    let apics = sections(APIC, state);
    let vectors: BTreeSet<u8> = (apics.iter())
        .filter_map(|apic| word(state, apic + ICR_AT))
        .filter(|icr| icr & DELIVERY_MASK == DELIVERY_SIPI)
        .map(|icr| icr.to_le_bytes()[0])
        .collect();
    // An insertion moves the later sections.
    for (cpu, apic) in sections(CPU, state).into_iter().zip(apics).rev() {
        let is_pending = state.get(cpu + byte).is_some_and(|bits| bits & mask != 0);
        let end = apic + FIELDS_END;
        if !is_pending || state.get(end) != Some(&FOOTER) {
            continue;
        }
        if let (1, Some(&vector)) = (vectors.len(), vectors.first()) {
            let subsection = [SUBSECTION, &[0, 0, 0, vector], &[0; 4]].concat();
            state.to_mut().splice(end..end, subsection);
        } else {
            state.to_mut()[cpu + byte] &= !mask;
        }
    }
}

/// The position of the data of each section with this name.
fn sections(name: &[u8], state: &[u8]) -> Vec<usize> {
    let ends = iter::successors(end_of(name, state, 0), |&from| end_of(name, state, from));
    ends.map(|end| end + HEADER_BYTES).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const INIT: u32 = 0x400;
    const INIT_AND_SIPI: u32 = 0xc00;

    /// `sipi` is the vector and `wait_for_sipi`.
    fn vcpu(pending: u32, icr: u32, sipi: Option<[u8; 2]>) -> Vec<u8> {
        let mut fields = [0; FIELDS_END];
        fields[ICR_AT..][..4].copy_from_slice(&icr.to_be_bytes());
        let sipi =
            sipi.map(|[vector, waits]| [SUBSECTION, &[0, 0, 0, vector, 0, 0, 0, waits]].concat());
        let cpu = [CPU, &[0; HEADER_BYTES + 4], &pending.to_be_bytes()].concat();
        let apic = [APIC, &[0; HEADER_BYTES], &fields].concat();
        [cpu, apic, sipi.unwrap_or_default(), vec![FOOTER]].concat()
    }

    fn restored(state: &[u8]) -> Vec<u8> {
        let mut state = Cow::Borrowed(state);
        restore_vectors(&mut state);
        state.into_owned()
    }

    #[test]
    fn each_pending_sipi_gets_the_vector_of_the_sender() {
        let state = |sipi| {
            [
                vcpu(0, 0x469a, None),
                vcpu(INIT_AND_SIPI, 0, sipi).repeat(2),
            ]
            .concat()
        };
        assert_eq!(restored(&state(None)), state(Some([0x9a, 0])));
        let saved_by_qemu = state(Some([0x10, 1]));
        assert_eq!(restored(&saved_by_qemu), saved_by_qemu);
    }

    #[test]
    fn a_sipi_with_an_unknown_vector_is_discarded() {
        for [first, second] in [[0x40fd, 0x4500], [0x469a, 0x4610]] {
            let senders = [vcpu(0, first, None), vcpu(0, second, None)].concat();
            let state = |pending| [senders.clone(), vcpu(pending, 0, None)].concat();
            assert_eq!(restored(&state(INIT_AND_SIPI)), state(INIT));
        }
    }

    #[test]
    fn a_truncated_state_is_left_alone() {
        let state = vcpu(INIT_AND_SIPI, 0x469a, None);
        for length in 0..state.len() {
            assert_eq!(restored(&state[..length]), state[..length]);
        }
    }
}
