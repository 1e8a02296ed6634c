//! The state of the two nodes, the witness and the links between them.

use super::super::state::{NODES, Node, other};
use super::attributes::{History, NodeState, Published};

/// The number of tickets that records and attributes can name at one time.
pub const TICKETS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Power {
    On,
    /// The node is stopped, as by SIGSTOP, and can continue.
    Hung,
    Off,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Role {
    Stopped,
    Empty,
    Replica,
    /// The target of a switchover whose link failed. The source may or may not have given the guest up.
    Offered,
    HandedOver,
    /// A primary that releases output only after its replica's acks.
    Primary,
    Solo,
}

impl Role {
    pub fn runs_guest(self) -> bool {
        matches!(self, Self::Primary | Self::Solo)
    }

    pub fn has_copy(self) -> bool {
        !matches!(self, Self::Stopped | Self::Empty)
    }

    pub fn is_target(self) -> bool {
        matches!(self, Self::Offered | Self::HandedOver)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Sync {
    Protected,
    /// The node may cold-start while its peer is absent.
    Solo,
    Outdated,
}

/// `state.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Durable {
    pub generation: u8,
    pub sync: Sync,
    pub outdated_through: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Stage {
    Offered,
    Bound,
    Armed,
    Retired,
    Released,
}

/// The node's part of the handshake. It survives a supervisor crash, but not a stop or a reboot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Record {
    pub ticket: u8,
    pub generation: u8,
    pub stage: Stage,
    pub is_same_connection: bool,
    /// The peer still runs the engine instance for which the primary made the offer.
    pub is_same_peer: bool,
    /// The witness has lost no time since the node's first contact.
    pub is_trusted: bool,
}

/// Why a node may run the guest without its peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Basis {
    /// The peer is fenced, stopped, demoted or outdated. A bound node also has the grant.
    Proof,
    /// The grant alone.
    Grant,
}

/// The supervisor's progress towards running the guest without its peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    Idle,
    Cleared(Basis),
    /// Also holds the earlier `state.json`, which the supervisor restores if the engine refuses.
    Written(Basis, Durable),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Host {
    pub power: Power,
    pub role: Role,
    /// The generation of the engine's copy, or 0.
    pub generation: u8,
    /// The engine refuses a primary up to this generation.
    pub refuses_through: u8,
    /// The copy and the disks cover all released output.
    pub is_current: bool,
    pub durable: Durable,
    /// A failover journal holds writes that the shared disk lacks.
    pub has_journal: bool,
    pub record: Option<Record>,
    pub step: Step,
    /// The sync link has reconnected since `step` began.
    pub is_step_obsolete: bool,
    pub has_supervisor: bool,
    pub is_fenced: bool,
    pub is_to_be_fenced: bool,
    pub node_states: History<NodeState>,
    pub records: History<Option<Published>>,
}

impl Host {
    fn new(role: Role) -> Self {
        Self {
            power: Power::On,
            role,
            generation: 1,
            refuses_through: 0,
            is_current: true,
            durable: Durable {
                generation: 1,
                sync: Sync::Protected,
                outdated_through: 0,
            },
            has_journal: false,
            record: None,
            step: Step::Idle,
            is_step_obsolete: false,
            has_supervisor: true,
            is_fenced: false,
            is_to_be_fenced: false,
            node_states: History::EMPTY,
            records: History::EMPTY,
        }
    }

    /// The record, if it binds this node.
    pub fn binding(&self) -> Option<Record> {
        (self.record)
            .filter(|record| matches!(record.stage, Stage::Bound | Stage::Armed | Stage::Retired))
    }

    pub fn is_at(&self, stage: Stage) -> bool {
        self.record.is_some_and(|record| record.stage == stage)
    }
}

/// The witness's memory of a ticket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Ticket {
    Unknown,
    Open,
    Granted(u8),
}

impl Ticket {
    pub fn granted_to(node: Node) -> Self {
        Self::Granted(u8::from(node == 1))
    }
}

/// `true` means that the link works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Links {
    pub sync: bool,
    /// Corosync between the two nodes.
    pub cluster: bool,
    pub witness: [bool; 2],
    /// Corosync or the quorum device, from each node to the third machine.
    pub vote: [bool; 2],
}

impl Links {
    pub const WORKING: Self = Self {
        sync: true,
        cluster: true,
        witness: [true; 2],
        vote: [true; 2],
    };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct State {
    pub hosts: [Host; 2],
    pub links: Links,
    /// The sync link's connection exists. It may be silent.
    pub is_connected: bool,
    /// The primary's engine has received an outdate notice.
    pub has_outdate_notice: bool,
    /// Corosync has not reported a loss.
    pub are_members: bool,
    /// The node that has the third vote while the nodes are apart.
    pub vote: Option<u8>,
    pub fencing_works: bool,
    /// The parameter `witness` is set.
    pub has_witness: bool,
    pub witness_answers: bool,
    pub tickets: [Ticket; TICKETS],
    /// The old primary may have released a packet late, so that the switch has learnt its port.
    pub is_misdirected: bool,
    pub faults: u8,
}

impl State {
    /// A protected pair that has not armed yet.
    pub fn protected(has_witness: bool) -> Self {
        Self {
            hosts: [Host::new(Role::Primary), Host::new(Role::Replica)],
            links: Links::WORKING,
            is_connected: true,
            has_outdate_notice: false,
            are_members: true,
            vote: None,
            fencing_works: true,
            has_witness,
            witness_answers: true,
            tickets: [Ticket::Unknown; TICKETS],
            is_misdirected: false,
            faults: 0,
        }
    }

    pub fn is_running(&self, node: Node) -> bool {
        self.hosts[node].power == Power::On
    }

    pub fn are_running(&self) -> bool {
        NODES.into_iter().all(|node| self.is_running(node))
    }

    /// Whether the node's supervisor can begin an operation.
    pub fn is_idle(&self, node: Node) -> bool {
        let host = &self.hosts[node];
        self.is_running(node) && host.has_supervisor && host.step == Step::Idle
    }

    pub fn is_link_alive(&self) -> bool {
        self.is_connected && self.links.sync && self.are_running()
    }

    /// Whether `node` is a primary that receives acks.
    pub fn is_protected(&self, node: Node) -> bool {
        let (host, peer) = (&self.hosts[node], &self.hosts[other(node)]);
        self.is_link_alive()
            && (host.role, peer.role) == (Role::Primary, Role::Replica)
            && host.generation == peer.generation
    }

    pub fn has_protection(&self) -> bool {
        NODES.into_iter().any(|node| self.is_protected(node))
    }

    pub fn releases(&self, node: Node) -> bool {
        self.hosts[node].role == Role::Solo || self.is_protected(node)
    }

    /// What the witness answers about the node's ticket, if the node gets an answer and trusts it.
    pub fn ticket_of(&self, node: Node) -> Option<Ticket> {
        let record = self.hosts[node].record.filter(|record| record.is_trusted)?;
        (self.reaches_witness(node)).then_some(self.tickets[usize::from(record.ticket)])
    }

    pub fn reaches_witness(&self, node: Node) -> bool {
        self.witness_answers && self.links.witness[node]
    }

    /// Whether the witness receives the node's heartbeats for `ticket`.
    pub fn is_heard(&self, node: Node, ticket: u8) -> bool {
        let host = &self.hosts[node];
        let sends = |record: Record| record.ticket == ticket && record.stage != Stage::Released;
        self.is_running(node)
            && host.has_supervisor
            && host.record.is_some_and(sends)
            && self.reaches_witness(node)
    }

    /// Which tickets a record or an attribute names. Only the others may stand for a new random id.
    pub fn named_tickets(&self) -> [bool; TICKETS] {
        let mut named = [false; TICKETS];
        for host in &self.hosts {
            let published = host.records.values().flatten().map(|one| one.ticket);
            for ticket in published.chain(host.record.map(|record| record.ticket)) {
                named[usize::from(ticket)] = true;
            }
        }
        named
    }

    pub fn forget_unused_tickets(&mut self) {
        let named = self.named_tickets();
        for (ticket, is_named) in self.tickets.iter_mut().zip(named) {
            if !is_named {
                *ticket = Ticket::Unknown;
            }
        }
    }
}
