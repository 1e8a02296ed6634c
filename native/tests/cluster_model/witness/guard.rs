//! The safeguards of the witness protocol. Tests disable them to show that each is needed.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// Quorum does not replace the grant.
    QuorumIsNoGrant,
    /// A bound node needs the grant even if it has proof that its peer is down.
    ProofIsNoGrant,
    /// The witness grants an early claim only if it does not hear the other node.
    WitnessWaitsForSilence,
    /// After the loss of the sync link alone, a primary that is about to be fenced claims no grant.
    LinkLossNeedsNoFencing,
    /// The witness's machine holds the third vote.
    WitnessHoldsVote,
    /// The quorum device prefers a node that has the grant, if it reaches both.
    GrantHolderWinsTie,
    /// A replica with a writable shared disk is not promoted early.
    SharedDiskWaitsForFencing,
    /// A failover journal is merged only once the peer is fenced, or online without a copy.
    MergeNeedsProof,
    /// A primary builds no replica until its failover journal is merged.
    ReplicaWaitsForMerge,
    /// A cold start waits while a lost node is unfenced.
    ColdStartWaitsForFencing,
    /// The new primary announces the guest again once the old primary is gone.
    AnnounceAfterFencing,
    /// A node that retires a ticket stays bound until its peer consents.
    ReleaseNeedsConsent,
    /// A restarted witness grants no earlier ticket.
    UnknownTicketIsRefused,
    /// A node does not trust a ticket after the witness has lost time.
    RevertIsDetected,
    /// The record keeps that knowledge across a supervisor crash.
    RevertIsRecorded,
    /// A bound secondary discards a replica of an older generation than its peer's.
    StaleReplicaIsDiscarded,
    /// That rule applies neither to a switchover target nor while the peer has a replica.
    TargetKeepsGuest,
    /// A bound primary kills a guest of an older generation than its peer's.
    StalePrimaryGivesUp,
    /// After an early promotion, a new engine on that node refuses the old primary.
    OldPrimaryIsRefused,
    /// An interrupted early promotion is repeated, although it has recorded the replica's generation as outdated.
    PromotionIsRepeated,
    /// The primary arms only after the secondary is bound.
    SecondaryBindsFirst,
    /// The secondary arms only after the primary is bound.
    PrimaryArmsFirst,
    /// An offer is valid only for the engine instance that it names.
    OfferNamesEngine,
    /// A primary that has not armed withdraws its offer without consent.
    OfferIsWithdrawn,
    /// A node publishes an offer or a binding only after its node state attribute is current.
    NodeStateIsPublishedFirst,
    /// A node binds or arms only if the peer's node state attribute shows a copy of this generation.
    ArmingChecksNodeState,
    /// A reconnect ends the primary's right to act early.
    PrimaryChecksConnection,
    /// A reconnect ends the secondary's right to act early.
    SecondaryChecksConnection,
    /// A switchover target is not promoted early.
    SwitchoverWaitsForFencing,
    /// A node retires a ticket that the witness has granted if the sync link works again.
    GrantedTicketIsRetired,

    /// A node does not release a ticket once `state.json` has a later generation.
    UsedTicketIsKept,
    /// A replica gives no consent while `state.json` has a generation that an interrupted promotion has written.
    WrittenGenerationBarsConsent,
    /// The peer's consent must name the ticket's generation.
    ConsentNamesGeneration,
    /// A node is released if its peer has lost its copy.
    NodeStateReleases,
    /// A primary is released if another engine instance has acknowledged a new replica.
    NewEngineReleases,
}
