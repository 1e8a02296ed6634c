//! Queries the host's KVM capabilities. Source: Linux `Documentation/virt/kvm/api.rst`.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use kvm_bindings::{KVM_MEM_LOG_DIRTY_PAGES, kvm_userspace_memory_region as Region};

use super::memory::{MemoryFile, SharedMapping};
use crate::limits::PAGE_BYTES;

/// The `KVM_` requests of linux/kvm.h.
const CREATE_VM: libc::Ioctl = 0xae01;
const GET_MSR_INDEX_LIST: libc::Ioctl = 0xc004_ae02;
const CHECK_EXTENSION: libc::Ioctl = 0xae03;
const CREATE_VCPU: libc::Ioctl = 0xae41;
const GET_DIRTY_LOG: libc::Ioctl = 0x4010_ae42;
const SET_USER_MEMORY_REGION: libc::Ioctl = 0x4020_ae46;
const SET_TSS_ADDR: libc::Ioctl = 0xae47;
const RUN: libc::Ioctl = 0xae80;
/// `KVM_CAP_TSC_CONTROL` and `KVM_CAP_MANUAL_DIRTY_LOG_PROTECT2`.
const TSC_CONTROL: usize = 60;
const MANUAL_DIRTY_LOG_PROTECT: usize = 168;

/// `struct kvm_dirty_log`.
#[repr(C)]
struct DirtyLog {
    slot: u32,
    padding: u32,
    bitmap: *mut u64,
}

const _: () = assert!(size_of::<DirtyLog>() == 0x10);

/// Whether KVM can run a guest's TSC at a frequency other than the host's.
///
/// # Errors
/// Fails if `/dev/kvm` cannot be opened.
pub fn scales_tsc() -> io::Result<bool> {
    has_extension(TSC_CONTROL)
}

/// Whether KVM can clear single pages in its dirty log.
///
/// # Errors
/// Fails if `/dev/kvm` cannot be opened.
pub fn clears_dirty_log() -> io::Result<bool> {
    has_extension(MANUAL_DIRTY_LOG_PROTECT)
}

/// The MSRs that KVM lists as the state of a vCPU on this host.
///
/// # Errors
/// Fails if `/dev/kvm` cannot be opened.
pub fn msr_indexes() -> io::Result<Vec<u32>> {
    const ROOM: u32 = 512;
    // `struct kvm_msr_list`: the count, and then the indexes.
    let mut list = [ROOM; 1 + ROOM as usize];
    let argument = list.as_mut_ptr().expose_provenance();
    // SAFETY: the list has room for as many indexes as its count states.
    unsafe { ioctl(&File::open("/dev/kvm")?, GET_MSR_INDEX_LIST, argument) }?;
    Ok(list[1..][..list[0] as usize].to_vec())
}

fn has_extension(number: usize) -> io::Result<bool> {
    // SAFETY: the argument of this request is a number, not a pointer.
    Ok(unsafe { ioctl(&File::open("/dev/kvm")?, CHECK_EXTENSION, number) }? > 0)
}

/// Whether the dirty log contains an atomic write that KVM has emulated. Kernels with CVE-2024-35804 omit such a write.
///
/// A test VM increments a byte that has no memory slot. KVM starts to emulate the instruction, and exits for the byte's value.
/// The VM then gets a slot there, so KVM finishes the emulation with a write to RAM.
///
/// # Errors
/// Fails if the test VM does not run.
pub fn logs_emulated_atomic_write() -> io::Result<bool> {
    /// `lock incb 0; hlt`, for the reset vector.
    const CODE: [u8; 6] = [0xf0, 0xfe, 0x06, 0, 0, 0xf4];
    let page = || SharedMapping::new(&MemoryFile::create("kemari-probe", PAGE_BYTES)?);
    let (mut firmware, ram) = (page()?, page()?);
    firmware.copy_in(0xff0, &CODE);
    let region = |slot, guest_phys_addr, page: &SharedMapping| Region {
        slot,
        flags: KVM_MEM_LOG_DIRTY_PAGES,
        guest_phys_addr,
        memory_size: PAGE_BYTES as u64,
        userspace_addr: page.address(),
    };
    let regions = [region(0, 0xffff_f000, &firmware), region(1, 0, &ram)];
    let mut bitmap = 0_u64;
    let log = DirtyLog {
        slot: 1,
        padding: 0,
        bitmap: &raw mut bitmap,
    };
    let kvm = File::options().read(true).write(true).open("/dev/kvm")?;
    // SAFETY: each argument has the type that its request requires. The two descriptors are new. They are closed before
    // the pages are unmapped.
    unsafe {
        let vm = OwnedFd::from_raw_fd(ioctl(&kvm, CREATE_VM, 0)?);
        // Older Intel CPUs need these three pages for real mode.
        ioctl(&vm, SET_TSS_ADDR, 0xfffb_d000)?;
        let vcpu = OwnedFd::from_raw_fd(ioctl(&vm, CREATE_VCPU, 0)?);
        for region in &regions {
            ioctl(
                &vm,
                SET_USER_MEMORY_REGION,
                std::ptr::from_ref(region).expose_provenance(),
            )?;
            ioctl(&vcpu, RUN, 0)?;
        }
        ioctl(&vm, GET_DIRTY_LOG, (&raw const log).expose_provenance())?;
    }
    if ram.differs(0, &[1]) {
        return Err(io::Error::other("the test VM did not write to its RAM"));
    }
    Ok(bitmap != 0)
}

/// # Safety
/// `argument` must be valid for `request`.
unsafe fn ioctl(
    file: &impl AsRawFd,
    request: libc::Ioctl,
    argument: usize,
) -> io::Result<libc::c_int> {
    loop {
        // SAFETY: the caller guarantees it.
        let result = unsafe { libc::ioctl(file.as_raw_fd(), request, argument) };
        let error = io::Error::last_os_error();
        if result != -1 {
            return Ok(result);
        } else if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
}
