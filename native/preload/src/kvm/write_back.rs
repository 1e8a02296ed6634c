//! Omits a write that would give a vCPU the state that it already has.
//!
//! After each save, QEMU writes back what it has read (`kvm_arch_put_registers`, target/i386/kvm/kvm.c). The library compares
//! each of those writes with the corresponding read. Any request that reaches KVM and is not marked as a read discards all reads.
//! That includes each run of the vCPU. A reset or a load first writes the local APIC, so all its writes reach KVM.

use std::cell::RefCell;
use std::ffi::{c_int, c_void};
use std::mem::{ManuallyDrop, offset_of};
use std::ptr::without_provenance_mut;
use std::slice;
use std::sync::LazyLock;

use kvm_bindings::{
    KVM_CAP_XSAVE2, kvm_debugregs, kvm_msr_entry, kvm_msrs, kvm_sregs2, kvm_xcrs, kvm_xsave,
};

use super::events::{self, GET_VCPU_EVENTS, SET_VCPU_EVENTS};
use super::msrs::GET_MSRS;
use super::tsc::SET_MSRS;
use super::vcpu_cache::{GET_REGS, SET_REGS};
use super::{CHECK_EXTENSION, kernel, kvm_reads, kvm_writes, vcpu};

const SET_SREGS2: u64 = kvm_writes::<kvm_sregs2>(0xcd);
const GET_XSAVE2: u64 = kvm_reads::<kvm_xsave>(0xcf);
const SET_XSAVE: u64 = kvm_writes::<kvm_xsave>(0xa5);
const SREGS2_FLAGS: usize = offset_of!(kvm_sregs2, flags);
const SREGS2_PDPTRS: usize = offset_of!(kvm_sregs2, pdptrs);
/// The direction bit of each request that reads.
const READS: u64 = 2 << 30;

/// The requests of linux/kvm.h that read and write each part of the state.
const PARTS: [(u64, u64); 7] = [
    (kvm_reads::<kvm_sregs2>(0xcc), SET_SREGS2),
    (GET_REGS, SET_REGS),
    (GET_XSAVE2, SET_XSAVE),
    (kvm_reads::<kvm_xcrs>(0xa6), kvm_writes::<kvm_xcrs>(0xa7)),
    (GET_MSRS, SET_MSRS),
    (GET_VCPU_EVENTS, SET_VCPU_EVENTS),
    (
        kvm_reads::<kvm_debugregs>(0xa1),
        kvm_writes::<kvm_debugregs>(0xa2),
    ),
];

/// The size of the XSAVE state, which can exceed that of its structure.
static XSAVE_BYTES: LazyLock<usize> = LazyLock::new(|| {
    let capability = without_provenance_mut(KVM_CAP_XSAVE2 as usize);
    // SAFETY: the argument of this request is a number, not a pointer.
    usize::try_from(unsafe { kernel(vcpu::vm(), CHECK_EXTENSION, capability) }).unwrap_or(0)
});

thread_local! {
    /// The last read of each of the [`PARTS`], or nothing.
    static READ: RefCell<ManuallyDrop<[Vec<u8>; PARTS.len()]>> =
        const { RefCell::new(ManuallyDrop::new([const { Vec::new() }; PARTS.len()])) };
}

/// Passes a request of a vCPU's thread to the kernel, unless it would change nothing.
///
/// # Safety
/// The requirements of ioctl(2) apply.
pub(super) unsafe fn forward(descriptor: c_int, request: u64, argument: *mut c_void) -> c_int {
    if let Some(part) = PARTS.iter().position(|&(_, set)| set == request) {
        let count = match request {
            // SAFETY: the caller guarantees it.
            SET_MSRS => unsafe { (*argument.cast::<kvm_msrs>()).nmsrs }.cast_signed(),
            _ => 0,
        };
        // SAFETY: the caller guarantees it.
        let written = || unsafe { state(request, argument, count) };
        if READ
            .with_borrow(|read| !read[part].is_empty() && is_same(request, &read[part], written()))
        {
            return count;
        }
    }
    // SAFETY: the caller guarantees it.
    let result = unsafe { kernel(descriptor, request, argument) };
    if request & READS == 0 || result < 0 {
        READ.with_borrow_mut(|read| read.iter_mut().for_each(Vec::clear));
    } else if let Some(part) = PARTS.iter().position(|&(get, _)| get == request) {
        // SAFETY: KVM has filled the argument. For MSRs, it returns their number.
        let filled = unsafe { state(request, argument, result) };
        READ.with_borrow_mut(|read| filled.clone_into(&mut read[part]));
    }
    result
}

/// The state in the argument of one of the [`PARTS`]. `msrs` is the number of MSRs in it.
unsafe fn state<'a>(request: u64, argument: *const c_void, msrs: c_int) -> &'a [u8] {
    let (offset, bytes) = match request {
        GET_MSRS | SET_MSRS => {
            let bytes = usize::try_from(msrs).unwrap_or(0) * size_of::<kvm_msr_entry>();
            (size_of::<kvm_msrs>(), bytes)
        }
        GET_XSAVE2 | SET_XSAVE => (0, *XSAVE_BYTES),
        // The request contains the size of its argument.
        _ => (0, usize::try_from((request >> 16) & 0x3fff).unwrap_or(0)),
    };
    // SAFETY: the caller guarantees an argument of that size.
    unsafe { slice::from_raw_parts(argument.cast::<u8>().add(offset), bytes) }
}

/// Whether `request` would leave the state `read` as it is.
fn is_same(request: u64, read: &[u8], written: &[u8]) -> bool {
    match request {
        SET_MSRS => {
            let read = read.as_chunks::<{ size_of::<kvm_msr_entry>() }>().0;
            written.as_chunks().0.iter().all(|msr| read.contains(msr))
        }
        // Without a flag, KVM ignores the PDPTRs, and QEMU leaves them uninitialized.
        SET_SREGS2 if read[SREGS2_FLAGS..SREGS2_PDPTRS] == [0; 8] => {
            read[..SREGS2_PDPTRS] == written[..SREGS2_PDPTRS]
        }
        // QEMU clears the MXCSR mask and the bytes that are reserved for software. KVM ignores both.
        SET_XSAVE => [0..28, 32..464, 512..read.len()]
            .into_iter()
            .all(|range| read.get(range.clone()) == written.get(range)),
        SET_VCPU_EVENTS => events::is_same(read, written),
        _ => read == written,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ignored_bytes_of_the_xsave_state_may_differ() {
        let read = [0; 8192];
        let skipped = (0..read.len()).filter(|&at| {
            let mut written = read;
            written[at] = 1;
            is_same(SET_XSAVE, &read, &written)
        });
        assert!(skipped.eq((28..32).chain(464..512)));
    }

    #[test]
    fn the_pdptrs_count_only_if_they_are_valid() {
        for (flags, is_skipped) in [(0, true), (1, false)] {
            let mut read = [0; size_of::<kvm_sregs2>()];
            read[SREGS2_FLAGS] = flags;
            let mut written = read;
            written[SREGS2_PDPTRS] = 1;
            assert_eq!(is_same(SET_SREGS2, &read, &written), is_skipped);
            written[0] = 1;
            assert!(!is_same(SET_SREGS2, &read, &written));
        }
    }

    #[test]
    fn each_written_msr_must_have_been_read_with_that_value() {
        let list = |msrs: &[(u64, u64)]| -> Vec<u8> {
            let words = msrs.iter().flat_map(|&(index, value)| [index, value]);
            words.flat_map(u64::to_le_bytes).collect()
        };
        let read = list(&[(1, 10), (2, 20), (3, 30)]);
        assert!(is_same(SET_MSRS, &read, &list(&[(3, 30), (1, 10)])));
        assert!(!is_same(SET_MSRS, &read, &list(&[(3, 30), (1, 20)])));
        assert!(!is_same(SET_MSRS, &read, &list(&[(4, 0)])));
    }

    /// The offsets are those of `struct kvm_vcpu_events`.
    #[test]
    fn an_event_in_delivery_and_a_reset_reach_kvm() {
        let with = |at: usize| std::array::from_fn::<u8, 64, _>(|index| (index == at).into());
        let quiet = [0; 64];
        assert!(is_same(SET_VCPU_EVENTS, &quiet, &quiet));
        // An exception, an interrupt, an NMI, the flag of a reset, an SMI and a triple fault.
        for at in [0, 8, 12, 20, 25, 28] {
            assert!(!is_same(SET_VCPU_EVENTS, &with(at), &with(at)), "{at}");
        }
        // The NMI mask and the two flags of system management mode.
        for at in [14, 24, 26] {
            assert!(is_same(SET_VCPU_EVENTS, &with(at), &with(at)), "{at}");
            assert!(!is_same(SET_VCPU_EVENTS, &with(at), &quiet), "{at}");
        }
    }
}
