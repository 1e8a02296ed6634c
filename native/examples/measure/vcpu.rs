//! A KVM vCPU without QEMU. It runs in long mode, and increments a word in each page of a list.

use std::os::fd::{AsFd, AsRawFd};
use std::ptr::null_mut;

use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::sys::memory::{MemoryFile, SharedMapping};
use kvm_bindings::{
    KVM_CAP_MANUAL_DIRTY_LOG_PROTECT2, KVM_DIRTY_LOG_MANUAL_PROTECT_ENABLE, KVM_MAX_CPUID_ENTRIES,
    kvm_enable_cap, kvm_regs, kvm_segment, kvm_userspace_memory_region as Region,
};
use kvm_ioctls::{Kvm, VcpuExit, VcpuFd};

use super::Outcome;

/// The untracked memory at address 0 holds the code, the list and the page tables.
const LOW_BYTES: usize = 8 << 20;
const LEVEL_4: usize = 0x1000;
const LEVEL_3: usize = 0x2000;
const LEVEL_2: usize = 0x3000;
const LIST: usize = 0x40_0000;
const LIST_ENTRIES: usize = 4096;
const RAM: usize = 4 << 30;
const HUGE_PAGE_BYTES: usize = 2 << 20;
const TABLE_ENTRIES: usize = 512;
/// The flags of a page table entry: present, writable, for user mode, and accessed. A huge page is also dirty.
const TABLE: usize = 0x27;
const HUGE_PAGE: usize = 0xe7;

/// Walks the list up to a zero. The write behind the low memory then leaves KVM.
#[rustfmt::skip]
const CODE: [u8; 26] = [
    0xbe, 0, 0, 0x40, 0,                // 1: mov $LIST, %esi
    0x48, 0xad,                         // 2: lodsq
    0x48, 0x85, 0xc0,                   //    test %rax, %rax
    0x74, 0x05,                         //    jz 3f
    0x48, 0xff, 0x00,                   //    incq (%rax)
    0xeb, 0xf4,                         //    jmp 2b
    0x88, 0x04, 0x25, 0, 0, 0x80, 0,    // 3: mov %al, LOW_BYTES
    0xeb, 0xe6,                         //    jmp 1b
];

pub struct Vcpu {
    descriptor: VcpuFd,
    low: SharedMapping,
}

impl Vcpu {
    /// Creates a VM whose RAM is `file`.
    pub fn new(file: &MemoryFile) -> Outcome<Self> {
        let mut low = SharedMapping::new(&MemoryFile::create("low", LOW_BYTES)?)?;
        low.copy_in(0, &CODE);
        map_identically(&mut low, RAM + file.bytes())?;
        let kvm = Kvm::new()?;
        let vm = kvm.create_vm()?;
        // QEMU enables this too.
        vm.enable_cap(&kvm_enable_cap {
            cap: KVM_CAP_MANUAL_DIRTY_LOG_PROTECT2,
            args: [KVM_DIRTY_LOG_MANUAL_PROTECT_ENABLE.into(), 0, 0, 0],
            ..kvm_enable_cap::default()
        })?;
        for (slot, start, bytes, userspace_addr) in [
            (0, 0, LOW_BYTES, low.address()),
            (1, RAM, file.bytes(), map_like_qemu(file)?),
        ] {
            let region = Region {
                slot,
                flags: 0,
                guest_phys_addr: start as u64,
                memory_size: bytes as u64,
                userspace_addr,
            };
            // SAFETY: both mappings last as long as the vCPU.
            unsafe { vm.set_user_memory_region(region) }?;
        }
        let descriptor = vm.create_vcpu(0)?;
        descriptor.set_cpuid2(&kvm.get_supported_cpuid(KVM_MAX_CPUID_ENTRIES)?)?;
        enter_long_mode(&descriptor)?;
        // The library keeps the number of the VM's descriptor.
        std::mem::forget(vm);
        Ok(Self { descriptor, low })
    }

    /// Runs the vCPU until it has changed all `pages`.
    pub fn write(&mut self, pages: &[usize]) -> Outcome<()> {
        for batch in pages.chunks(LIST_ENTRIES) {
            let addresses = batch.iter().map(|page| RAM + page * PAGE_BYTES);
            let list: Vec<u8> = addresses.chain([0]).flat_map(usize::to_le_bytes).collect();
            self.low.copy_in(LIST, &list);
            match self.descriptor.run()? {
                VcpuExit::MmioWrite(..) => {}
                other => return Err(format!("the vCPU stopped with {other:?}").into()),
            }
        }
        Ok(())
    }
}

/// Uses the C library, so that the preload library sees the mapping.
fn map_like_qemu(file: &MemoryFile) -> Outcome<u64> {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let descriptor = file.as_fd().as_raw_fd();
    // SAFETY: a new mapping at an address of the kernel's choice.
    let start = unsafe {
        libc::mmap(
            null_mut(),
            file.bytes(),
            access,
            libc::MAP_SHARED,
            descriptor,
            0,
        )
    };
    if start == libc::MAP_FAILED {
        return Err(std::io::Error::last_os_error().into());
    }
    Ok(start.addr() as u64)
}

/// Writes the page tables for the addresses below `end`.
fn map_identically(low: &mut SharedMapping, end: usize) -> Outcome<()> {
    let huge_pages = end / HUGE_PAGE_BYTES;
    if huge_pages > TABLE_ENTRIES * TABLE_ENTRIES {
        return Err("the guest is too large: use at most 508 GiB".into());
    }
    let mut set = |table: usize, index: usize, entry: usize| {
        low.copy_in(table + index * size_of::<usize>(), &entry.to_le_bytes());
    };
    set(LEVEL_4, 0, LEVEL_3 | TABLE);
    for index in 0..huge_pages {
        let table = index / TABLE_ENTRIES;
        set(LEVEL_3, table, (LEVEL_2 + table * PAGE_BYTES) | TABLE);
        set(LEVEL_2, index, (index * HUGE_PAGE_BYTES) | HUGE_PAGE);
    }
    Ok(())
}

/// Selects user mode, because a KVM without hardware virtualization would emulate each instruction of a kernel.
fn enter_long_mode(vcpu: &VcpuFd) -> Outcome<()> {
    let flat = kvm_segment {
        limit: u32::MAX,
        present: 1,
        dpl: 3,
        s: 1,
        g: 1,
        ..kvm_segment::default()
    };
    let mut system = vcpu.get_sregs()?;
    system.cs = kvm_segment {
        selector: 0x33,
        type_: 11,
        l: 1,
        ..flat
    };
    system.ss = kvm_segment {
        selector: 0x2b,
        type_: 3,
        db: 1,
        ..flat
    };
    system.ds = system.ss;
    // Paging and protection, physical address extension, and long mode.
    system.cr0 = 0x8000_0031;
    system.cr4 = 0x20;
    system.efer = 0x500;
    system.cr3 = LEVEL_4 as u64;
    vcpu.set_sregs(&system)?;
    Ok(vcpu.set_regs(&kvm_regs {
        rflags: 2,
        ..kvm_regs::default()
    })?)
}
