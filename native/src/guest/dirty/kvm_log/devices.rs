//! The source of the pages that change through QEMU's own mapping.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use super::library::Library;
use super::minor_faults::MinorFaults;
use crate::guest::dirty::fault_handler::FaultHandler;
use crate::guest::dirty::working_set::CAPACITY_MIN_PAGES;
use crate::guest::dirty::{Layout, PageTables, Strategy, TrackerError};
use crate::limits::PAGE_BYTES;
use crate::sys::memory::MemoryFile;

#[derive(Debug)]
pub(super) enum Devices {
    /// A tracker of its own. KVM hardly uses QEMU's mapping, so protecting it interrupts no vCPU.
    PageTables(PageTables),
    /// For a kernel that cannot write-protect shared memory.
    MinorFaults {
        /// `None` before tracking begins.
        handler: Option<FaultHandler>,
        faults: Arc<MinorFaults>,
    },
}

impl Devices {
    pub(super) fn attach(
        pid: u32,
        userfaults: [OwnedFd; 2],
        library: &Library,
        ram: &MemoryFile,
    ) -> Result<Self, TrackerError> {
        let layout = Layout::of(pid, ram, Some(library.kvm_mapping()))?;
        let Some(strategy) = Strategy::supported().next() else {
            let [userfault, _] = userfaults;
            let faults = MinorFaults::new(userfault, layout, ram.bytes() / PAGE_BYTES)?;
            return Ok(Self::MinorFaults {
                handler: None,
                faults: Arc::new(faults),
            });
        };
        let tables =
            PageTables::attach_to(layout, CAPACITY_MIN_PAGES, pid, userfaults, ram, strategy)?;
        tables.map_reads_read_only(library.kvm_mapping(), ram.bytes())?;
        Ok(Self::PageTables(tables))
    }

    pub(super) fn stop_thread(&mut self) {
        match self {
            Self::PageTables(tables) => tables.stop_thread(),
            Self::MinorFaults { handler, .. } => *handler = None,
        }
    }

    pub(super) fn begin(&mut self) -> Result<(), TrackerError> {
        match self {
            Self::PageTables(tables) => tables.begin(),
            Self::MinorFaults { handler, faults } => {
                *handler = None;
                *handler = Some(faults.start()?);
                Ok(())
            }
        }
    }
}
