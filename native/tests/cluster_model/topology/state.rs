//! The machines, the links between them, and what Corosync and the quorum device know.

/// A node's index, or `DEVICE`. The index is not the node id.
pub type Machine = usize;
/// One bit for each machine.
pub type Set = u8;

pub const PRIMARY: Machine = 0;
pub const SECONDARY: Machine = 1;
/// The quorum device's host. All lower indices can be nodes.
pub const DEVICE: Machine = 5;

pub const fn only(machine: Machine) -> Set {
    1 << machine
}

pub const fn has(set: Set, machine: Machine) -> bool {
    set & only(machine) != 0
}

pub fn each(set: Set) -> impl Iterator<Item = Machine> {
    (0..=DEVICE).filter(move |&machine| has(set, machine))
}

/// How a second fault took the majority from the grant's holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Setback {
    /// After the grant, the holder lost power or was cut off.
    HolderFailed,
    /// After the grant, a machine whose vote the holder needed lost power or was cut off.
    VoterFailed,
    /// The secondary claimed with quorum, because Corosync had not yet reported the second fault, or a third node's reset.
    QuorumWasStale,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub ticket_host: Machine,
    /// The node with the lowest node id.
    pub lowest: Machine,
    /// The nodes whose cluster stack is stopped. Their witnesses answer.
    pub stopped: Set,
    pub powered: Set,
    /// For each machine, the machines to which no link is cut.
    pub links: [Set; DEVICE + 1],
    /// The nodes whose witness datagrams are lost.
    pub muted: Set,
    /// The machines on which the quorum device's daemon has died: corosync-qnetd, or corosync-qdevice on a node.
    pub deaf: Set,
    /// The nodes that their watchdog has reset.
    pub reset: Set,
    pub faults: u8,

    /// The membership that Corosync last reported on each node.
    pub members: [Set; DEVICE],
    /// The nodes that have set a heuristic.
    pub heuristics: Set,
    /// The nodes whose heuristic passed at its last evaluation.
    pub passed: Set,
    /// The nodes whose connection to the device has not timed out.
    pub clients: Set,
    /// The partition that the device chose last.
    pub active: Set,
    /// The nodes that hold the device's vote.
    pub voted: Set,

    /// Corosync had reported the loss of the secondary when the primary set its heuristic.
    pub is_heuristic_late: bool,
    pub holder: Option<Machine>,
    pub setback: Option<Setback>,
}

impl State {
    /// The nodes that run Corosync.
    pub fn running(&self) -> Set {
        self.powered & !self.stopped & !only(DEVICE)
    }

    /// The machines that `machine` reaches, including itself.
    pub fn reach(&self, machine: Machine) -> Set {
        if has(self.powered, machine) {
            self.links[machine] & self.powered
        } else {
            0
        }
    }

    /// A node that has been reset has no ticket, so it sends no heartbeat.
    pub fn is_heard(&self, node: Machine) -> bool {
        has(
            self.reach(self.ticket_host) & !self.muted & !self.reset,
            node,
        )
    }

    /// The nodes that can connect to the quorum device.
    pub fn callers(&self) -> Set {
        if has(self.deaf, DEVICE) {
            0
        } else {
            self.reach(DEVICE) & self.running() & !self.deaf
        }
    }

    pub fn cut(&mut self, one: Set, other: Set) {
        each(one).for_each(|machine| self.links[machine] &= !other);
        each(other).for_each(|machine| self.links[machine] &= !one);
    }

    pub fn join(&mut self, one: Set, other: Set) {
        each(one).for_each(|machine| self.links[machine] |= other);
        each(other).for_each(|machine| self.links[machine] |= one);
    }
}
