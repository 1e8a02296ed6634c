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
//!    │ Begin, (Pages, Deltas or References)*,                │
//!    │ (DeviceState+ or DeviceDelta),                        │  staged until Commit
//!    │ DiskWrites*, Outputs*, Commit                         │  has been verified
//!    │ ────────────────────────────────────────────────────▶ │
//!    │                                      Ack (whole epoch)│
//!    │ ◀──────────────────────────────────────────────────── │  then it is applied, in order
//!    │                                                       │
//!    │ Input*                     copies of inbound packets  │
//!    │ DiskChanges*               the change record          │
//!    │ SyncPoint                  both have recorded a point │
//!    │ Addresses*                 the guest's MAC addresses  │
//!    │ ScrubRequest / ScrubDigests  comparison of RAM        │
//!    │              ReferenceKey  allows references          │
//!    │ Blocks*                    early disk writes          │
//!    │ ReadRequest / ReadDigests  the guest's disk reads     │
//!    │ Handover / HandoverAck     planned switchover         │
//!    │ End / EndAck               the guest powered off      │
//!    │              OutdateNotice the replica is outdated    │
//!    │              Heartbeat     idle link (either node)    │
//! ```
//!
//! Every frame is a 64-byte [`Header`] followed by a payload, each with its own checksum. Each direction numbers its frames
//! from 0, so the receiver detects lost, repeated and reordered frames. `Commit` carries the counts and a digest of the
//! whole transaction. From `Hello` on, every frame carries the session ID ([`session()`]), so the receiver rejects frames of
//! other connections or engine instances. Any violation closes the connection and changes nothing (invariant I4).
//!
//! TLS 1.3 (`link/secure`) encrypts and authenticates the connection unless the user selects plain TCP. The checksums detect
//! corruption but provide no security. Under TLS, they still detect corruption in the engines' own buffers.
//!
//! `Deltas` and `DeviceDelta` refer only to data committed on the same connection, so a new connection has no delta bases.
//! Each delta carries the hash of its base, which the secondary verifies before the ack. Bulk payloads may be compressed
//! ([`compression`]).
//!
//! # Compatibility
//! 1. The first six bytes of a frame (magic and version, little-endian) never change their meaning. Neither does the first
//!    byte of a connection: 0x4b (`K`) starts a frame, and 0x16 starts TLS.
//! 2. The header carries [`limits::FRAME_VERSION`]. An unknown frame version, kind or codec, or an invalid size, closes the
//!    connection. The listener first sends a `Refuse` in its own frame version, so both nodes can report both versions.
//! 3. `Hello` names the range of protocol versions that the primary supports. `Welcome` names the newest one that both engines
//!    support ([`negotiate`]). Without a common version the secondary refuses. The primary treats a refusal as any other link
//!    loss (`frozen`, or `solo` without a replica).
//! 4. JSON payloads may gain fields within a version. No field may be removed or change its meaning. A receiver must work
//!    correctly when it ignores unknown fields.
//! 5. Any other change of format or meaning needs a new [`limits::PROTOCOL_MAX`] and a row in the table below. An engine uses
//!    the change only on a connection with that version. Retired frame kind numbers are not reused.
//! 6. A release supports the newest version of the release before it, so that a running guest can move between the two.
//!
//! The version does not cover QEMU's device state format. The fingerprint in `Hello` and the test restore cover that.
//!
//! | version | changed |
//! |---|---|
//! | 16 | the version of release 0.8.0 |
//! | 17 | `DiskMarks` names the cold boots of a disk replica, and `DiskBegin` then does too |

pub mod addresses;
pub mod compare;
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
mod negotiation;
pub mod outgoing;
pub mod outputs;
mod page_batch;
mod page_frame;
pub mod pages;
mod patch;
mod payload;
pub mod reader;
pub mod references;
mod resolver;
pub mod scrub;
pub mod session;
mod tally;
pub mod transaction;
pub mod transaction_header;
mod window;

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
pub use negotiation::{NoCommonVersion, negotiate};
pub use outgoing::{Outgoing, Progress};
pub use outputs::{OutputsError, Packets};
pub use page_batch::{Added, Known, PageBatch};
pub use pages::{Content, PageRun, PageRuns, PagesError};
pub use reader::{Filled, FrameReader};
pub use resolver::Sources;
pub use session::{Nonce, session};
pub use transaction::{
    Acknowledgement, Assembler, Committed, CompleteTransaction, DeviceState, Step, Violation,
};
pub use transaction_header::TransactionHeader;
pub use window::{Numbering, Window};
