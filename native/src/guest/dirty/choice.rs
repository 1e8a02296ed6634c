//! Selects the dirty-page tracker and explains a fallback to comparison.

use std::io;

use crate::guest::accel::Accel;
use crate::limits::PAGE_BYTES;
use crate::spec::TrackerPreference;
use crate::sys::kvm;
use crate::sys::memory::{MemoryFile, SharedMapping};
use crate::sys::pagemap::{Pagemap, Rearm, Region};
use crate::sys::userfault::{Mode, Userfault};

/// From this size, `auto` prefers KVM's dirty log. The page tables of a smaller guest are quick to scan, and need no request to
/// QEMU's process.
pub const KVM_LOG_MIN_BYTES: usize = 2 << 30;

/// A dirty-page tracking method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// [`super::PageTables`] with `PAGEMAP_SCAN` (Linux 6.7).
    PageTables,
    /// [`super::PageTables`] with synchronous write faults only (Linux 6.1).
    Userfaultfd,
    /// [`super::KvmLog`].
    KvmLog,
    /// [`super::Compare`].
    Compare,
    /// Xen's log-dirty mode.
    LogDirty,
}

/// A tracker and, for the compare tracker, the reason.
#[derive(Debug, Clone)]
pub struct Choice {
    /// The selected tracker.
    pub kind: Kind,
    /// Why no faster tracker is in use.
    pub reason: Option<String>,
}

/// Selects a tracker that the kernel supports for a guest under `accel` that has `ram_bytes` of RAM.
///
/// # Errors
/// Fails if the requested tracker is unavailable.
pub fn choose(
    requested: TrackerPreference,
    accel: Accel,
    ram_bytes: usize,
) -> Result<Choice, String> {
    decide(requested, accel, ram_bytes, |kind| {
        probe(kind).map_err(|error| crate::support::report::chain(&error))
    })
}

/// Whether this kernel supports `kind`.
pub fn is_supported(kind: Kind) -> bool {
    probe(kind).is_ok()
}

fn decide(
    requested: TrackerPreference,
    accel: Accel,
    ram_bytes: usize,
    probe: impl Fn(Kind) -> Result<(), String>,
) -> Result<Choice, String> {
    let try_kind = |kind| probe(kind).map(|()| Choice { kind, reason: None });
    let require = |kind, name, linux| {
        try_kind(kind).map_err(|why| {
            format!(
                "this kernel cannot track dirty pages with {name}: set tracker to \"auto\" or boot Linux {linux} or later ({why})"
            )
        })
    };
    let try_kvm_log = || match accel {
        Accel::Kvm => try_kind(Kind::KvmLog),
        Accel::Tcg | Accel::Xen => Err("the guest does not run under KVM".to_owned()),
    };
    let compare = |reason| Choice {
        kind: Kind::Compare,
        reason: Some(reason),
    };
    match requested {
        TrackerPreference::PagemapScan => require(Kind::PageTables, "pagemap-scan", "6.7"),
        TrackerPreference::Userfaultfd => require(Kind::Userfaultfd, "userfaultfd", "6.1"),
        TrackerPreference::KvmLog => try_kvm_log().map_err(|why| {
            format!("this host cannot track dirty pages with kvm-log: set tracker to \"auto\" ({why})")
        }),
        TrackerPreference::Compare => Ok(compare("the compare tracker was requested".to_owned())),
        TrackerPreference::Auto if ram_bytes >= KVM_LOG_MIN_BYTES && let Ok(choice) = try_kvm_log() => Ok(choice),
        TrackerPreference::Auto => Ok(try_kind(Kind::PageTables)
            .or_else(|_| try_kind(Kind::Userfaultfd))
            .or_else(|why| try_kvm_log().map_err(|other| (why, other)))
            .unwrap_or_else(|(why, other)| {
                compare(format!(
                    "this kernel cannot track dirty pages (requires Linux 6.1 or later with CONFIG_PTE_MARKER_UFFD_WP): {why}; kvm-log is unavailable: {other}"
                ))
            })),
    }
}

/// The reason why a probe failed.
#[derive(Debug, thiserror::Error)]
enum ProbeError {
    #[error("no userfaultfd")]
    Userfault(#[source] io::Error),
    #[error("no userfaultfd write protection of shared memory")]
    Protection(#[source] io::Error),
    #[error("no PAGEMAP_SCAN")]
    Scan(#[source] io::Error),
    #[error("failed to allocate a test page for the dirty-tracking probe")]
    Page(#[source] io::Error),
    #[error("no userfaultfd minor faults on preallocated shared memory")]
    MinorFaults(#[source] io::Error),
    #[error("failed to test KVM's dirty log")]
    Kvm(#[source] io::Error),
    #[error("no KVM_CLEAR_DIRTY_LOG")]
    ClearLog,
    #[error("KVM does not log emulated atomic writes; install a kernel that fixes CVE-2024-35804")]
    AtomicWrites,
}

fn probe(kind: Kind) -> Result<(), ProbeError> {
    let mode = match kind {
        Kind::PageTables => Mode::Async,
        Kind::Userfaultfd => Mode::Sync,
        Kind::KvmLog => Mode::Minor,
        Kind::Compare | Kind::LogDirty => return Ok(()),
    };
    let file = MemoryFile::create("kemari-probe", PAGE_BYTES).map_err(ProbeError::Page)?;
    let page = SharedMapping::new(&file).map_err(ProbeError::Page)?;
    let (start, bytes) = (page.address(), PAGE_BYTES as u64);
    let descriptor = Userfault::open_own().map_err(ProbeError::Userfault)?;
    if mode == Mode::Minor {
        // Early kernels with minor faults cannot map a page that fallocate(2) has allocated and nothing has written.
        file.reserve().map_err(ProbeError::Page)?;
        let mapped = Userfault::negotiate(descriptor, mode).and_then(|userfault| {
            userfault.register(start, bytes)?;
            userfault.map(start, bytes)
        });
        return mapped
            .map_err(ProbeError::MinorFaults)
            .and_then(|()| probe_kvm());
    }
    let userfault = Userfault::negotiate(descriptor, mode).map_err(ProbeError::Protection)?;
    userfault
        .register(start, bytes)
        .and_then(|()| userfault.protect(start, bytes))
        .map_err(ProbeError::Protection)?;
    if mode == Mode::Async {
        let mut regions = [Region::default()];
        Pagemap::open(std::process::id())
            .and_then(|pagemap| pagemap.scan(start, start + bytes, Rearm::Atomically, &mut regions))
            .map_err(ProbeError::Scan)?;
    }
    Ok(())
}

fn probe_kvm() -> Result<(), ProbeError> {
    if !kvm::clears_dirty_log().map_err(ProbeError::Kvm)? {
        return Err(ProbeError::ClearLog);
    }
    if !kvm::logs_emulated_atomic_write().map_err(ProbeError::Kvm)? {
        return Err(ProbeError::AtomicWrites);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: usize = KVM_LOG_MIN_BYTES - PAGE_BYTES;
    const LINUX_6_7: &[Kind] = &[Kind::PageTables, Kind::Userfaultfd, Kind::KvmLog];
    const LINUX_6_1: &[Kind] = &[Kind::Userfaultfd, Kind::KvmLog];
    const RHEL_9: &[Kind] = &[Kind::KvmLog];

    fn decide_on(supported: &[Kind], requested: TrackerPreference) -> Result<Choice, String> {
        decide(requested, Accel::Kvm, SMALL, |kind| {
            let error = || format!("no {kind:?}");
            supported.contains(&kind).then_some(()).ok_or_else(error)
        })
    }

    #[test]
    fn supported_tracker_is_selected_without_a_reason() {
        for (supported, requested, kind) in [
            (LINUX_6_7, TrackerPreference::Auto, Kind::PageTables),
            (LINUX_6_7, TrackerPreference::PagemapScan, Kind::PageTables),
            (LINUX_6_7, TrackerPreference::Userfaultfd, Kind::Userfaultfd),
            (LINUX_6_7, TrackerPreference::KvmLog, Kind::KvmLog),
            (LINUX_6_1, TrackerPreference::Auto, Kind::Userfaultfd),
            (RHEL_9, TrackerPreference::Auto, Kind::KvmLog),
        ] {
            let choice = decide_on(supported, requested).expect("supported");
            assert_eq!((choice.kind, choice.reason), (kind, None));
        }
    }

    #[test]
    fn large_guest_gets_the_dirty_log_where_it_works() {
        for (supported, requested, accel, kind) in [
            (LINUX_6_7, TrackerPreference::Auto, Accel::Kvm, Kind::KvmLog),
            (LINUX_6_1, TrackerPreference::Auto, Accel::Kvm, Kind::KvmLog),
            (
                &[Kind::Userfaultfd],
                TrackerPreference::Auto,
                Accel::Kvm,
                Kind::Userfaultfd,
            ),
            (
                LINUX_6_7,
                TrackerPreference::Auto,
                Accel::Tcg,
                Kind::PageTables,
            ),
            (
                LINUX_6_7,
                TrackerPreference::PagemapScan,
                Accel::Kvm,
                Kind::PageTables,
            ),
        ] {
            let probe = |kind| {
                supported
                    .contains(&kind)
                    .then_some(())
                    .ok_or_else(String::new)
            };
            let choice = decide(requested, accel, KVM_LOG_MIN_BYTES, probe).expect("supported");
            assert_eq!((choice.kind, choice.reason), (kind, None));
        }
    }

    #[test]
    fn compare_tracker_has_a_reason() {
        for (supported, requested, expected) in [
            (
                &[][..],
                TrackerPreference::Auto,
                "no Userfaultfd; kvm-log is unavailable: no KvmLog",
            ),
            (LINUX_6_7, TrackerPreference::Compare, "requested"),
        ] {
            let choice = decide_on(supported, requested).expect("always possible");
            assert_eq!(choice.kind, Kind::Compare);
            let reason = choice.reason.expect("a reason");
            assert!(reason.contains(expected), "{reason}");
        }
    }

    #[test]
    fn required_tracker_never_falls_back() {
        for (supported, requested, expected) in [
            (
                LINUX_6_1,
                TrackerPreference::PagemapScan,
                "Linux 6.7 or later (no PageTables)",
            ),
            (
                &[],
                TrackerPreference::Userfaultfd,
                "Linux 6.1 or later (no Userfaultfd)",
            ),
            (&[], TrackerPreference::KvmLog, "(no KvmLog)"),
        ] {
            let refusal = decide_on(supported, requested).expect_err("unavailable");
            assert!(refusal.contains(expected), "{refusal}");
        }
    }

    #[test]
    fn kvm_log_needs_a_guest_under_kvm() {
        let probe = |kind| (kind == Kind::KvmLog).then_some(()).ok_or_else(String::new);
        let choice =
            decide(TrackerPreference::Auto, Accel::Tcg, SMALL, probe).expect("always possible");
        assert_eq!(choice.kind, Kind::Compare);
        let refusal =
            decide(TrackerPreference::KvmLog, Accel::Tcg, SMALL, probe).expect_err("refused");
        assert!(refusal.contains("does not run under KVM"), "{refusal}");
    }

    #[test]
    fn the_kernel_of_a_supported_host_passes_the_probe() {
        // Report an unsupported test host here, where the cause is obvious.
        let choice = choose(TrackerPreference::Auto, Accel::Tcg, SMALL).expect("auto");
        assert_eq!(choice.reason, None);
    }
}
