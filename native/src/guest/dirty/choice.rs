//! Selects the dirty-page tracker and explains a fallback to comparison.

use std::io;

use crate::limits::PAGE_BYTES;
use crate::spec::TrackerPreference;
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::sys::pagemap::{Pagemap, Rearm, Region};
use crate::sys::userfault::{Mode, Userfault};

/// A dirty-page tracking method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// [`super::PageTables`].
    PageTables,
    /// [`super::Compare`].
    Compare,
}

/// A tracker and, where it is a fallback, the reason.
#[derive(Debug, Clone)]
pub struct Choice {
    /// The selected tracker.
    pub kind: Kind,
    /// Why the page-table tracker is not in use.
    pub reason: Option<String>,
}

/// Selects a tracker that the kernel supports.
///
/// # Errors
/// Fails if the page-table tracker is required but unavailable.
pub fn choose(requested: TrackerPreference) -> Result<Choice, String> {
    decide(requested, || {
        probe_error().map(|error| crate::report::chain(&error))
    })
}

fn decide(
    requested: TrackerPreference,
    probe_error: impl FnOnce() -> Option<String>,
) -> Result<Choice, String> {
    if requested == TrackerPreference::Compare {
        return Ok(Choice {
            kind: Kind::Compare,
            reason: Some("the compare tracker was requested".to_owned()),
        });
    }
    match (requested, probe_error()) {
        (_, None) => Ok(Choice {
            kind: Kind::PageTables,
            reason: None,
        }),
        (TrackerPreference::PagemapScan, Some(why)) => Err(format!(
            "this kernel cannot track dirty pages: boot Linux 6.7 or later, or set tracker to \"auto\" to compare all guest \
             RAM at every checkpoint, which is slow ({why})"
        )),
        (_, Some(why)) => Ok(Choice {
            kind: Kind::Compare,
            reason: Some(format!(
                "this kernel cannot track dirty pages (requires Linux 6.7 or later): {why}"
            )),
        }),
    }
}

/// The reason why the probe on a test page failed.
#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("no userfaultfd")]
    Userfault(#[source] io::Error),
    #[error("no asynchronous write protection of shared memory")]
    Protection(#[source] io::Error),
    #[error("no PAGEMAP_SCAN")]
    Scan(#[source] io::Error),
    #[error("failed to allocate a test page for the dirty-tracking probe")]
    Page(#[source] io::Error),
}

fn probe_error() -> Option<ProbeError> {
    probe().err()
}

fn probe() -> Result<(), ProbeError> {
    let file = MemoryFile::create("kemari-probe", PAGE_BYTES).map_err(ProbeError::Page)?;
    let page = SharedMapping::new(&file).map_err(ProbeError::Page)?;
    let (start, bytes) = (page.address(), PAGE_BYTES as u64);
    let open = || Userfault::open_own().map_err(ProbeError::Userfault);
    Userfault::negotiate(open()?, Mode::Sync).map_err(ProbeError::Protection)?;
    let notes = Userfault::negotiate(open()?, Mode::Async).map_err(ProbeError::Protection)?;
    notes
        .register(start, bytes)
        .and_then(|()| notes.protect(start, bytes))
        .map_err(ProbeError::Protection)?;
    Pagemap::open(std::process::id())
        .and_then(|pagemap| {
            let mut regions = [Region::default()];
            pagemap.scan(start, start + bytes, Rearm::Atomically, &mut regions)
        })
        .map_err(ProbeError::Scan)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn auto_falls_back_to_compare_with_a_reason() {
        let choice = decide(TrackerPreference::Auto, || {
            Some("no PAGEMAP_SCAN".to_owned())
        })
        .expect("fallback");
        assert_eq!(choice.kind, Kind::Compare);
        let reason = choice.reason.expect("a reason");
        assert!(
            reason.contains("6.7") && reason.contains("no PAGEMAP_SCAN"),
            "{reason}"
        );
    }

    #[test]
    fn required_tracker_never_falls_back() {
        let missing = || Some("no userfaultfd".to_owned());
        let refusal = decide(TrackerPreference::PagemapScan, missing)
            .expect_err("required tracker is unavailable");
        assert!(
            refusal.contains("no userfaultfd") && refusal.contains("boot"),
            "{refusal}"
        );
        for requested in [TrackerPreference::Auto, TrackerPreference::PagemapScan] {
            let choice = decide(requested, || None).expect("possible");
            assert_eq!((choice.kind, choice.reason), (Kind::PageTables, None));
        }
        let choice = decide(TrackerPreference::Compare, || None).expect("always possible");
        assert_eq!(choice.kind, Kind::Compare);
        assert!(choice.reason.is_some());
    }

    #[test]
    fn the_kernel_of_a_supported_host_passes_the_probe() {
        // Report an unsupported test host here, where the cause is obvious.
        assert!(
            choose(TrackerPreference::Auto)
                .expect("auto")
                .reason
                .is_none()
        );
    }
}
