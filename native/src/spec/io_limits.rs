//! The I/O limits of a disk, as in libvirt's `<iotune>`.

use std::num::NonZeroU64;

use serde::Deserialize;

/// The I/O limits of a disk.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IoLimits {
    /// A request must satisfy each rate that applies to it.
    pub rates: Vec<IoRate>,
    /// A larger request counts as several operations.
    pub operation_bytes: Option<NonZeroU64>,
    /// The disks of a group share the limits of the first one that has rates.
    pub group: Option<String>,
}

/// One limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IoRate {
    /// The requests that count.
    pub direction: IoDirection,
    /// What is counted.
    pub unit: IoUnit,
    /// The average rate.
    pub per_s: NonZeroU64,
    /// A higher rate that the guest may use for a limited time.
    pub burst: Option<IoBurst>,
}

/// A temporary rate above the average.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IoBurst {
    /// The rate.
    pub per_s: NonZeroU64,
    /// The guest may get ahead of the average by this many seconds at the burst rate.
    pub length_s: u32,
}

/// The requests to which a rate applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IoDirection {
    /// Reads and writes together.
    Total,
    /// Reads.
    Read,
    /// Writes.
    Write,
}

/// The unit of a rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum IoUnit {
    /// Bytes.
    Bytes,
    /// Operations.
    Iops,
}
