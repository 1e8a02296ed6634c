//! The `PAGEMAP_SCAN` ioctl on `/proc/PID/pagemap`: which pages of a write-protected range have been written.
//!
//! Source: Linux `include/uapi/linux/fs.h`, Documentation/admin-guide/mm/pagemap.rst; since 6.7.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use linux_raw_sys::general::{
    PAGE_IS_WRITTEN, PM_SCAN_CHECK_WPASYNC, PM_SCAN_WP_MATCHING, page_region, pm_scan_arg,
};
use rustix::ioctl::{Ioctl, IoctlOutput, Opcode, ioctl, opcode};

/// A run of written pages, as addresses in the scanned process (bytes). This is `page_region` with a default value.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Region {
    /// First byte.
    pub start: u64,
    /// Byte after the last.
    pub end: u64,
    categories: u64,
}

const PAGEMAP_SCAN: Opcode = opcode::read_write::<pm_scan_arg>(b'f', 16);
const _: () = assert!(PAGEMAP_SCAN == 0xC060_6610);
const _: () = assert!(size_of::<Region>() == size_of::<page_region>());

struct Scan<'a>(&'a mut pm_scan_arg);

// SAFETY: the opcode's size is that of pm_scan_arg; the kernel writes walk_end and the vector it points to, both of
// which the caller of `Pagemap::scan` holds exclusively.
unsafe impl Ioctl for Scan<'_> {
    type Output = usize;
    const IS_MUTATING: bool = true;
    fn opcode(&self) -> Opcode {
        PAGEMAP_SCAN
    }
    fn as_ptr(&mut self) -> *mut libc::c_void {
        std::ptr::from_mut(self.0).cast()
    }
    unsafe fn output_from_ptr(
        count: IoctlOutput,
        _: *mut libc::c_void,
    ) -> rustix::io::Result<usize> {
        usize::try_from(count).map_err(|_| rustix::io::Errno::INVAL)
    }
}

/// What a scan does with the pages that it reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rearm {
    /// Write-protects the pages in the same call, so the next scan reports only later writes.
    Atomically,
    /// Leaves them; the caller protects exactly the reported ranges. For KVM: `PM_SCAN_WP_MATCHING` notifies the MMU of
    /// the whole scanned range (`fs/proc/task_mmu.c`), which would drop every second-level mapping of the guest.
    ByCaller,
}

/// The page map of one process.
#[derive(Debug)]
pub struct Pagemap {
    file: File,
}

impl Pagemap {
    /// Opens the page map of `pid`.
    ///
    /// # Errors
    /// `ENOENT` if the process has exited, `EACCES` without ptrace access to it.
    pub fn open(pid: u32) -> io::Result<Self> {
        Ok(Self {
            file: File::open(format!("/proc/{pid}/pagemap"))?,
        })
    }

    /// Fills `regions` with the dirty pages in `start..end`. Returns the number of regions and the address at which the scan
    /// stopped, which is below `end` if `regions` is full.
    ///
    /// The mask contains only "written". Adding "present" would miss a dirty page whose page table entry has been dropped.
    ///
    /// # Errors
    /// `EPERM` if part of the range is not registered for asynchronous write protection.
    pub fn scan(
        &self,
        start: u64,
        end: u64,
        rearm: Rearm,
        regions: &mut [Region],
    ) -> io::Result<(usize, u64)> {
        let flags = match rearm {
            Rearm::Atomically => PM_SCAN_WP_MATCHING | PM_SCAN_CHECK_WPASYNC,
            Rearm::ByCaller => PM_SCAN_CHECK_WPASYNC,
        };
        let mut arguments = pm_scan_arg {
            size: size_of::<pm_scan_arg>() as u64,
            flags: flags.into(),
            start,
            end,
            walk_end: 0,
            vec: regions.as_mut_ptr() as u64,
            vec_len: regions.len() as u64,
            max_pages: 0,
            category_inverted: 0,
            category_mask: PAGE_IS_WRITTEN.into(),
            category_anyof_mask: 0,
            return_mask: PAGE_IS_WRITTEN.into(),
        };
        // SAFETY: vec and vec_len describe `regions`, which is borrowed exclusively for the call.
        let count = unsafe { ioctl(self.file.as_fd(), Scan(&mut arguments)) }?;
        Ok((count, arguments.walk_end))
    }
}
