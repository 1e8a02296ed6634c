//! The mechanisms that the page-table tracker combines on a given host.

use super::choice::Kind;
use crate::guest::accel::Accel;
use crate::sys::pagemap::Rearm;

/// How the page-table tracker handles frequently written pages. Every strategy finds other writes by their faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strategy {
    /// Scans hot chunks and protects their dirty pages in the same call. Without KVM, that is cheap.
    Scan,
    /// Scans hot chunks and compares the working set. Under KVM, protecting a page costs far more than comparing it.
    ScanAndCompare,
    /// Compares the working set and has no hot chunks. This is the only strategy for Linux before 6.7.
    FaultsAndCompare,
}

impl Strategy {
    /// All strategies.
    pub const ALL: [Self; 3] = [Self::Scan, Self::ScanAndCompare, Self::FaultsAndCompare];

    /// Selects the strategy for a tracker. Returns `None` for a tracker that uses no write protection.
    pub fn of(kind: Kind, accel: Accel) -> Option<Self> {
        match (kind, accel) {
            (Kind::KvmLog | Kind::Compare | Kind::LogDirty, _) | (_, Accel::Xen) => None,
            (Kind::PageTables, Accel::Tcg) => Some(Self::Scan),
            (Kind::PageTables, Accel::Kvm) => Some(Self::ScanAndCompare),
            (Kind::Userfaultfd, _) => Some(Self::FaultsAndCompare),
        }
    }

    /// The strategies that this kernel supports, in the order of [`Strategy::ALL`]. The first is the best for a mapping that KVM
    /// does not use.
    pub fn supported() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|strategy| {
            super::choice::is_supported(match strategy.rearm() {
                Some(_) => Kind::PageTables,
                None => Kind::Userfaultfd,
            })
        })
    }

    /// How scanned pages are protected again. `None` if the strategy does not scan.
    pub(super) fn rearm(self) -> Option<Rearm> {
        match self {
            Self::Scan => Some(Rearm::Atomically),
            Self::ScanAndCompare => Some(Rearm::ByCaller),
            Self::FaultsAndCompare => None,
        }
    }

    /// Whether the strategy keeps a working set.
    pub(super) fn compares(self) -> bool {
        self != Self::Scan
    }
}
