//! Tracks and captures the guest's dirty pages.

use std::ops::ControlFlow;
use std::time::Instant;

use serde_json::json;

use super::Guest;
use crate::guest::dirty::Purpose;
use crate::guest::error::{GuestError, call};
use crate::guest::xen::replica::Replica;
use crate::guest::{Memory, ProgressCallback};
use crate::limits::{PAGE_BYTES, XEN_COUNT_INTERVAL};
use crate::support::page_set::PageSet;
use crate::sys::xen::LogRead;

impl Memory for Guest {
    type Ram = Replica;

    const HAS_SCRUB: bool = false;

    fn pages(&self) -> usize {
        self.layout.pages()
    }

    fn ram(&self) -> &Replica {
        &self.instance.replica
    }

    fn ram_mut(&mut self) -> &mut Replica {
        &mut self.instance.replica
    }

    fn track(&mut self) -> Result<(), GuestError> {
        self.start_dirty_log()?;
        // An initial sync follows, which copies every page again.
        let _ = self.instance.capture.take_failure();
        self.read_log(LogRead::Clean, &mut PageSet::new(self.pages()))
    }

    /// Only the capture of a page shows whether its frame has memory. This also rules out role reversal.
    fn tracks_without_full_capture(&self) -> bool {
        false
    }

    fn capture(&mut self, offset: usize, into: &mut [u8]) {
        let instance = &mut self.instance;
        (instance.capture).copy(&instance.domain, offset / PAGE_BYTES, into);
    }

    fn collect_dirty(
        &mut self,
        pages: &mut PageSet,
        _: &mut dyn FnMut(),
    ) -> Result<(), GuestError> {
        self.read_log(LogRead::Final, pages)
    }

    fn scan_dirty(
        &mut self,
        pages: &mut PageSet,
        purpose: Purpose,
        _: &mut ProgressCallback<'_>,
    ) -> Result<ControlFlow<()>, GuestError> {
        if purpose == Purpose::Capture {
            self.read_log(LogRead::Clean, pages)?;
        } else if Instant::now() >= self.count_due {
            self.read_log(LogRead::Peek, pages)?;
        }
        Ok(ControlFlow::Continue(()))
    }

    fn compared_pages(&self) -> usize {
        0
    }
}

impl Guest {
    /// Makes Xen log the writes of the vCPUs, and makes QEMU add those of the devices.
    pub(super) fn start_dirty_log(&mut self) -> Result<(), GuestError> {
        let instance = &mut self.instance;
        if !instance.is_tracked {
            (instance.qemu.monitor)
                .execute("xen-set-global-dirty-log", &json!({"enable": true}))?;
            (instance.domain.start_dirty_log()).map_err(call("enabling Xen's dirty log"))?;
            instance.is_tracked = true;
        }
        Ok(())
    }

    fn read_log(&mut self, how: LogRead, pages: &mut PageSet) -> Result<(), GuestError> {
        let instance = &mut self.instance;
        instance.capture.take_failure()?;
        instance.capture.read_log(&mut instance.domain, how)?;
        if how == LogRead::Clean {
            // The log may already report frames that new PV drivers have replaced. A stopped guest is known to be unchanged.
            instance.vcpus.observe(&instance.domain)?;
        }
        (instance.capture).set_stable_size(instance.vcpus.stable_size());
        instance.capture.add_dirty(&instance.domain, how, pages)?;
        if std::mem::take(&mut self.is_all_dirty) {
            pages.fill();
        }
        self.count_due = Instant::now() + XEN_COUNT_INTERVAL;
        Ok(())
    }
}
