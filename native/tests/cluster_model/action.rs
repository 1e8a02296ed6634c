//! The model's transitions, named after supervisor decisions and Pacemaker operations.

use super::state::{Node, Orphan};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    // The engines.
    Connect,
    Complete,
    TakeAck,
    // The supervisor of a primary, during and after a freeze.
    PlaceConstraint { node: Node },
    ReplaceConstraint { node: Node },
    RequestOutdate { node: Node },
    WithdrawRequest { node: Node },
    WriteSolo { node: Node },
    EnterSolo { node: Node },
    AbandonSolo { node: Node },
    GiveUp { node: Node },
    RemoveConstraint { node: Node },
    // The supervisor of a secondary.
    WriteOutdated { node: Node },
    Outdate { node: Node },
    AcknowledgeOutdate { node: Node },
    TakeOverConstraint { node: Node },
    // Any supervisor persists its engine's state.
    SaveAfter { node: Node },
    // The supervisor of a failed engine, or the stop action.
    DestroyDomain { node: Node },
    // Pacemaker, and the supervisor that it calls.
    AllowPromotion { node: Node },
    WritePromotion { node: Node },
    Promote { node: Node },
    RefusePromotion { node: Node },
    Demote { node: Node },
    WriteDemotion { node: Node },
    // The supervisor of a switchover target, before Pacemaker promotes it.
    WriteEarlyResume { node: Node },
    ResumeEarly { node: Node },
    AbandonEarlyResume { node: Node },
    // The supervisor of a replica, while another action holds Pacemaker up.
    ResumeWhileBusy { node: Node },
    // Pacemaker.
    FindPromoted { node: Node },
    Start { node: Node },
    Stop { node: Node },
    RecordOperation { node: Node },
    Fence { target: Node },
    ConfirmFencing { target: Node },
    PropagateCib,
    // Repairs.
    HealSyncLink,
    HealClusterLink { winner: Node },
    PowerOff { node: Node },
    Reboot { node: Node },
    Join { winner: Node },
    JoinAlone { node: Node },
    RepairFencing,
    Invalidate { node: Node },
    CompleteRestore { node: Node },
    // Failures and administrator commands, limited by `events_max`.
    CutSyncLink,
    CutClusterLink,
    CutBothLinks,
    CrashNode { node: Node },
    CrashEngine { node: Node },
    OrphanGuest { node: Node, orphan: Orphan },
    CrashSupervisor { node: Node },
    CrashCluster { node: Node },
    BreakFencing,
    StopSecondary { node: Node },
    DeferStop { node: Node },
    RequestEarly { node: Node },
    ConfirmWrongly { target: Node },
    PromoteByHand { node: Node },
    SwitchOver { node: Node },
    LoseOffer { node: Node },
    CrashTarget { node: Node },
    LoseAttributes { node: Node },
    HandOver { node: Node },
    ForgetCib { node: Node },
    CutPower,
    UnblockQuorum { node: Node },
    ForceBoot { node: Node },
    TakeSnapshot { node: Node },
    RollBack { node: Node },
    RollBackDisk { node: Node },
    StepClock,
    LoseFileTimes { node: Node },
    WriteDifferentDisks,
    InterruptRestore { node: Node },
}

impl Action {
    /// Whether the supervisor discards a copy by its own decision, as opposed to a failure, a stop or fencing.
    pub fn is_by_supervisor(self) -> bool {
        matches!(
            self,
            Self::GiveUp { .. } | Self::Outdate { .. } | Self::WriteOutdated { .. }
        )
    }
}
