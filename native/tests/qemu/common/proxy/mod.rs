//! A fault-injecting proxy for the replication link.

mod fault;
mod forward;
mod frame;

use std::collections::HashSet;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kemari_engine::link::Key;

use self::fault::Trap;
use self::forward::forward;
use self::frame::Forwarded;
use super::outputs::Outputs;
use super::{eventually, key};

pub use self::fault::Fault;

// Tests set these flags independently.
#[allow(clippy::struct_excessive_bools)]
#[derive(Default)]
struct State {
    stop: bool,
    /// Reject new connections.
    closed: bool,
    /// The first epoch whose ack is dropped.
    withhold_acks: Option<u64>,
    outputs: Outputs,
    withhold_handover_ack: bool,
    /// The power-off message to drop.
    withhold_end: Option<End>,
    protocol_max: Option<u16>,
    stalled: bool,
    bytes_per_second: Option<u32>,
    trap: Option<Trap>,
    /// The epoch whose first frame waits at the trap.
    trapped: Option<u64>,
    release: bool,
    corrupted: usize,
    last_ack: u64,
    withheld: usize,
    initial_syncs: usize,
    forwarded: Forwarded,
    heartbeats: usize,
    acks: usize,
    offered: bool,
    connections: Vec<Weak<TcpStream>>,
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

    fn wait_while_stalled(&self) {
        let mut state = self.lock();
        while state.stalled && !state.stop {
            state = self.changed.wait(state).expect("the proxy's state");
        }
    }
}

/// A proxy in front of one engine.
pub struct Proxy {
    shared: Arc<Shared>,
    acceptor: Option<JoinHandle<()>>,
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
        let acceptor = thread::spawn({
            let shared = Arc::clone(&shared);
            move || accept_loop(&listener, &format!("10.77.2.{node}:7900"), &key, &shared)
        });
        Self {
            shared,
            acceptor: Some(acceptor),
        }
    }

    /// Makes the primary offer only the protocol versions from 11 to `version`, as an older release does.
    pub fn limit_protocol(&self, version: u16) {
        self.shared.lock().protocol_max = Some(version);
    }

    /// Breaks all connections and lets none through until [`Proxy::heal`].
    pub fn cut(&self) {
        let mut state = self.shared.lock();
        state.closed = true;
        close_connections(&mut state);
    }

    /// Lets new connections through.
    pub fn allow_connections(&self) {
        self.shared.lock().closed = false;
    }

    /// Removes the rate limit.
    pub fn clear_rate_limit(&self) {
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
        if state.withheld > 0 || std::mem::take(&mut state.stalled) {
            close_connections(&mut state);
            state.withheld = 0;
        }
        self.shared.changed.notify_all();
    }

    /// Stops forwarding in both directions without closing connections. Rejects new connections.
    pub fn stall(&self) {
        let mut state = self.shared.lock();
        (state.stalled, state.closed) = (true, true);
    }

    /// Heartbeats forwarded in both directions, without prompts and their answers.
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
    pub fn rate_limit(&self, bytes_per_second: u32) {
        self.shared.lock().bytes_per_second = Some(bytes_per_second);
    }

    /// Returns and resets the traffic counters.
    pub fn take_forwarded(&self) -> Forwarded {
        std::mem::take(&mut self.shared.lock().forwarded)
    }

    /// Number of initial syncs started.
    pub fn initial_syncs(&self) -> usize {
        self.shared.lock().initial_syncs
    }

    /// Schedules `fault` after `transactions` complete transactions and `frames` further frames.
    pub fn schedule_fault(&self, transactions: usize, frames: usize, fault: Fault) {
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
    pub fn inject_fault(&self) {
        let before = {
            let mut state = self.shared.lock();
            (state.closed, state.release) = (true, true);
            self.shared.changed.notify_all();
            state.corrupted
        };
        eventually("the fault happens", || {
            (self.shared.lock().corrupted > before).then_some(())
        });
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Ok(mut state) = self.shared.state.lock() {
            (state.stop, state.release) = (true, true);
            close_connections(&mut state);
        }
        self.shared.changed.notify_all();
        if let Some(acceptor) = self.acceptor.take() {
            let _ = acceptor.join();
        }
    }
}

fn close_connections(state: &mut State) {
    for connection in state.connections.drain(..).filter_map(|it| it.upgrade()) {
        let _ = connection.shutdown(Shutdown::Both);
    }
}

fn accept_loop(listener: &TcpListener, upstream: &str, key: &Key, shared: &Arc<Shared>) {
    while !shared.lock().stop {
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
            let _ = forward(primary, &upstream, key, &shared);
        });
    }
}
