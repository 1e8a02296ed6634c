//! The state of the nodes, and what the checker knows about the shared disk.

pub type Node = usize;

pub const NODES_MAX: usize = 3;

/// An era has room for the generations of the longest search.
pub const ERA_GENERATIONS: u8 = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Presence {
    Online,
    /// The node has left the membership, and is not fenced yet.
    Lost,
    Fenced,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Promotion {
    Idle,
    Created,
    Recorded { has_journal: bool },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Guest {
    None,
    /// Holds the replica's generation.
    Replica(u8, Promotion),
    /// A primary that writes only after its replica's acks. It is frozen without them.
    Primary,
    /// An unprotected guest that writes to its journal.
    Journaled,
    /// An unprotected guest that writes to the shared disk.
    Solo,
}

/// The witness's ticket. A promotion uses it when it records its generation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Ticket {
    Open,
    Granted(Node),
    Used(Node),
}

/// A journal file. Only the checker knows these fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct File {
    /// The generation of the replica from which it began.
    pub origin: u8,
    /// The shared disk has newer writes.
    pub is_stale: bool,
    /// The nodes that ran or replicated the guest of those writes, and still have their state.
    pub known_to: [bool; NODES_MAX],
    /// The current constraint belongs to the node that made those writes.
    pub is_known_to_cib: bool,
    /// The operator has vouched wrongly, and nothing in reach showed that.
    pub is_vouched_for: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub struct Host {
    pub presence: Presence,
    pub guest: Guest,
    /// The shared disk has writes that the guest's memory does not know of.
    pub is_behind_disk: bool,
    pub generation: u8,
    /// The node ran the guest last and left no replica. It may boot while one peer is absent.
    pub ran_last: bool,
    pub is_forced: bool,
    /// The key `journal` in `state.json`.
    pub key: Option<u8>,
    pub file: Option<File>,
    /// The generation in the attribute `kemari-old-primary-RESOURCE`.
    pub stayed_since: Option<u8>,
    /// Otherwise the node's own CIB has no constraint.
    pub has_latest_cib: bool,
}

impl Host {
    pub const SPARE: Self = Self {
        presence: Presence::Online,
        guest: Guest::None,
        is_behind_disk: false,
        generation: 0,
        ran_last: false,
        is_forced: false,
        key: None,
        file: None,
        stayed_since: None,
        has_latest_cib: true,
    };

    pub fn is_online(&self) -> bool {
        self.presence == Presence::Online
    }

    pub fn end_guest(&mut self) {
        (self.guest, self.is_behind_disk) = (Guest::None, false);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Constraint {
    pub owner: Node,
    pub generation: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct State {
    /// In a cluster of two nodes, the third stays fenced.
    pub hosts: [Host; NODES_MAX],
    pub ticket: Ticket,
    pub constraint: Option<Constraint>,
    /// The node whose journal alone has confirmed writes, unless the operator has given them up.
    pub pending: Option<Node>,
    pub has_merged_stale_file: bool,
    /// A node has lost `state.json`.
    pub has_node_forgotten: bool,
    pub eras: u8,
    pub events: u8,
}

impl State {
    pub fn find(&self, is_it: impl Fn(&Host) -> bool) -> Option<Node> {
        self.hosts.iter().position(is_it)
    }

    pub fn online(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| host.is_online())
    }

    pub fn replica(&self) -> Option<Node> {
        self.find(|host| matches!(host.guest, Guest::Replica(..)))
    }

    /// Whether every node is known to have neither guest nor replica.
    pub fn is_at_rest(&self) -> bool {
        self.hosts.iter().all(|host| host.guest == Guest::None)
    }

    /// The constraint in the CIB of the online nodes.
    pub fn visible_constraint(&self) -> Option<Constraint> {
        (self.constraint).filter(|_| self.online().any(|host| host.has_latest_cib))
    }

    /// Whether an online node or the CIB has a trace of the writes that made `file` stale.
    pub fn shows_writes_after(&self, file: File) -> bool {
        let mut hosts = self.hosts.iter().zip(file.known_to);
        hosts.any(|(host, knows)| knows && host.is_online())
            || (file.is_known_to_cib && self.visible_constraint().is_some())
    }

    pub fn set_constraint(&mut self, constraint: Option<Constraint>) {
        self.constraint = constraint;
        for host in &mut self.hosts {
            host.has_latest_cib = host.is_online() || constraint.is_none();
        }
        self.files().for_each(|file| file.is_known_to_cib = false);
    }

    pub fn claim(&mut self, owner: Node, generation: u8) {
        self.set_constraint(Some(Constraint { owner, generation }));
    }

    /// Records a generation that `node` starts alone.
    pub fn record(&mut self, node: Node, generation: u8) {
        let host = &mut self.hosts[node];
        (host.generation, host.ran_last, host.is_forced) = (generation, true, false);
    }

    pub fn start_era(&mut self) -> u8 {
        self.eras += 1;
        self.eras * ERA_GENERATIONS
    }

    pub fn files(&mut self) -> impl Iterator<Item = &mut File> {
        self.hosts.iter_mut().flat_map(|host| &mut host.file)
    }

    /// `node` writes to the shared disk. `replica` has acknowledged the writes.
    pub fn write_disk(&mut self, node: Node, replica: Option<Node>) {
        let is_owner = self.constraint.is_some_and(|one| one.owner == node);
        for file in self.files() {
            (file.is_stale, file.known_to[node]) = (true, true);
            file.known_to[replica.unwrap_or(node)] = true;
            file.is_known_to_cib |= is_owner;
        }
        for (other, host) in self.hosts.iter_mut().enumerate() {
            host.is_behind_disk |=
                host.guest != Guest::None && other != node && Some(other) != replica;
        }
    }
}
