//! Fault injection for the simulator. Each fault disables one safeguard, and the simulator must detect the result. The
//! checks compile to nothing outside tests.

/// A bug that a test can inject into the engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Release output when its epoch is sent, without waiting for the ack.
    #[cfg(test)]
    ReleaseWhenSent,
    /// Return to solo although the secondary may have received the complete first checkpoint.
    SoloAlthoughSent,
    /// Deliver data that is still buffered in a transport when the connection is dropped.
    #[cfg(test)]
    DeliverAtTheEnd,
    /// Apply the pages of a transaction before its commit frame.
    ApplyBeforeCommit,
    /// Keep delta bases from earlier epochs or connections, and apply deltas without verifying the base.
    StaleBase,
    /// Do not resend the pages of a failed checkpoint.
    DropPendingPages,
    /// Forget the pending pages at the start of a resync. A base that is ahead of the last ack may also need them.
    DropPendingAtResync,
    /// Resync to an engine that offers no base, for example because its QEMU has restarted.
    AssumeBase,
    /// Resync to a base that has a different history than the remembered one.
    AnyBase,
    /// Keep the base on both sides after a resync has begun.
    ReuseBase,
    /// Resync after dirty tracking has failed.
    BaseWithoutTracking,
    /// Select a spare node after one failed attempt to reach the holder of the base.
    DialSpareAtOnce,
    /// Release the output of both epochs in flight at the first ack.
    ReleaseBothEpochs,
    /// Resend only the pages of the later of two failed checkpoints.
    DropOverlappedPages,
    /// Do not capture the pages that changed between the pre-copy and the pause.
    KeepPreCopy,
    /// Resume a guest that was stopped permanently.
    ResumeAfterHalt,
    /// Terminate the guest when a checkpoint fails during the initial sync.
    KillOnFailedCheckpoint,
    /// Terminate the only copy of the guest when write-back fails.
    KillOnDiskError,
    /// Terminate the guest when write-back fails, although the secondary has not stored the same writes.
    KillBeforePeerStored,
    /// Start an initial sync of a powered-off guest that has no unacknowledged output.
    SyncPoweredOffGuest,
    /// Resume a powered-off guest when its replica is promoted.
    ResumePoweredOffGuest,
    /// Promote an incomplete replica.
    PromoteAnything,
    /// Trust an outdate notice after the secondary has received a new replica.
    StaleOutdateNotice,
    /// Resume the guest after a switchover although another primary has connected since.
    StaleEarlyResume,
    /// Do not replay unreleased output at promotion.
    NoReplay,
    /// Do not keep unreleased output on the secondary.
    KeepNoOutputs,
    /// Omit the data of every TCP connection from a checkpoint with much output.
    OmitSmallReplies,
    /// Omit the data of a TCP connection that the guest has reset.
    OmitBeforeReset,
    /// Omit bulk TCP data from the checkpoint of a halted guest.
    OmitFinalOutput,
    /// Do not drain the guest's packet socket during the dirty-page scan.
    NoDrainDuringScan,
    /// Treat a checkpoint as final although some packets did not fit into the output buffer.
    LastAlthoughOutputsWait,
    /// Send a checkpoint although the guest ran during the RAM capture.
    SendUnpausedCapture,
    /// Commit a device state without QEMU's confirmation that the save completed.
    CommitUnconfirmed,
    /// Connect to another secondary while output waits for the ack of the first.
    DialOtherPeers,
    /// Keep the old delta bases of pages that were sent in batches and are no longer staged at the ack.
    KeepBasesOfParts,
    /// Keep the block digests of a lost connection.
    KeepDigestsOfLostLink,
    /// Keep the block digests of a page that was sent without new ones.
    KeepOldDigests,
    /// Take a page of the checkpoint for an unchanged neighbour.
    DigestDirtyNeighbours,
    /// Refer to the former contents of a page of the checkpoint.
    ReferToChangedPages,
    /// Refer to blocks that have left the window.
    ReferToReplacedBlocks,
    /// Take the result of a late read for the blocks that have replaced it in the window.
    FillReplacedBlocks,
    /// Combine the first two of these faults with a secondary that verifies no reference.
    TrustReferences,
    /// Do not record writes in the dirty bitmap.
    #[cfg(test)]
    SkipDirtyBitmap,
    /// Trust the bitmaps of two disk replicas with the same ID, although one has returned from a snapshot.
    #[cfg(test)]
    IgnoreSyncPoints,
    /// Treat the disk replicas as equal after the secondary has disconnected.
    ClearBitmapWithoutPeer,
    /// Do not send the disk blocks that are still dirty at the first checkpoint.
    #[cfg(test)]
    ForgetRest,
    /// Do not add the writes of a checkpoint to the secondary's change record.
    SkipCommittedChanges,
    /// Accept frames out of sequence.
    AnySequence,
    /// Accept frames from other connections.
    AnySession,
    /// Accept a transaction of any epoch as the next one.
    AnyEpoch,
    /// Send pages before dirty tracking covers them.
    CaptureUntracked,
    /// Release acknowledged packets before the preceding disk writes are stored.
    ReleaseBeforeStored,
    /// Do not replay the last epoch's disk writes at promotion.
    ForgetWrites,
    /// Release output without an ack after a switchover, although the source keeps a replica.
    IgnoreSourceReplica,
    /// Change the secondary's drive before it has a checkpoint of the guest with that drive.
    ReplaceBeforeCheckpoint,
    /// Use a connection whose handshake described the drives before a change.
    KeepStaleHandshake,
    /// Match a candidate whose bytes differ from the follower's.
    MatchDifferentBytes,
    /// Offer candidates after a flush under `flush=strict`.
    MatchAfterFlush,
    /// Compare with output that the follower sent before its rollback.
    KeepFollowerOutput,
    /// Do not restore the pages that the follower has changed.
    SkipFollowerPages,
    /// Do not restore the pages that a checkpoint has changed by deltas.
    SkipCheckpointPages,
    /// Run the follower before the disk replicas have its checkpoint.
    FollowBeforeStored,
    /// Roll the follower back although no checkpoint covers its matches.
    RestoreWhileAhead,
    /// Promote the replica although output has matched since its checkpoint.
    PromoteCheckpointWhileAhead,
    /// Promote the replica if the follower has failed after a match.
    PromoteWithoutFollower,
    /// Promote the follower although a later checkpoint exists.
    StayAhead,
    /// Let the scrub compare a page whose checkpoint is not acknowledged.
    ScrubPagesInFlight,
    /// Report a page that differed only while the guest ran.
    ReportSuspects,
}

#[cfg(test)]
thread_local! {
    /// The fault injected in this thread.
    pub(crate) static INJECTED: std::cell::Cell<Option<Fault>> = const { std::cell::Cell::new(None) };
}

/// Returns whether `fault` is injected.
#[cfg(test)]
pub(crate) fn is_injected(fault: Fault) -> bool {
    INJECTED.get() == Some(fault)
}

/// Always false outside tests.
#[cfg(not(test))]
pub(crate) const fn is_injected(_: Fault) -> bool {
    false
}

/// Returns `provoked` if `fault` is injected, otherwise `usually`. The simulator uses this to raise the probability of the
/// rare condition that exposes the fault.
#[cfg(test)]
pub(crate) fn rarely<T>(usually: T, fault: Fault, provoked: T) -> T {
    if is_injected(fault) {
        provoked
    } else {
        usually
    }
}
