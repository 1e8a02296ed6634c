//! The transaction protocol: one TCP connection from the primary to the secondary.
//!
//! ```text
//!  primary                                               secondary
//!    │ Call {session nonce}                                  │
//!    │ ────────────────────────────────────────────────────▶ │
//!    │                              Challenge {session nonce}│
//!    │ ◀──────────────────────────────────────────────────── │
//!    │ Hello {resource, vm, generation, fingerprint…}        │
//!    │ ────────────────────────────────────────────────────▶ │
//!    │            Welcome {current replica} or Refuse        │
//!    │ ◀──────────────────────────────────────────────────── │
//!    │                                                       │
//!    │ SyncBegin (invalidates the replica)                   │
//!    │ SyncPages* (initial sync, applied directly)           │
//!    │ TrialState+, Trial (test restore)                     │
//!    │ ────────────────────────────────────────────────────▶ │  no page is sent meanwhile
//!    │                                  TrialResult          │
//!    │ ◀──────────────────────────────────────────────────── │
//!    │ SyncPages* (pages dirtied in the meantime)            │
//!    │ DiskBegin, DiskCopy* (resync of replicated disks)     │  replies: DiskMarks, DiskCopied*, and
//!    │                                                       │  DiskStored for each epoch with writes
//!    │ ────────────────────────────────────────────────────▶ │
//!    │                                                       │
//!    │ Begin, Pages*, Deltas?, (DeviceState+ or DeviceDelta),│  staged until Commit
//!    │ DiskWrites*, Outputs*, Commit                         │  has been verified
//!    │ ────────────────────────────────────────────────────▶ │
//!    │                                      Ack (whole epoch)│
//!    │ ◀──────────────────────────────────────────────────── │  then it is applied, in order
//!    │                                                       │
//!    │ Input*                     copies of inbound packets  │
//!    │ Handover / HandoverAck     planned switchover         │
//!    │ End / EndAck               the guest powered off      │
//!    │              Farewell      the replica is outdated    │
//!    │              Heartbeat     idle link (either node)    │
//! ```
//!
//! Every frame is a 64-byte [`Header`] followed by a payload, each with its own checksum. Each direction numbers its frames
//! from 0, so the receiver detects lost, repeated and reordered frames. `Commit` carries the counts and a digest of the
//! whole transaction. From `Hello` on, every frame carries the session ID ([`session()`]), so the receiver rejects frames of
//! other connections or engine instances. Any violation closes the connection and changes nothing (invariant I4).
//!
//! TLS 1.3 (`link/secure`) encrypts and authenticates the connection unless the user selects plain TCP. The checksums detect
//! corruption but provide no security.
//!
//! `Deltas` and `DeviceDelta` refer only to data committed on the same connection, so a new connection has no delta bases.
//! Each delta carries the hash of its base, which the secondary verifies before the ack. Bulk payloads may be compressed
//! ([`compression`]).
//!
//! # Compatibility
//! 1. The first six bytes of a frame (magic and version, little-endian) never change their meaning. Neither does the first
//!    byte of a connection: 0x4b (`K`) starts a frame, and 0x16 starts TLS.
//! 2. Everything else depends on the version, including the use of TLS. Both engines of a resource must use the same
//!    version. An engine does not negotiate and supports no other format. An unknown version, kind or codec, or an invalid
//!    size, closes the connection.
//! 3. On a version mismatch, the listener sends a `Refuse` in its own version, so both nodes can report both versions. The
//!    guest and the replica are unaffected. The primary treats it as any other link loss (`frozen`, or `solo` without a
//!    replica).
//! 4. Only the JSON payloads of `Hello`, `Welcome` and `Refuse` may gain fields within a version. No field may be removed or
//!    change its meaning. A receiver must work correctly when it ignores unknown fields.
//! 5. Any other change of format or meaning needs a new [`limits::PROTOCOL_VERSION`] and a row in the table below. Retired
//!    frame kind numbers are not reused. The version does not cover QEMU's device state format, because the fingerprint in
//!    `Hello` compares the machines.
//!
//! A guest therefore cannot be replicated between two protocol versions. Upgrade the secondary's host first, while the guest
//! runs unprotected. Then stop the guest and upgrade the other host.
//!
//! | version | changed |
//! |---|---|
//! | 1 | initial version |
//! | 2 | `Deltas` |
//! | 3 | fingerprint values and sets in `Hello`; `DeviceDelta`; compression; `Cancel` (11) removed: only a disconnect aborts a transaction |
//! | 4 | TLS before the first frame; `Call`, `Challenge` and a session in every header; `Heartbeat`; `TrialState`, `Trial`, `TrialResult` |
//! | 5 | `Begin` carries the capture time and the guest's clock lag |
//! | 6 | every packet in `Outputs` and `Input` begins with the number of its interface |
//! | 7 | a `virtio_net_hdr` follows that number; `Begin` carries the power-off flag; `Heartbeat` carries the epoch that the secondary is applying |
//! | 8 | `DiskWrites` |
//! | 9 | `Prepare`, `Prepared` and the `Handover` payload, for role reversal |
//! | 10 | `Prepare` carries the new generation |
//! | 11 | `DiskMarks`, `DiskBegin`, `DiskCopy`, `DiskCopied`, `DiskStored` |

pub mod compression;
mod cpu_properties;
mod cursor;
pub mod deltas;
pub mod device_delta;
pub mod disk_copies;
pub mod disk_writes;
pub mod encoder;
mod fingerprint;
pub mod frame;
pub mod hello;
pub mod limits;
pub mod outgoing;
pub mod outputs;
mod page_frame;
pub mod pages;
mod patch;
pub mod reader;
pub mod session;
mod tally;
pub mod transaction;
pub mod transaction_header;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod properties;

pub use compression::{Codec, CompressionError};
pub use cpu_properties::CpuProperties;
pub use deltas::{Base, Delta, Deltas, DeltasError, page_hash};
pub use device_delta::{DeviceBase, DeviceDelta, DeviceDeltaError, device_state_hash};
pub use encoder::{CapturedRun, ControlKind, Encoder, SendState};
pub use fingerprint::Fingerprint;
pub use frame::{Frame, FrameError, FrameKind, Header};
pub use hello::{
    Hello, HelloError, HelloRole, Refuse, RefuseCode, ReplicaHeld, TrialResult, Welcome,
};
pub use outgoing::{Outgoing, Progress};
pub use outputs::{OutputsError, Packets};
pub use pages::{Content, PageRun, PageRuns, PagesError};
pub use reader::{Filled, FrameReader};
pub use session::{Nonce, session};
pub use transaction::{
    Acknowledgement, Assembler, Committed, CompleteTransaction, DeviceState, Step, Violation,
};
pub use transaction_header::TransactionHeader;
