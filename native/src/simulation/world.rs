//! State shared by the whole simulation: clock, random number generator, network and oracle.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::{Duration, Instant, SystemTime};

use fastrand::Rng;

use super::machine::{Contents, DiskCopy, EMPTY_DISKS, Machine};
use super::network::Network;
use super::oracle::Oracle;
use crate::checkpoint::Flush;
use crate::support::clock::Clock;
use crate::support::fault::{Fault, is_injected};

/// Maximum number of hosts.
pub(super) const NODES: usize = 3;

/// The first seed whose guest runs protected for many checkpoints.
pub(super) const FIRST_STEADY_SEED: u64 = 300_000;
/// The first seed that aims its faults at downloads.
pub(super) const FIRST_DOWNLOAD_SEED: u64 = 400_000;
/// The first seed that aims its faults at resyncs.
pub(super) const FIRST_RESYNC_SEED: u64 = 500_000;
/// The first seed whose engines use compare mode.
pub(super) const FIRST_COMPARE_SEED: u64 = 1_000_000;

/// The simulated environment for one seed.
pub(super) struct World {
    began: Instant,
    elapsed: Cell<Duration>,
    rng: RefCell<Rng>,
    pub(super) network: RefCell<Network>,
    pub(super) oracle: RefCell<Oracle>,
    /// The current guest on each host.
    machines: [RefCell<Option<Rc<RefCell<Machine>>>>; NODES],
    /// Inbound frames queued on each host's TAP device.
    pub(super) inbound: [RefCell<VecDeque<Vec<u8>>>; NODES],
    /// Shared storage. The last disk is replicated and uses `copies` instead.
    pub(super) stores: RefCell<Contents>,
    pub(super) copies: [RefCell<DiskCopy>; NODES],
    /// The contents of each backup, indexed by its ID.
    pub(super) backups: RefCell<Vec<Contents>>,
    /// The medium with which each host starts a guest.
    pub(super) media: [RefCell<String>; NODES],
    /// Number of hosts.
    pub(super) nodes: usize,
    /// Guest RAM size in pages.
    pub(super) pages: usize,
    /// Set in compare mode, to the fixed `flush` setting. Guests then send TCP and leave the shared disk alone.
    pub(super) compare: Option<Flush>,
    /// Outside compare mode, the guests send mostly TCP, on several connections.
    pub(super) has_connections: bool,
    /// The buffers grow in tiny steps, for which the hosts sometimes have no memory.
    pub(super) lacks_memory: bool,
    /// Fault injection is off. Guests are mostly idle and do not power off.
    pub(super) fault_free: Cell<bool>,
    /// The clock makes no jump that could time a link out.
    pub(super) has_steady_clock: Cell<bool>,
    /// The secondaries offer references.
    pub(super) has_references: Cell<bool>,
    /// Whether to print a trace.
    pub(super) traced: bool,
}

impl World {
    pub(super) fn new(seed: u64, traced: bool) -> Rc<Self> {
        let mut rng = Rng::with_seed(seed);
        let pages = rng.usize(8..40);
        Rc::new(Self {
            began: Instant::now(),
            elapsed: Cell::default(),
            network: RefCell::new(Network::new(&mut rng)),
            rng: RefCell::new(rng),
            oracle: RefCell::new(Oracle::new(traced)),
            machines: Default::default(),
            inbound: Default::default(),
            stores: RefCell::new(EMPTY_DISKS),
            copies: Default::default(),
            backups: RefCell::default(),
            media: Default::default(),
            // Most clusters have two nodes.
            nodes: if seed % 4 == 3
                || is_injected(Fault::DialOtherPeers)
                || is_injected(Fault::AnyBase)
            {
                3
            } else {
                2
            },
            pages,
            compare: (seed >= FIRST_COMPARE_SEED).then_some(if seed.is_multiple_of(3) {
                Flush::Strict
            } else {
                Flush::Memory
            }),
            has_connections: seed % 5 < 2
                || (FIRST_DOWNLOAD_SEED..FIRST_RESYNC_SEED).contains(&seed),
            lacks_memory: seed % 7 == 5,
            fault_free: Cell::new(false),
            has_steady_clock: Cell::new(false),
            has_references: Cell::new(seed % 11 != 10),
            traced,
        })
    }

    /// A random number below `bound`.
    pub(super) fn below(&self, bound: usize) -> usize {
        self.rng.borrow_mut().usize(0..bound)
    }

    /// Returns true with probability `1 / times`.
    pub(super) fn one_in(&self, times: usize) -> bool {
        self.below(times) == 0
    }

    /// Gives direct access to the random number generator.
    pub(super) fn with_rng<T>(&self, ask: impl FnOnce(&mut Rng) -> T) -> T {
        ask(&mut self.rng.borrow_mut())
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.elapsed.get()
    }

    pub(super) fn pass(&self, time: Duration) {
        self.elapsed.set(self.elapsed.get() + time);
    }

    pub(super) fn trace(&self, what: impl FnOnce() -> String) {
        if self.traced {
            println!("{:>12.6} {}", self.elapsed.get().as_secs_f64(), what());
        }
    }

    pub(super) fn machine(&self, node: usize) -> Option<Rc<RefCell<Machine>>> {
        self.machines[node].borrow().clone()
    }

    pub(super) fn put_machine(&self, node: usize, machine: Option<Rc<RefCell<Machine>>>) {
        *self.machines[node].borrow_mut() = machine;
    }

    /// Hosts whose guest runs.
    pub(super) fn running(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.nodes).filter(|&node| {
            let machine = self.machines[node].borrow();
            machine.as_ref().is_some_and(|m| m.borrow().running)
        })
    }
}

/// The simulation's clock.
#[derive(Clone)]
pub(super) struct VirtualClock(pub(super) Rc<World>);

impl Clock for VirtualClock {
    fn now(&self) -> Instant {
        self.0.began + self.0.elapsed()
    }

    fn wall(&self) -> SystemTime {
        // A date in 1970 cannot be confused with the real time.
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000) + self.0.elapsed()
    }
}
