//! A fault-injecting proxy for the replication link.

mod carry;
mod fault;
mod frame;

use std::collections::HashSet;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kemari_engine::link::Key;

use self::carry::carry;
use self::fault::Trap;
use self::frame::Carried;
use super::outputs::Outputs;
use super::{eventually, key};

pub use self::fault::Fault;

// Tests set these flags independently.
#[allow(clippy::struct_excessive_bools)]
#[derive(Default)]
struct State {
    over: bool,
    /// Reject new connections.
    closed: bool,
    /// The first epoch whose ack is dropped.
    withhold_acks: Option<u64>,
    outputs: Outputs,
    withhold_handover_ack: bool,
    /// The power-off message to drop.
    withhold_end: Option<End>,
    hushed: bool,
    bytes_per_second: Option<u32>,
    trap: Option<Trap>,
    /// The epoch whose first frame waits at the trap.
    trapped: Option<u64>,
    release: bool,
    spoiled: usize,
    last_ack: u64,
    withheld: usize,
    baselines: usize,
    carried: Carried,
    heartbeats: usize,
    acks: usize,
    offered: bool,
    connections: Vec<TcpStream>,
}

/// A message of the guest power-off exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// The primary's notification.
    Told,
    /// The secondary's acknowledgement.
    Acknowledged,
}

struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("the proxy's state")
    }

    fn wait_while_hushed(&self) {
        let mut state = self.lock();
        while state.hushed && !state.over {
            state = self.changed.wait(state).expect("the proxy's state");
        }
    }
}

/// A proxy in front of one engine.
pub struct Proxy {
    shared: Arc<Shared>,
    doorkeeper: Option<JoinHandle<()>>,
}

impl Proxy {
    /// In front of node 1 or 2.
    pub fn before(node: u8) -> Self {
        let listener =
            TcpListener::bind(format!("10.77.2.1{node}:7900")).expect("the proxy's port");
        listener.set_nonblocking(true).expect("nonblocking");
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let key = Key::read(&key::of_this_lab()).expect("the lab's key");
        let doorkeeper = thread::spawn({
            let shared = Arc::clone(&shared);
            move || keep_door(&listener, &format!("10.77.2.{node}:7900"), &key, &shared)
        });
        Self {
            shared,
            doorkeeper: Some(doorkeeper),
        }
    }

    /// Breaks all connections and lets none through until [`Proxy::heal`].
    pub fn cut(&self) {
        let mut state = self.shared.lock();
        state.closed = true;
        sever(&mut state);
    }

    /// Lets new connections through.
    pub fn open_door(&self) {
        self.shared.lock().closed = false;
    }

    /// Removes the rate limit.
    pub fn heal_pace(&self) {
        self.shared.lock().bytes_per_second = None;
    }

    /// Clears all faults.
    pub fn heal(&self) {
        let mut state = self.shared.lock();
        (
            state.closed,
            state.withhold_acks,
            state.withhold_handover_ack,
        ) = (false, None, false);
        (state.bytes_per_second, state.trap, state.release) = (None, None, true);
        state.withhold_end = None;
        // Close connections that have lost a frame or timed out.
        if state.withheld > 0 || std::mem::take(&mut state.hushed) {
            sever(&mut state);
            state.withheld = 0;
        }
        self.shared.changed.notify_all();
    }

    /// Stops forwarding in both directions without closing connections. Rejects new connections.
    pub fn hush(&self) {
        let mut state = self.shared.lock();
        (state.hushed, state.closed) = (true, true);
    }

    /// Heartbeats forwarded in both directions.
    pub fn heartbeats(&self) -> usize {
        self.shared.lock().heartbeats
    }

    /// Number of acks forwarded.
    pub fn acks(&self) -> usize {
        self.shared.lock().acks
    }

    /// Forwards `after` more acks and drops the rest. Still forwards data, but rejects new connections. Returns the
    /// last epoch whose ack is forwarded.
    pub fn withhold_acks(&self, after: u64) -> u64 {
        let mut state = self.shared.lock();
        let last = state.last_ack + after;
        (state.withhold_acks, state.closed) = (Some(last + 1), true);
        last
    }

    /// Replicated guest frames whose ack has not reached the primary. Requires compression to be off.
    pub fn withheld_outputs(&self) -> HashSet<Vec<u8>> {
        self.shared.lock().outputs.withheld()
    }

    /// Acks that were not delivered since the last heal.
    pub fn withheld(&self) -> usize {
        self.shared.lock().withheld
    }

    /// Drops the secondary's switchover acknowledgement.
    pub fn withhold_handover_ack(&self) {
        self.shared.lock().withhold_handover_ack = true;
    }

    /// Drops this message and all later frames from its sender. Rejects new connections.
    pub fn withhold_end(&self, end: End) {
        let mut state = self.shared.lock();
        (state.withhold_end, state.closed) = (Some(end), true);
    }

    /// Whether the switchover request has been forwarded.
    pub fn offered(&self) -> bool {
        self.shared.lock().offered
    }

    /// Limits the rate of data.
    pub fn pace(&self, bytes_per_second: u32) {
        self.shared.lock().bytes_per_second = Some(bytes_per_second);
    }

    /// Returns and resets the traffic counters.
    pub fn take_carried(&self) -> Carried {
        std::mem::take(&mut self.shared.lock().carried)
    }

    /// Number of initial syncs started.
    pub fn baselines(&self) -> usize {
        self.shared.lock().baselines
    }

    /// Schedules `fault` after `transactions` complete transactions and `frames` further frames.
    pub fn lay(&self, transactions: usize, frames: usize, fault: Fault) {
        let mut state = self.shared.lock();
        state.trap = Some(Trap {
            transactions,
            frames,
            fault,
        });
        (state.trapped, state.release) = (None, false);
    }

    /// Waits for the target transaction and returns its epoch. The proxy holds the entire transaction until
    /// [`Proxy::inject_fault`].
    pub fn wait_trapped(&self) -> u64 {
        eventually("a transaction reaches the trap", || {
            self.shared.lock().trapped
        })
    }

    /// Injects the scheduled fault and rejects new connections.
    pub fn spring(&self) {
        let before = {
            let mut state = self.shared.lock();
            (state.closed, state.release) = (true, true);
            self.shared.changed.notify_all();
            state.spoiled
        };
        eventually("the fault happens", || {
            (self.shared.lock().spoiled > before).then_some(())
        });
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Ok(mut state) = self.shared.state.lock() {
            (state.over, state.release) = (true, true);
            sever(&mut state);
        }
        self.shared.changed.notify_all();
        if let Some(doorkeeper) = self.doorkeeper.take() {
            let _ = doorkeeper.join();
        }
    }
}

fn sever(state: &mut State) {
    for connection in state.connections.drain(..) {
        let _ = connection.shutdown(Shutdown::Both);
    }
}

fn keep_door(listener: &TcpListener, upstream: &str, key: &Key, shared: &Arc<Shared>) {
    while !shared.lock().over {
        let Ok((primary, _)) = listener.accept() else {
            thread::sleep(Duration::from_millis(5));
            continue;
        };
        if shared.lock().closed {
            continue;
        }
        let (upstream, key, shared) = (upstream.to_owned(), key.clone(), Arc::clone(shared));
        // An idle client must not block other connections.
        thread::spawn(move || {
            let _ = carry(primary, &upstream, key, &shared);
        });
    }
}
