//! The transitions of the witness model.

use super::super::state::Node;
use super::faults::Fault;
use super::state::Basis;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Task(Node, Task),
    /// The fence device powers the node off.
    Fence(Node),
    Repair(Repair),
    Fault(Node, Fault),
}

/// A step of a node's supervisor, engine or cluster software.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Task {
    Offer,
    Bind,
    Arm,
    Retire,
    Release(Consent),
    /// The node misses the peer's earlier attribute values.
    ReadLatest,
    Clear(Basis),
    Write,
    Run,
    Merge,
    Announce,
    AcknowledgeOutdate,
    DropStaleCopy,
    Connect,
    Complete,
    TimeOutLink,
    TimeOutPromotion,
    DetectLoss,
    Join,
    TakeVote,
    Start,
    ColdStart,
    RestartSupervisor,
}

impl Task {
    pub const ALL: [Self; 26] = [
        Self::Offer,
        Self::Bind,
        Self::Arm,
        Self::Retire,
        Self::Release(Consent::Record),
        Self::Release(Consent::NodeState),
        Self::Release(Consent::NewEngine),
        Self::ReadLatest,
        Self::Clear(Basis::Proof),
        Self::Clear(Basis::Grant),
        Self::Write,
        Self::Run,
        Self::Merge,
        Self::Announce,
        Self::AcknowledgeOutdate,
        Self::DropStaleCopy,
        Self::Connect,
        Self::Complete,
        Self::TimeOutLink,
        Self::TimeOutPromotion,
        Self::DetectLoss,
        Self::Join,
        Self::TakeVote,
        Self::Start,
        Self::ColdStart,
        Self::RestartSupervisor,
    ];
}

/// The evidence that the peer has not used the ticket and never will.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consent {
    /// The peer has retired the ticket, or has another one for the same generation.
    Record,
    /// The peer is still in the ticket's generation, and has neither guest nor replica.
    NodeState,
    /// Another engine instance has acknowledged a new replica.
    NewEngine,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repair {
    Links,
    /// Only the links to the third machine return.
    ThirdMachineLinks,
    Witness,
    Fencing,
    /// A node that hangs continues, and one that is powered off boots.
    Node(Node),
}

impl Repair {
    pub const ALL: [Self; 5] = [
        Self::Links,
        Self::Witness,
        Self::Fencing,
        Self::Node(0),
        Self::Node(1),
    ];
}
