//! The part of the shared memory that belongs to one vCPU under KVM.

use std::sync::atomic::{AtomicU64, Ordering};

/// Maximum number of vCPUs per guest.
pub const VCPUS: usize = 64;
/// The size of a message page or an event page of the synthetic interrupt controller.
pub const SYNIC_PAGE_BYTES: usize = 4096;

const FIELDS: usize = 4;
const SYNIC_WORDS: usize = 2 * SYNIC_PAGE_BYTES / 8;
const QUERY_WORDS: usize = 8192;

/// The state that QEMU's device state omits. The order is part of a checkpoint's format.
#[derive(Debug, Clone, Copy)]
pub enum Field {
    /// `interrupt.shadow` of `struct kvm_vcpu_events`.
    InterruptShadow,
    /// The current count of the APIC timer.
    ApicTimerCount,
    /// `MSR_MISC_FEATURES_ENABLES`, which enables CPUID faulting.
    MiscFeatures,
    /// The Hyper-V reference time in units of 100 ns, or 0 if the guest does not have that clock.
    ReferenceTime,
}

/// Each [`Field`], followed by the message page and the event page.
#[derive(Debug)]
#[repr(C)]
pub struct Record([AtomicU64; FIELDS + SYNIC_WORDS]);

impl Record {
    /// Returns a field.
    pub fn get(&self, field: Field) -> u64 {
        self.0[field as usize].load(Ordering::Acquire)
    }

    /// Sets a field.
    pub fn set(&self, field: Field, value: u64) {
        self.0[field as usize].store(value, Ordering::Release);
    }

    /// The contents of both pages.
    pub fn synic_pages(&self) -> &[AtomicU64] {
        &self.0[FIELDS..]
    }

    /// The words that a checkpoint carries.
    pub fn words(&self, has_synic: bool) -> &[AtomicU64] {
        &self.0[..if has_synic { self.0.len() } else { FIELDS }]
    }
}

/// The shared state of one vCPU.
#[derive(Debug)]
#[repr(C)]
pub struct Vcpu {
    /// The library writes this record whenever QEMU reads the vCPU.
    pub saved: Record,
    /// The engine writes this record before a load. A rollback begins with a reset, which overwrites the other record.
    pub loaded: Record,
    queries: [AtomicU64; QUERY_WORDS],
}

/// A request that the library sends to KVM whenever QEMU reads the vCPU. Only the selftest adds one.
#[derive(Debug)]
pub struct Query<'a> {
    /// The number for ioctl(2).
    pub request: u64,
    /// Whether the request is for the VM instead of the vCPU.
    pub is_for_vm: bool,
    /// The return value of ioctl(2), with its sign extended.
    pub result: &'a AtomicU64,
    /// The argument of ioctl(2).
    pub argument: &'a [AtomicU64],
}

impl Vcpu {
    /// Replaces the queries. Each consists of the request, whether it is for the VM, and the argument.
    ///
    /// # Panics
    /// If the queries exceed 64 KiB.
    pub fn set_queries<'a>(&self, queries: impl Iterator<Item = (u64, bool, &'a [u64])>) {
        let words = queries.flat_map(|(request, is_for_vm, argument)| {
            let header = [request, is_for_vm.into(), argument.len() as u64, u64::MAX];
            header.into_iter().chain(argument.iter().copied())
        });
        for (index, word) in words.chain([0]).enumerate() {
            self.queries[index].store(word, Ordering::Release);
        }
    }

    /// Returns the queries from [`Vcpu::set_queries`].
    pub fn queries(&self) -> impl Iterator<Item = Query<'_>> {
        let mut rest = &self.queries[..];
        std::iter::from_fn(move || {
            let ([request, is_for_vm, length, result], tail) = rest.split_first_chunk()?;
            let request = Some(request.load(Ordering::Acquire)).filter(|&it| it != 0)?;
            let length = usize::try_from(length.load(Ordering::Acquire)).ok()?;
            let (argument, tail) = tail.split_at_checked(length)?;
            rest = tail;
            Some(Query {
                request,
                is_for_vm: is_for_vm.load(Ordering::Acquire) != 0,
                result,
                argument,
            })
        })
    }
}
