//! Checkpoint scheduling, staging, encoding selection and statistics.

mod average;
mod backlog;
mod block_digests;
mod delays;
mod delta_cache;
mod distribution;
mod encoding;
mod growth;
mod overhead;
mod page_encoder;
mod paused_share;
mod policy;
mod reference_index;
mod scrub_pace;
mod slowdown;
mod staging;
mod staging_size;
mod statistics;
mod tuning;

pub use backlog::Transfer;
pub use delays::{DelayCause, Delays};
pub use delta_cache::DeltaCache;
pub use encoding::{DrainRate, EncodingName, EncodingSelector, LinkRate, UNKNOWN_LINK_NS_PER_BYTE};
pub use page_encoder::{NewPages, PageEncoder};
pub use paused_share::PausedShare;
pub use policy::{EpochBounds, Policy};
pub use reference_index::ReferenceIndex;
pub use scrub_pace::ScrubPace;
pub use slowdown::{Slowdown, SlowdownCause};
pub use staging::Staging;
pub use staging_size::{StagingRequest, StagingSize};
pub use statistics::{Part, ReferenceCounts, Statistics, Stopwatch};
pub use tuning::{Commit, Compression, Flush, SyncMode, Tuning, TuningChange, TuningError};
