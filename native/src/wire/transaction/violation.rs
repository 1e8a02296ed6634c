//! Transaction validation errors.

use thiserror::Error;

use super::super::deltas::DeltasError;
use super::super::device_delta::DeviceDeltaError;
use super::super::disk_writes::DiskWritesError;
use super::super::frame::FrameKind;
use super::super::limits::MAX_DEVICE_STATE;
use super::super::outputs::OutputsError;
use super::super::pages::PagesError;
use super::super::references::ReferenceError;
use super::super::tally::Totals;

/// A protocol violation, which is fatal to the connection. Staged data is discarded. The last complete replica is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Violation {
    /// No transaction is expected: `expect` was not called, or an earlier frame was invalid.
    #[error("{found:?} frame, but no transaction is expected")]
    Unready {
        /// The frame's kind.
        found: FrameKind,
    },
    /// The frame kind is not allowed in this phase.
    #[error("{found:?} frame, expected {expected}")]
    Order {
        /// The frame's kind.
        found: FrameKind,
        /// The allowed kinds.
        expected: &'static str,
    },
    /// The frame belongs to another generation.
    #[error("{kind:?} frame of generation {found}, expected {expected}")]
    Generation {
        /// The frame's kind.
        kind: FrameKind,
        /// The generation of the replica.
        expected: u64,
        /// The frame's generation.
        found: u64,
    },
    /// The frame does not belong to the next epoch.
    #[error("{kind:?} frame of epoch {found}, expected {expected}")]
    Epoch {
        /// The frame's kind.
        kind: FrameKind,
        /// The epoch that comes next.
        expected: u64,
        /// The frame's epoch.
        found: u64,
    },
    /// The payload of `Begin` is malformed.
    #[error("transaction header is malformed")]
    TransactionHeader,
    /// The payload length is invalid for the frame kind.
    #[error("{kind:?} payload has an invalid length of {found} bytes")]
    PayloadLength {
        /// The frame's kind.
        kind: FrameKind,
        /// Its length, in bytes.
        found: usize,
    },
    /// A payload of pages is malformed.
    #[error("transaction contains malformed pages")]
    Pages(#[from] PagesError),
    /// A `Deltas` payload is malformed.
    #[error("transaction contains malformed page deltas")]
    Deltas(#[from] DeltasError),
    /// A `DeviceDelta` payload is malformed.
    #[error("transaction contains a malformed device state delta")]
    DeviceDelta(#[from] DeviceDeltaError),
    /// The device state exceeds the size limit.
    #[error("device state exceeds the limit of {MAX_DEVICE_STATE} bytes")]
    DeviceState,
    /// A `DiskWrites` payload is malformed.
    #[error("transaction contains malformed disk writes")]
    DiskWrites(#[from] DiskWritesError),
    /// A reference cannot be resolved.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// A payload of packets is malformed.
    #[error("transaction contains malformed output packets")]
    Outputs(#[from] OutputsError),
    /// The transaction exceeds the staging limit.
    #[error("transaction exceeds the limit of {limit} bytes")]
    TooLarge {
        /// The bound, in bytes.
        limit: usize,
    },
    /// The staging buffer could not be allocated.
    #[error("failed to allocate {bytes} bytes to stage a transaction")]
    NoMemory {
        /// Requested size, in bytes.
        bytes: usize,
    },
    /// The counts or the digest differ, because a frame is missing or belongs to another transaction.
    #[error("transaction totals differ: received {found}; Commit declares {expected}")]
    Totals {
        /// The primary's totals.
        expected: Box<Totals>,
        /// The totals of the received frames.
        found: Box<Totals>,
    },
}
