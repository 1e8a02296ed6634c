//! Mock engine ports for fuzzing: guest memory, a scripted connection and a manual clock.

mod guest;
mod host;
mod pauses;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;
use std::rc::Rc;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use kemari_engine::checkpoint::Statistics;
use kemari_engine::control::{EventSender, PendingCommand, SharedStatus};
use kemari_engine::disk::{
    DiskReplicas, OtherHolders, Storage, TakeOverError, WritebackError, Writes,
};
use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::Kind;
use kemari_engine::guest::{Platform, Ram, Standby};
use kemari_engine::limits::Sizes;
use kemari_engine::link::{Accept, IncomingPeer, Opened, Transport};
use kemari_engine::release::{Acked, Egress, Solo};
use kemari_engine::role::{Engine, LinkRevisions, Ports};
use kemari_engine::run::first_status;
use kemari_engine::spec::Spec;
use kemari_engine::support::alive::Alive;
use kemari_engine::support::clock::Clock;
use kemari_engine::wire::{FrameReader, limits};
use uuid::Uuid;

pub use self::guest::{GuestModel, MockGuest, SaveFailure};
pub use self::host::MockPorts;

/// A fixed key lets a seed contain valid references.
pub const REFERENCE_KEY: [u8; 16] = [0x5a; 16];

/// Pages of the guest.
pub const PAGES: usize = 32;
/// Maximum device state size for a test restore.
pub const STATE_MAX_BYTES: usize = 16 << 10;
/// Well above the largest frame that a target generates.
pub const READER_BYTES: usize = 256 << 10;

/// Bytes that the peer drains from a full connection per wait.
const READ_BYTES: usize = 1 << 10;

/// Guest RAM.
#[derive(Clone)]
pub struct MockRam(pub Rc<RefCell<Vec<u8>>>);

impl MockRam {
    pub fn new() -> Self {
        Self(Rc::new(RefCell::new(vec![0; PAGES * limits::PAGE_BYTES])))
    }
}

impl Ram for MockRam {
    fn bytes(&self) -> usize {
        self.0.borrow().len()
    }
    fn copy_out(&self, offset: usize, into: &mut [u8]) {
        into.copy_from_slice(&self.0.borrow()[offset..offset + into.len()]);
    }
    fn copy_in(&mut self, offset: usize, from: &[u8]) {
        self.0.borrow_mut()[offset..offset + from.len()].copy_from_slice(from);
    }
    fn zero(&mut self, offset: usize, bytes: usize) {
        self.0.borrow_mut()[offset..offset + bytes].fill(0);
    }
}

/// An idle disk. As with a real disk, an epoch without writes allocates nothing.
pub struct IdleDisk(Arc<Writes>);

/// Size of the mock disk.
pub const DISK_BYTES: u64 = 1 << 20;

impl IdleDisk {
    pub fn new() -> Self {
        Self(Arc::new(Writes::new(1)))
    }
}

/// The disk is not replicated.
impl DiskReplicas for IdleDisk {}

impl Storage for IdleDisk {
    fn sizes(&self) -> Vec<u64> {
        vec![DISK_BYTES]
    }
    fn are_consistent(&self) -> bool {
        true
    }

    fn take_over(&self, _: &Writes, _: OtherHolders) -> Result<(), TakeOverError> {
        Ok(())
    }
    fn close(&self) {}
    fn hold(&self) {}
    fn seal(&self, _: u64) -> Arc<Writes> {
        Arc::clone(&self.0)
    }
    fn unseal(&self) {}
    fn start_writeback(&self, _: &Acked) {}
    fn enable_write_through(&self, _: &Solo) {}
    fn is_settled(&self) -> bool {
        true
    }
    fn take_writeback_error(&self) -> Option<WritebackError> {
        None
    }
    fn buffered_bytes(&self) -> usize {
        0
    }
    fn has_buffered_writes(&self) -> bool {
        false
    }
    fn wants_checkpoint(&self) -> bool {
        false
    }
    fn set_unbounded(&self, _: bool) {}
}

/// A clock that advances only on request. Clones share the same time.
#[derive(Clone)]
pub struct ManualClock(Rc<Cell<Duration>>, Instant);

impl ManualClock {
    pub fn new() -> Self {
        Self(Rc::default(), Instant::now())
    }
    pub fn pass(&self, time: Duration) {
        self.0.set(self.0.get() + time);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Instant {
        self.1 + self.0.get()
    }
    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000) + self.0.get()
    }
}

/// A standby QEMU that always fails to start.
pub struct NoStandby;

impl<V, T> Standby<V, T> for NoStandby {
    fn outcome(&mut self) -> Option<Result<(), String>> {
        Some(Err("no standby QEMU is available".to_owned()))
    }
    fn into_parts(self) -> (V, T) {
        unreachable!("no standby QEMU is available")
    }
}

/// An in-memory connection with an inbound and an outbound buffer.
#[derive(Clone, Default)]
pub struct Wire {
    pub inbound: Rc<RefCell<VecDeque<u8>>>,
    pub outbound: Rc<RefCell<Vec<u8>>>,
    /// Free space in the send buffer, or `None` for no limit.
    pub room: Rc<Cell<Option<usize>>>,
}

impl Read for Wire {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.inbound.borrow_mut().read(into)? {
            0 => Err(ErrorKind::WouldBlock.into()),
            bytes => Ok(bytes),
        }
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = self.room.get().unwrap_or(usize::MAX).min(bytes.len());
        if taken == 0 {
            return Err(ErrorKind::WouldBlock.into());
        }
        self.room.set(self.room.get().map(|room| room - taken));
        self.outbound.borrow_mut().write(&bytes[..taken])
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Transport for Wire {
    fn wait_writable(&mut self, _: Duration) -> io::Result<()> {
        // The peer drains some data during each wait.
        self.room.set(self.room.get().map(|room| room + READ_BYTES));
        Ok(())
    }
    fn wants_write(&self) -> bool {
        false
    }
}

impl Wire {
    /// Wraps this transport as an established connection.
    pub fn opened(&self, reader: FrameReader) -> Opened<Self> {
        Opened::with_reader(self.clone(), reader)
    }
}

/// A listener that accepts one primary.
pub struct OneShotListener(pub Option<IncomingPeer<Wire>>);

impl Accept<Wire> for OneShotListener {
    fn caller(&mut self) -> Option<IncomingPeer<Wire>> {
        self.0.take()
    }
}

/// The golden engine specification.
pub fn spec() -> Spec {
    static GOLDEN: OnceLock<Spec> = OnceLock::new();
    let golden = include_bytes!("../../../../test/contract/spec/engine.json");
    let mut spec = GOLDEN
        .get_or_init(|| {
            Spec::parse(golden, Path::new("engine.json")).expect("parse the golden file")
        })
        .clone();
    // No supervisor exists to approve a replica.
    spec.supervisor = None;
    spec
}

/// Builds an engine on the given ports.
pub fn engine<P>(
    (ports, device, dialer): (P, P::Device, P::Dialer),
    clock: &ManualClock,
    commands: Receiver<PendingCommand>,
    caller: Option<IncomingPeer<Wire>>,
) -> Engine<P>
where
    P: Ports<Clock = ManualClock, Transport = Wire, Accept = OneShotListener>,
{
    let (spec, id) = (spec(), Uuid::nil());
    let platform = Platform::of(Accel::Tcg, Kind::PageTables);
    Engine {
        tuning: spec.tuning,
        id,
        ports,
        clock: clock.clone(),
        kernel: "fuzzed".to_owned(),
        sizes: Sizes {
            staging_pages: 4,
            staging_kept: Duration::from_millis(20),
            device_state_bytes: STATE_MAX_BYTES,
            delta_cache_pages: 4,
            initial_sync_chunk_pages: 4,
            assembly_bytes: 1 << 12,
            // The primary's oracle awaits one ack at a time. The simulator covers two.
            distant_acks: u32::MAX,
            scrub_pages: 4,
            batch_pages: 2,
            growth_step_bytes: 1 << 12,
            scattered_pages: 2,
            pre_copy_pages: 2,
            bulk_bytes: 64,
            window_blocks: 3,
        },
        shared_status: SharedStatus::new(first_status(&spec, id, &platform, 1), Alive::default()),
        events: EventSender::discarding().expect("create the event sender"),
        commands,
        egress: Egress::new(device),
        dialer,
        listener: OneShotListener(caller),
        statistics: Statistics::new(),
        promotion: None,
        failed_guest: None,
        outdated_through: 0,
        accepted_generations: 0..=u64::MAX,
        link_revisions: LinkRevisions::default(),
        spec,
    }
}
