//! Hides asynchronous page faults from the guest.
//!
//! With them, a Linux guest puts a process to sleep until KVM reports that its page is present. Dirty-page tracking causes
//! such faults all the time. Before Linux 6.1.160 and 6.12.64, KVM discards the pending reports when a vCPU leaves system
//! management mode (`kvm_post_set_cr0`, arch/x86/kvm/x86.c), and the process then sleeps forever. Without these features,
//! KVM makes the vCPU wait instead.
//!
//! The library changes only the CPUID table that KVM receives, and QEMU keeps the features. QEMU saves and loads their MSRs
//! only while it has them (`kvm_put_msrs`, target/i386/kvm/kvm.c), and they are part of the machine fingerprint. A running
//! guest that has enabled them elsewhere can therefore move here. It keeps them until it reboots, because KVM accepts the MSRs
//! whatever CPUID says (`guest_pv_has`, arch/x86/kvm/cpuid.h). For that reason, [`super::forward`] also omits the request to
//! enforce CPUID.

use kvm_bindings::{kvm_cpuid_entry2, kvm_cpuid2};

use super::kvm_writes;

/// `KVM_SET_CPUID2` of linux/kvm.h.
pub(super) const SET_CPUID2: u64 = kvm_writes::<kvm_cpuid2>(0x90);
const _: () = assert!(SET_CPUID2 == 0x4008_ae90);

/// EBX, ECX and EDX of the leaf that precedes KVM's features. Both leaves move up if the guest has Hyper-V's leaves.
const SIGNATURE: [[u8; 4]; 3] = [*b"KVMK", *b"VMKV", *b"M\0\0\0"];
/// `KVM_FEATURE_ASYNC_PF`, `KVM_FEATURE_ASYNC_PF_VMEXIT` and `KVM_FEATURE_ASYNC_PF_INT` of `asm/kvm_para.h`.
const ASYNC_PAGE_FAULTS: u32 = 1 << 4 | 1 << 10 | 1 << 14;

/// Removes the features from the argument of `KVM_SET_CPUID2`.
///
/// # Safety
/// `table` must be followed by `nent` writable entries.
pub(super) unsafe fn hide_async_page_faults(table: *mut kvm_cpuid2) {
    // SAFETY: the caller guarantees it.
    let entries: &mut [kvm_cpuid_entry2] =
        unsafe { std::slice::from_raw_parts_mut(table.add(1).cast(), (*table).nent as usize) };
    let features_leaf = (entries.iter())
        .find(|entry| [entry.ebx, entry.ecx, entry.edx].map(u32::to_le_bytes) == SIGNATURE)
        .map(|entry| entry.function + 1);
    for entry in entries {
        if Some(entry.function) == features_leaf {
            entry.eax &= !ASYNC_PAGE_FAULTS;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[repr(C)]
    struct Table {
        header: kvm_cpuid2,
        entries: [kvm_cpuid_entry2; 4],
    }

    /// Returns EAX of two pairs of leaves. `signatures` has the signature of each pair.
    fn hidden(signatures: [&[u8; 12]; 2]) -> [u32; 4] {
        let entries = [0x4000_0000, 0x4000_0001, 0x4000_0100, 0x4000_0101].map(|function: u32| {
            let signature = signatures[usize::from(function & 0x100 != 0)].as_chunks().0;
            let word = |index: usize| match function & 1 {
                0 => u32::from_le_bytes(signature[index]),
                _ => 0,
            };
            kvm_cpuid_entry2 {
                function,
                eax: 0xffff,
                ebx: word(0),
                ecx: word(1),
                edx: word(2),
                ..kvm_cpuid_entry2::default()
            }
        });
        let header = kvm_cpuid2 {
            nent: 4,
            ..kvm_cpuid2::default()
        };
        let mut table = Table { header, entries };
        // SAFETY: the header is followed by four entries.
        unsafe { hide_async_page_faults((&raw mut table).cast()) };
        table.entries.map(|entry| entry.eax)
    }

    #[test]
    fn only_the_leaf_after_the_signature_of_kvm_loses_the_features() {
        let (kvm, hyperv, none) = (b"KVMKVMKVM\0\0\0", b"Microsoft Hv", &[0; 12]);
        assert_eq!(hidden([kvm, none]), [0xffff, 0xbbef, 0xffff, 0xffff]);
        assert_eq!(hidden([hyperv, kvm]), [0xffff, 0xffff, 0xffff, 0xbbef]);
        assert_eq!(hidden([hyperv, none]), [0xffff; 4]);
    }
}
