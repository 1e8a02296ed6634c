//! The invariants that the simulator checks.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Invariant {
    /// I1: output is never visible while its epoch could still be lost.
    OutputCommit,
    /// I4: a replica equals exactly one checkpoint.
    AtomicCheckpoint,
    /// The output of a replicated epoch is released, even after a failover. The only exception is bulk TCP data
    /// (`Outputs::omissible`), and only if the promotion resumes that checkpoint, so that the guest can retransmit it.
    NoOutputLost,
    /// I5: every dirty page is sent.
    NoPageLost,
    /// I6: after a failover the disks hold every write of every acknowledged epoch, and none of another.
    Disk,
    /// I7: only one copy of the guest runs, and a powered-off guest never resumes.
    NoSplitBrain,
    /// The scrub reports only pages that are wrong.
    NoFalseAlarm,
    /// After all faults are repaired, protection returns and all output is released.
    Progress,
    /// The engine has not failed.
    Soundness,
}

#[derive(Debug, Clone)]
pub(super) struct Violation {
    pub(super) invariant: Invariant,
    pub(super) message: String,
}
