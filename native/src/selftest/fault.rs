//! The faults of `kemari selftest --inject`.

/// A fault that the selftest must detect. `src/selftest/checks.ts` has the same list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Fault {
    /// QEMU starts without the preload library.
    NoPreload,
    /// One checkpoint lacks a dirty page, and a page of the replica differs before the scrub and before the switchover.
    MissedPage,
    /// A loaded guest does not receive an IPI that it waits for.
    LostInterrupt,
    /// The primary gets a false fencing confirmation, so it releases output without an ack.
    EarlyOutput,
    /// The disk loses its contents at each failover.
    LostWrite,
}
