//! Finds the pages that QEMU accesses through its own mapping. The first access to an unmapped page blocks until the engine
//! maps it. Every mapped page counts as dirty, because later writes cause no fault.
//!
//! The kernel may unmap a page at any time, for example to swap it out. That only causes another fault.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::library::Library;
use crate::guest::dirty::TrackerError;
use crate::guest::dirty::costs::Estimate;
use crate::guest::dirty::fault_handler::{self, FaultHandler, Ready};
use crate::guest::dirty::layout::Layout;
use crate::guest::dirty::write_faults::WriteFaults;
use crate::support::page_set::PageSet;
use crate::support::wake::Wake;
use crate::sys::userfault::{Mode, Userfault};

/// Shared by the collecting thread and the fault handler.
#[derive(Debug)]
pub(super) struct MinorFaults {
    userfault: Userfault,
    layout: Layout,
    pages: usize,
    /// Never held during a request to the library. KVM can make that request wait for a vCPU that is blocked in a fault.
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Includes every page that QEMU has mapped, apart from those that the library is about to unmap.
    mapped: PageSet,
    /// The faults since [`MinorFaults::take_count`], and all faults.
    count: usize,
    total: u64,
    time: Estimate,
    /// The error that has ended the fault handler.
    failure: Option<TrackerError>,
}

impl MinorFaults {
    pub(super) fn new(
        userfault: OwnedFd,
        layout: Layout,
        pages: usize,
    ) -> Result<Self, TrackerError> {
        Ok(Self {
            userfault: Userfault::negotiate(userfault, Mode::Minor)
                .map_err(TrackerError::call("UFFDIO_API"))?,
            layout,
            pages,
            state: Mutex::new(State {
                mapped: PageSet::new(pages),
                count: 0,
                total: 0,
                time: Estimate::default(),
                failure: None,
            }),
        })
    }

    /// Starts the fault handler. No other may be running. All pages count as mapped.
    pub(super) fn start(self: &Arc<Self>) -> Result<FaultHandler, TrackerError> {
        let mut state = self.lock();
        state.mapped.fill();
        state.failure = None;
        let faults = Arc::clone(self);
        let started = (self
            .on_all(Userfault::register)
            .map_err(TrackerError::call("UFFDIO_REGISTER")))
        .and_then(|()| {
            FaultHandler::spawn(move |stop| faults.run(stop))
                .map_err(TrackerError::call("starting a thread"))
        });
        started.inspect_err(|_| self.release())
    }

    /// Adds the mapped pages to `pages`.
    pub(super) fn add_mapped_to(&self, pages: &mut PageSet) -> Result<(), TrackerError> {
        let mut state = self.lock();
        pages.union_with(&state.mapped);
        state.failure.take().map_or(Ok(()), Err)
    }

    /// Reduces `pages` to those that are mapped, and asks `library` to unmap them.
    pub(super) fn unmap(
        &self,
        pages: &mut PageSet,
        library: &mut Library,
    ) -> Result<(), TrackerError> {
        let mut state = self.lock();
        pages.intersect_with(&state.mapped);
        pages.runs().for_each(|run| state.mapped.remove(run));
        drop(state);
        (pages.runs().flat_map(|run| self.layout.spans(run)))
            .try_for_each(|span| library.unmap(span.start..span.end))
    }

    /// Returns the faults since the last call.
    pub(super) fn take_count(&self) -> WriteFaults {
        let state = &mut *self.lock();
        WriteFaults::take(&mut state.count, state.time.get())
    }

    /// The number of all faults so far.
    pub(super) fn total(&self) -> u64 {
        self.lock().total
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run(&self, stop: &Wake) {
        let error = loop {
            let handled = match fault_handler::wait(&self.userfault, stop, None) {
                Ok(Ready::Stop) => return,
                Ok(Ready::Faults | Ready::Nothing) => self.handle_fault(),
                Err(error) => Err(error),
            };
            if let Err(error) = handled {
                break error;
            }
        };
        let error = match error.raw_os_error() {
            Some(libc::EFAULT) => TrackerError::Hole,
            _ => TrackerError::call("resolving a minor fault")(error),
        };
        tracing::error!(%error, "dirty-page tracking failed");
        // Record the failure before QEMU can write unobserved.
        self.lock().failure = Some(error);
        self.release();
    }

    fn handle_fault(&self) -> io::Result<()> {
        let began = Instant::now();
        let Some(address) = self.userfault.next_fault()? else {
            return Ok(());
        };
        let page = self.layout.page_at(address).ok_or_else(|| {
            io::Error::other(format!("fault address {address:#x} is outside guest RAM"))
        })?;
        // Without the lock, a collection could unmap the page between these two steps.
        let mut state = self.lock();
        state.mapped.insert(page..page + 1);
        for span in self.layout.spans(page..page + 1) {
            self.userfault.map(span.start, span.end - span.start)?;
        }
        state.count += 1;
        state.total += 1;
        state.time.record(began.elapsed());
        Ok(())
    }

    /// Ends all faults, because QEMU cannot stop while one of its threads is blocked.
    fn release(&self) {
        let _ = self.on_all(Userfault::unregister);
        let _ = self.on_all(Userfault::wake);
    }

    fn on_all(&self, call: fn(&Userfault, u64, u64) -> io::Result<()>) -> io::Result<()> {
        (self.layout.spans(0..self.pages))
            .try_for_each(|span| call(&self.userfault, span.start, span.end - span.start))
    }
}
