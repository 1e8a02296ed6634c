//! The safeguards around a failover journal. Tests disable them to show that each is needed.

/// R is the generation of the replica from which the journal began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// The guest resumes only after `state.json` has the key `journal`.
    KeyIsRecorded,
    /// A file without the key is no journal.
    KeyIsRequired,
    /// A promotion without a journal clears the key of an interrupted one.
    PromotionClearsKey,
    /// The supervisor clears the key once the file is gone.
    KeyEndsWithFile,
    /// The merge waits until no other node can have the guest in memory.
    MergeNeedsProof,
    ReplicaWaitsForMerge,
    ReceivingDeletes,
    /// A cold boot waits for the merge.
    ColdBootMerges,
    /// The recovery deletes the journal if a peer reports a generation after R.
    RecoveryChecksPeers,
    /// The recovery waits while another node has a constraint of a generation after R + 1.
    RecoveryChecksConstraint,
    /// A node that leaves the cluster loses the attribute that lets it merge without its peers.
    StayEndsWithMembership,
    /// A node that has left the cluster merges only if every peer has published its state.
    EveryPeerIsAsked,
    /// One of the peers must report R or later. Otherwise the old primary has lost its state.
    OldPrimaryHasState,
    NoBootElsewhere,
    /// `kemari force-boot` checks the online peers as the recovery does.
    ForceChecksPeers,
    /// `kemari force-boot` deletes the journal if another node has a constraint of a generation after R + 1.
    ForceChecksConstraint,
    /// A frozen primary places its constraint of generation R + 1 before it asks for the grant.
    UnusedConstraintIsIgnored,
    /// `kemari force-boot` is refused while a peer with a journal and a newer generation is online.
    ForceYieldsToJournal,
    RestoreDeletes,
}
