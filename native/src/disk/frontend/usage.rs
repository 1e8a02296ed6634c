//! Counts the guest's completed reads and writes. Flushes are not counted, because QEMU sends one at every checkpoint.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

/// The requests of one kind.
#[derive(Debug, Default)]
pub struct Counter {
    requests: AtomicU64,
    bytes: AtomicU64,
}

impl Counter {
    /// Counts one request.
    pub fn add(&self, bytes: u64) {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// The counters of one disk since the engine started.
#[derive(Debug, Default)]
pub struct Counters {
    /// Read requests.
    pub reads: Counter,
    /// Write and write-zeroes requests.
    pub writes: Counter,
}

/// One entry in the reply to `usage` on `disks.sock`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Usage {
    capacity_bytes: u64,
    reads: u64,
    read_bytes: u64,
    writes: u64,
    written_bytes: u64,
}

impl Counters {
    /// Reads the counters of a disk of `capacity_bytes`.
    pub fn usage(&self, capacity_bytes: u64) -> Usage {
        Usage {
            capacity_bytes,
            reads: self.reads.requests.load(Ordering::Relaxed),
            read_bytes: self.reads.bytes.load(Ordering::Relaxed),
            writes: self.writes.requests.load(Ordering::Relaxed),
            written_bytes: self.writes.bytes.load(Ordering::Relaxed),
        }
    }
}
