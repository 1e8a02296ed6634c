//! KVM's memory slots for guest RAM, and their dirty logs.
//!
//! System management mode has its own slots for the same pages. They stay on QEMU's mapping, because their logs would double
//! the time of each read.
//!
//! Source: Linux's Documentation/virt/kvm/api.rst, and `kvm_set_user_memory_region` in QEMU's accel/kvm/kvm-all.c.

use std::ffi::c_int;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kemari_dirty_log::SlotLog;
use kvm_bindings::{KVM_MEM_LOG_DIRTY_PAGES, kvm_userspace_memory_region as Region};

use super::vcpus;
use crate::kvm::{kvm_reads, kvm_writes, real};

/// `KVM_SET_USER_MEMORY_REGION`, its version 2, `KVM_GET_DIRTY_LOG` and `KVM_CLEAR_DIRTY_LOG` of linux/kvm.h.
pub(super) const SET_REGION: u64 = kvm_writes::<Region>(0x46);
pub(super) const SET_REGION2: u64 = kvm_writes::<[Region; 5]>(0x49);
const GET_LOG: u64 = kvm_writes::<GetLog>(0x42);
pub(super) const CLEAR_LOG: u64 = kvm_reads::<ClearLog>(0xc0) | kvm_writes::<ClearLog>(0xc0);
const _: () = assert!(SET_REGION == 0x4020_ae46 && SET_REGION2 == 0x40a0_ae49);
const _: () = assert!(GET_LOG == 0x4010_ae42 && CLEAR_LOG == 0xc018_aec0);
const PAGE_BYTES: u64 = 4096;
/// The slots of system management mode start at this number.
const SMM_SLOTS: u32 = 1 << 16;
/// KVM passes this many clean pages in about the time of another request.
const GAP_PAGES: usize = 1 << 16;

/// `struct kvm_dirty_log`.
#[repr(C)]
struct GetLog {
    slot: u32,
    padding: u32,
    bitmap: *mut u64,
}

/// `struct kvm_clear_dirty_log`.
#[repr(C)]
struct ClearLog {
    slot: u32,
    pages: u32,
    first_page: u64,
    bitmap: *const u64,
}

struct Slot {
    vm: c_int,
    id: u32,
    log: SlotLog,
}

struct Slots {
    present: Vec<Slot>,
    /// The dirty pages of the slots that QEMU has changed since the last read.
    saved: Option<SlotLog>,
}

static SLOTS: Mutex<Slots> = Mutex::new(Slots {
    present: Vec::new(),
    saved: None,
});

fn lock() -> MutexGuard<'static, Slots> {
    SLOTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Whether the engine uses the log of the slot `id`.
pub(super) fn is_logged(id: u32) -> bool {
    lock().present.iter().any(|slot| slot.id == id)
}

/// Handles `request`, which creates, changes or deletes a slot. A slot within `in_qemu` moves to the mapping at `in_kvm`.
/// A size of 0 deletes the slot. Version 2 of the request has an argument that starts with a `Region`.
///
/// # Safety
/// `region` must be writable, and valid for `request`.
pub(super) unsafe fn set(
    vm: c_int,
    request: u64,
    region: *mut Region,
    in_qemu: &Range<u64>,
    in_kvm: u64,
) -> c_int {
    // SAFETY: the caller guarantees it.
    let given = unsafe { region.read() };
    let is_ram = given.slot < SMM_SLOTS
        && in_qemu.contains(&given.userspace_addr)
        && given.memory_size <= in_qemu.end - given.userspace_addr;
    if !is_ram && !is_logged(given.slot) {
        // SAFETY: the caller guarantees it.
        return unsafe { real(vm, request, region.cast()) };
    }
    let page_at = |address| usize::try_from((address - in_qemu.start) / PAGE_BYTES).unwrap_or(0);
    let mut changed = given;
    if is_ram {
        changed.userspace_addr = in_kvm + (given.userspace_addr - in_qemu.start);
        changed.flags |= KVM_MEM_LOG_DIRTY_PAGES;
    }
    // KVM discards the log of a deleted slot. No vCPU may write between the last read and the deletion.
    vcpus::exclude(|| {
        let mut slots = lock();
        slots.save(given.slot, page_at(in_qemu.end));
        // SAFETY: the caller guarantees `region`. Both addresses refer to the same memory.
        let result = unsafe {
            region.write(changed);
            let result = real(vm, request, region.cast());
            region.write(given);
            result
        };
        if result == 0 {
            slots.present.retain(|slot| slot.id != given.slot);
            if is_ram && given.memory_size > 0 {
                let log = SlotLog::new(
                    page_at(given.userspace_addr)
                        ..page_at(given.userspace_addr + given.memory_size),
                );
                let id = given.slot;
                slots.present.push(Slot { vm, id, log });
            }
        }
        result
    })
}

/// Returns the runs of dirty pages. They may overlap.
pub(super) fn read() -> io::Result<Vec<Range<usize>>> {
    let mut slots = lock();
    let mut runs = Vec::new();
    for slot in &mut slots.present {
        slot.read()?;
        runs.extend(slot.log.runs());
    }
    runs.extend(slots.saved.take().iter().flat_map(SlotLog::runs));
    Ok(runs)
}

/// Adds `pages` to the next [`clear_selected`].
pub(super) fn select(pages: &Range<usize>) {
    for slot in &mut lock().present {
        slot.log.select(pages.clone());
    }
}

/// Clears the selected pages. Each request flushes the TLBs of the running vCPUs, so a running guest gets one for each slot.
pub(super) fn clear_selected() -> io::Result<()> {
    let gap_pages = if vcpus::is_any_in_kvm() {
        usize::MAX
    } else {
        GAP_PAGES
    };
    (lock().present.iter_mut()).try_for_each(|slot| slot.clear_selected(gap_pages))
}

impl Slots {
    /// Keeps the dirty pages of the slot `id` for the next read. The guest has `ram_pages` pages.
    fn save(&mut self, id: u32, ram_pages: usize) {
        let Some(slot) = self.present.iter_mut().find(|slot| slot.id == id) else {
            return;
        };
        let saved = self.saved.get_or_insert_with(|| SlotLog::new(0..ram_pages));
        match slot.read() {
            Ok(()) => slot.log.runs().for_each(|run| saved.insert(run)),
            Err(_) => saved.insert(slot.log.pages()),
        }
    }
}

impl Slot {
    fn read(&mut self) -> io::Result<()> {
        let mut request = GetLog {
            slot: self.id,
            padding: 0,
            bitmap: self.log.buffer().as_mut_ptr(),
        };
        // SAFETY: the bitmap has a bit for each page of the slot, in whole words. `SLOTS` keeps the slot from changing.
        check(unsafe { real(self.vm, GET_LOG, (&raw mut request).cast()) })
    }

    fn clear_selected(&mut self, gap_pages: usize) -> io::Result<()> {
        self.log.take_selected(gap_pages, |pages, bitmap| {
            let mut request = ClearLog {
                slot: self.id,
                pages: u32::try_from(pages.len()).map_err(io::Error::other)?,
                first_page: pages.start as u64,
                bitmap: bitmap.as_ptr(),
            };
            // SAFETY: the bitmap has a bit for each of the pages, in whole words.
            check(unsafe { real(self.vm, CLEAR_LOG, (&raw mut request).cast()) })
        })
    }
}

fn check(result: c_int) -> io::Result<()> {
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}
