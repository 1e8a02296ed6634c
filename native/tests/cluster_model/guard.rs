//! The protocol's safeguards. Tests disable them to show that each is needed.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The primary places the constraint before it requests an outdate or accepts any proof.
    ConstraintBeforeRequest,
    /// A node without quorum makes no decision from its local CIB copy.
    Quorum,
    /// The CIB is read from the DC.
    EvidenceFromDc,
    /// A node counts as fenced only if the fencing history confirms it.
    FencingIsRemembered,
    /// An operation counts as pending from the moment that it begins.
    PendingIsRecorded,
    /// A frozen primary enters solo only if the peer is outdated, fenced or stopped.
    ProofBeforeSolo,
    /// The outdate acknowledgement must name the frozen generation.
    AckMatchesGeneration,
    /// The outdate acknowledgement must answer a request from this engine instance.
    AckMatchesNonce,
    /// The supervisor rechecks quorum between writing `state.json` and commanding the engine.
    QuorumRecheck,
    /// A frozen primary terminates if the peer owns a newer constraint or runs a later generation.
    YieldToNewerConstraint,
    /// A new connection invalidates a proof, because it may have built a new replica.
    ProofOfAllConnections,
    /// A primary removes constraints only while it is protected.
    ConstraintStaysUntilAck,
    /// A secondary without a complete replica publishes the promotion score -INFINITY.
    BanWithoutReplica,
    /// A running guest has its generation in `kemari-generation`, as a replica has.
    RunningGuestHasGeneration,
    /// A secondary drops its replica only for a live requester. A dead node's request stays visible for a while.
    RequesterIsAlive,
    /// A secondary does not acknowledge an outdate request that is older than its replica.
    StaleRequestIsIgnored,
    /// A primary that loses its guest withdraws its outdate request, because the replica is now the last copy.
    WithdrawOnGuestLoss,
    /// The secondary persists the outdated state before it acknowledges the request.
    PersistBeforeAck,
    /// The engine drops the replica before the secondary acknowledges the request.
    DropBeforeAck,
    /// The engine drops the replica and rejects its generation before the outdated state is persisted.
    DropBeforePersist,
    /// An engine rejects a primary whose generation is recorded as outdated.
    OutdatedIsNotAcked,
    /// An outdated replica is never promoted.
    OutdatedIsNotPromoted,
    /// A connected replica is never marked outdated.
    OnlyWithoutLink,
    /// A switchover target keeps the guest despite an earlier outdate request from the source.
    TargetKeepsGuest,
    /// A node takes over a constraint only if its owner is fenced.
    TakeOverOfFencedOnly,
    /// A node takes over a constraint only if its own replica is not outdated.
    TakeOverIfNotOutdated,
    /// A node takes over a constraint only for the generation directly after its replica's.
    TakeOverOfNextOnly,
    /// A constraint for a generation that never started is removed, because it would block all promotions.
    UnstartedIsRemoved,
    /// While the owner runs the resource, only the owner or a node with a replica removes such a constraint.
    UnstartedRemovedByOwner,
    /// An idle owner's constraint is removed only if the owner never persisted that generation.
    RemoveUnstartedOnly,
    /// Before a promotion, the supervisor itself verifies that the peer is fenced, demoted or stopped.
    PromotionNeedsProof,
    /// A node's report that it runs the guest overrides its operation history.
    PrimaryIsBelieved,
    /// A switchover source that keeps a replica assumes that the target will resume the guest.
    TargetHasPriority,
    /// The target of an interrupted switchover assumes that the source has kept a replica.
    OfferImpliesReplica,
    /// A newer constraint owned by the peer forbids promotion.
    PeerConstraintBarsPromotion,
    /// A node rechecks the cluster state after it has placed its constraint.
    RecheckAfterConstraint,
    /// Demote returns only after the outdated state is persisted.
    PersistBeforeDemoteReturns,
    /// Only a switchover target resumes the guest before Pacemaker promotes it.
    EarlyResumeOnTargetOnly,
    /// A guest that resumed early gets no new replica until promotion. The peer would treat the Unpromoted role as proof.
    PromotedBeforeReplica,
    /// A rebooted node that is alone waits for the other.
    WaitForAll,
    /// A cold start requires the persistent state of both nodes, or the right to boot alone.
    NodeStateBeforeColdStart,
    /// No cold start while the other node has a complete replica.
    ReplicaBeforeColdStart,
    /// The first checkpoint waits until the primary has durably given up its right to boot alone.
    PersistBeforeReplica,
    /// A persisted generation that never started is rolled back before a replica exists. Promoting the replica would reuse
    /// it.
    UnstartedRollsBack,
    /// `boot_elsewhere` requires a peer that is fenced, or is a member without a copy.
    GoneBeforeBootElsewhere,
    /// Placing a constraint is a compare-and-swap against the one seen during the check.
    ConstraintCompareAndSwap,
    /// A node places a constraint before a cold start. If two nodes race, the first wins.
    ConstraintBeforeColdStart,
    /// Any constraint owned by the peer forbids a cold start.
    PeerConstraintBarsColdStart,
    /// No node boots the guest for the first time while the peer has other data.
    CompareAtFirstStart,
    /// A forced boot starts a new era, which outranks every generation of the absent node.
    ForceStartsEra,
    /// A forced boot raises `admin_epoch`, so that the returning node adopts its CIB.
    ForcedCibWins,
    /// A node with data refuses a primary of another era, unless the forced disks include its generation.
    OtherEraIsRefused,
    /// A node whose sync points show a rollback does not boot the guest, and gives up its right to boot alone.
    BehindDoesNotBoot,
    /// The engine refuses a resync from a primary whose sync points show a rollback.
    NewerDiskIsKept,
    /// An engine compares the sample with the disk at its start.
    SampleAtStart,
    /// A node whose disk alone has gone back does not boot the guest, even if its peer is absent.
    RolledBackDoesNotBoot,
    /// Neither node boots the guest if the one that is behind has run it since.
    ChoiceAfterLoneBoot,
    /// Points are counters. Release 0.8.0 takes them from the clock, so a point in the future hides each later boot.
    PointsAreCounters,
    /// The boots show whether a node has run the guest. Release 0.8.0 compares a file time with the peer's common point.
    BootsShowRun,
    /// A constraint from before a forced boot is removed.
    SupersededIsRemoved,
    /// The constraint of an unfinished restore stays, even with `boot_elsewhere`.
    RestoreKeepsConstraint,
    /// Stop and demote destroy a Xen domain that has outlived its engine.
    StopDestroysDomain,
    /// They fail unless Xen confirms that the domain is gone.
    StopVerifiesDomain,
    /// After an early resume, the node state attribute reports a primary until the domain is gone.
    OrphanIsReported,
    /// A node reports its guest as dead only after it has verified that nothing of the guest remains.
    DeadGuestIsVerified,
    /// The stop action deletes that report.
    StopWithdrawsDeadGuest,
    /// A recorded stop does not permit solo while that node reports a copy of the guest.
    KeptCopyIsBelieved,
}
