//! The properties of a vCPU that depend on the host and not only on the domain XML.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The primary sends these in [`Hello`](super::Hello). The secondary compares them with its own QEMU's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CpuProperties {
    /// The guest's TSC frequency. It is 0 if QEMU does not know it, as under TCG.
    pub tsc_khz: u64,
    /// The physical address width that the guest sees.
    pub phys_bits: u64,
    /// The configured features that the accelerator removed. Unlike CPUID, this list includes features that MSRs report.
    pub unavailable_features: BTreeSet<String>,
}
