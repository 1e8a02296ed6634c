//! The rules that keep the grant and the quorum on one side. Tests disable them to show what each prevents.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guard {
    /// With a quorum device, only its host issues tickets.
    DeviceHostIssuesTickets,
    /// The primary claims only if it reaches hosts with more than half of all votes.
    PrimaryReachesMajority,
    /// That count includes a node only if it is in the primary's current Corosync membership.
    OnlyMembersCount,
    /// If the device can decide a tie, the primary sets a passing heuristic before it claims.
    PrimaryPassesFirst,
    /// A primary that set the heuristic after Corosync reported the loss of its peer claims only with quorum.
    LateHeuristicNeedsQuorum,
    /// A node removes its heuristic when the guest is protected again or the instance stops.
    StaleHeuristicIsRemoved,
    /// A primary without the grant keeps its heuristic only while the witness reports that it does not hear the peer.
    UnusedHeuristicIsRemoved,
    /// The secondary claims only while its partition has quorum without the primary.
    SecondaryNeedsQuorum,
    /// If the device can decide a tie, the secondary sets a passing heuristic once it runs unprotected.
    SecondaryPassesAfterwards,
    /// So does a primary that runs unprotected because only the sync link has failed.
    UnprotectedPrimaryPasses,
    /// With diskless SBD, the primary claims only while the device votes for it.
    PrimaryHasDeviceVote,
    /// With diskless SBD, the watchdog expires only after Corosync and the device have decided. The timers ensure that.
    WatchdogOutlastsVote,
}
