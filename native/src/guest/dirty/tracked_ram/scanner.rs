//! The means to track hot chunks. They need Linux 6.7.

use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

use crate::guest::dirty::TrackerError;
use crate::guest::dirty::hotness::REGION_PAGES;
use crate::guest::dirty::layout::{Layout, Span};
use crate::limits::{PAGE_BYTES, SCAN_REGIONS};
use crate::sys::pagemap::{Pagemap, Rearm, Region};
use crate::sys::userfault::Userfault;

/// [`Scanner::time`] takes the fastest of this many scans of this many pages.
const TIMED_SCANS: usize = 8;
const TIMED_PAGES: usize = 32 * REGION_PAGES;

#[derive(Debug)]
pub(in crate::guest::dirty) struct Scanner {
    pub(in crate::guest::dirty) hot: Userfault,
    pub(in crate::guest::dirty) pagemap: Pagemap,
    pub(in crate::guest::dirty) rearm: Rearm,
}

impl Scanner {
    /// Passes the written pages of `span` to `found`, a batch at a time.
    pub(super) fn scan(
        &self,
        span: Span,
        rearm: Rearm,
        mut found: impl FnMut(&mut dyn Iterator<Item = Range<usize>>),
    ) -> Result<(), TrackerError> {
        let mut regions = [Region::default(); SCAN_REGIONS];
        let mut from = span.start;
        while from < span.end {
            let (count, walked) = (self.pagemap.scan(from, span.end, rearm, &mut regions))
                .map_err(TrackerError::call("PAGEMAP_SCAN"))?;
            let pages = |region: &Region| span.page_at(region.start)..span.page_at(region.end);
            found(&mut regions[..count].iter().map(pages));
            from = step(from, walked)?;
        }
        Ok(())
    }

    /// Measures the scan of one region. No userfaultfd may cover the start of `layout`.
    pub(super) fn time(&self, layout: &Layout) -> Result<Duration, TrackerError> {
        let span = (layout.spans(0..TIMED_PAGES).next()).expect("a layout is not empty");
        let bytes = span.end - span.start;
        (self.hot.register(span.start, bytes)).map_err(TrackerError::call("UFFDIO_REGISTER"))?;
        (self.hot.protect(span.start, bytes)).map_err(TrackerError::call("UFFDIO_WRITEPROTECT"))?;
        let mut fastest = Duration::MAX;
        for _ in 0..TIMED_SCANS {
            let began = Instant::now();
            self.scan(span, Rearm::ByCaller, |_| ())?;
            fastest = fastest.min(began.elapsed());
        }
        (self.hot.unregister(span.start, bytes))
            .map_err(TrackerError::call("UFFDIO_UNREGISTER"))?;
        let regions = bytes.div_ceil((REGION_PAGES * PAGE_BYTES) as u64);
        Ok(fastest / u32::try_from(regions).expect("the span is short"))
    }
}

/// Returns the address at which the scan continues. Fails if it made no progress.
fn step(from: u64, walked: u64) -> Result<u64, TrackerError> {
    if walked <= from {
        // Stopping silently would treat the remaining pages as clean.
        let stuck = io::Error::other(format!("the scan made no progress at address {from:#x}"));
        return Err(TrackerError::call("PAGEMAP_SCAN")(stuck));
    }
    Ok(walked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scan_without_progress_is_an_error() {
        assert_eq!(step(4096, 8192).expect("progress"), 8192);
        for walked in [0, 4096] {
            let error = step(4096, walked).expect_err("no progress");
            assert!(crate::support::report::chain(&error).contains("0x1000"));
        }
    }
}
