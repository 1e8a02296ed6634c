//! The simulated network. Connections can be delayed, stalled, reset or corrupted at any byte.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::rc::Rc;
use std::time::Duration;

use fastrand::Rng;

use super::tampering::Tampering;
use super::world::{NODES, World};
use crate::link::Transport;
use crate::support::fault::{Fault, is_injected, rarely};

/// Bytes recorded per direction for replay into a later connection.
const RECORDED_BYTES: usize = 32 << 10;

/// One direction of a connection.
#[derive(Default)]
struct Pipe {
    /// Sent but not yet delivered.
    in_flight: VecDeque<u8>,
    /// Delivered but not yet read.
    arrived: VecDeque<u8>,
    /// The sender has closed its end. Data in flight still arrives.
    closed: bool,
    /// The first delivered bytes, for replay into a later connection.
    recorded: Vec<u8>,
}

/// A connection. The client writes to pipe 0.
struct Connection {
    pipes: [Pipe; 2],
    /// Delivery has stalled without an error.
    stalled: bool,
    /// Both ends see a connection reset.
    broken: bool,
    /// Whether each end is still open.
    open: [bool; 2],
}

pub(super) struct Network {
    connections: Vec<Connection>,
    /// The accept queue of each host.
    pub(super) backlog: [Vec<usize>; NODES],
    /// Maximum bytes in flight per direction.
    capacity: usize,
    /// New connections time out, and existing connections stall.
    pub(super) partitioned: bool,
}

impl Network {
    pub(super) fn new(rng: &mut Rng) -> Self {
        Self {
            connections: Vec::new(),
            backlog: Default::default(),
            capacity: rarely(
                [700, 9000, 100_000, usize::MAX][rng.usize(0..4)],
                Fault::DeliverAtTheEnd,
                700,
            ),
            partitioned: false,
        }
    }

    /// A new connection to host `to`.
    pub(super) fn connect(&mut self, to: usize) -> usize {
        self.connections.push(Connection {
            pipes: Default::default(),
            stalled: false,
            broken: false,
            open: [true, true],
        });
        let number = self.connections.len() - 1;
        self.backlog[to].push(number);
        number
    }

    /// Connections that are not reset and have at least one open end.
    pub(super) fn live(&self) -> Vec<usize> {
        let is_live = |c: &Connection| !c.broken && (c.open[0] || c.open[1]);
        (0..self.connections.len())
            .filter(|&number| is_live(&self.connections[number]))
            .collect()
    }

    /// Delivers up to `bytes` in one direction.
    pub(super) fn deliver(&mut self, number: usize, direction: usize, bytes: usize) {
        let connection = &mut self.connections[number];
        if connection.stalled || connection.broken || self.partitioned {
            return;
        }
        let pipe = &mut connection.pipes[direction];
        let bytes = bytes.min(pipe.in_flight.len());
        if pipe.recorded.len() < RECORDED_BYTES {
            pipe.recorded
                .extend(pipe.in_flight.iter().take(bytes).copied());
        }
        if bytes == pipe.in_flight.len() && pipe.arrived.is_empty() {
            std::mem::swap(&mut pipe.arrived, &mut pipe.in_flight);
        } else {
            pipe.arrived.extend(pipe.in_flight.drain(..bytes));
        }
    }

    /// Delivers all data in flight on working connections.
    pub(super) fn deliver_all(&mut self) {
        for number in 0..self.connections.len() {
            for direction in 0..2 {
                self.deliver(number, direction, usize::MAX);
            }
        }
    }

    /// The `(connection, direction)` pairs with data in flight.
    pub(super) fn busy(&self) -> Vec<(usize, usize)> {
        let ways = self.live().into_iter().flat_map(|at| [(at, 0), (at, 1)]);
        ways.filter(|&(at, direction)| {
            let pipe = &self.connections[at].pipes[direction];
            !pipe.in_flight.is_empty()
        })
        .collect()
    }

    /// Corrupts data in flight. Returns whether `how` was applicable.
    pub(super) fn tamper(
        &mut self,
        (number, direction): (usize, usize),
        how: Tampering,
        rng: &mut Rng,
    ) -> bool {
        let (older, from_here) = self.connections.split_at_mut(number);
        let mut recorded = (older.iter().rev())
            .map(|connection| &connection.pipes[direction].recorded[..])
            .filter(|bytes| !bytes.is_empty());
        let older = recorded.nth(rng.usize(0..2));
        let pipe = &mut from_here[0].pipes[direction].in_flight;
        let mut bytes: Vec<u8> = std::mem::take(pipe).into();
        let done = how.apply(&mut bytes, older, rng);
        *pipe = bytes.into();
        done
    }

    /// Resets a connection. Some data in flight may still arrive, and unread data may be lost.
    pub(super) fn cut(&mut self, number: usize, rng: &mut Rng) {
        for direction in 0..2 {
            if rng.bool() {
                let bytes = self.connections[number].pipes[direction].in_flight.len();
                self.deliver(number, direction, rng.usize(0..=bytes));
            }
            let pipe = &mut self.connections[number].pipes[direction];
            pipe.in_flight.clear();
            if rng.usize(0..4) == 0 {
                pipe.arrived.truncate(rng.usize(0..=pipe.arrived.len()));
            }
        }
        self.connections[number].broken = true;
    }

    pub(super) fn set_stalled(&mut self, number: usize, stalled: bool) {
        self.connections[number].stalled = stalled;
    }

    pub(super) fn is_stalled(&self, number: usize) -> bool {
        self.connections[number].stalled
    }

    /// Repairs the network and resets stalled connections.
    pub(super) fn heal(&mut self) {
        self.partitioned = false;
        for connection in &mut self.connections {
            if std::mem::take(&mut connection.stalled) {
                connection.broken = true;
            }
        }
    }
}

/// Capacity of the simulated TLS write buffer.
const PIECE_BYTES: usize = 5000;

/// One end of a connection.
pub(super) struct SimulatedTransport {
    world: Rc<World>,
    connection: usize,
    /// The direction in which this end writes.
    writes: usize,
    /// The simulated TLS write buffer, or `None` for an unbuffered transport.
    write_buffer: Option<Vec<u8>>,
}

impl SimulatedTransport {
    pub(super) fn new(world: &Rc<World>, connection: usize, writes: usize) -> Self {
        Self {
            world: Rc::clone(world),
            connection,
            writes,
            write_buffer: world
                .one_in(rarely(2, Fault::DeliverAtTheEnd, 1))
                .then(Vec::new),
        }
    }

    /// Flushes the write buffer.
    fn push(&mut self) -> io::Result<()> {
        let Some(mut write_buffer) = self.write_buffer.take() else {
            return Ok(());
        };
        let mut pushed = Ok(());
        while !write_buffer.is_empty() && pushed.is_ok() {
            pushed = self.put(&[IoSlice::new(&write_buffer)]).map(|bytes| {
                write_buffer.drain(..bytes);
            });
        }
        self.write_buffer = Some(write_buffer);
        pushed
    }

    /// Sends as many bytes as the connection accepts.
    fn put(&self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let network = &mut *self.world.network.borrow_mut();
        let connection = &mut network.connections[self.connection];
        let is_gone = !connection.open[1 - self.writes] && !connection.stalled;
        if connection.broken || is_gone {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let pipe = &mut connection.pipes[self.writes].in_flight;
        let room = network.capacity.saturating_sub(pipe.len());
        if room == 0 {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(take(pipe, slices, room))
    }
}

/// Copies at most `room` bytes and returns the count.
fn take(into: &mut impl Extend<u8>, slices: &[IoSlice<'_>], room: usize) -> usize {
    let mut left = room;
    for slice in slices {
        let bytes = left.min(slice.len());
        into.extend(slice[..bytes].iter().copied());
        left -= bytes;
    }
    room - left
}

impl Read for SimulatedTransport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let network = &mut *self.world.network.borrow_mut();
        let connection = &mut network.connections[self.connection];
        let pipe = &mut connection.pipes[1 - self.writes];
        if !pipe.arrived.is_empty() {
            return pipe.arrived.read(buffer);
        }
        if connection.broken {
            Err(ErrorKind::ConnectionReset.into())
        } else if pipe.closed && pipe.in_flight.is_empty() {
            Ok(0)
        } else {
            Err(ErrorKind::WouldBlock.into())
        }
    }
}

impl Write for SimulatedTransport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.push()?;
        let Some(write_buffer) = &mut self.write_buffer else {
            return self.put(slices);
        };
        let taken = take(write_buffer, slices, PIECE_BYTES);
        // The bytes are already buffered. The next call reports any error.
        let _ = self.push();
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.push()
    }
}

impl Transport for SimulatedTransport {
    fn wants_write(&self) -> bool {
        self.write_buffer
            .as_ref()
            .is_some_and(|write_buffer| !write_buffer.is_empty())
    }

    fn wait_readable(&mut self, timeout: Duration) -> io::Result<()> {
        (self.world.network.borrow_mut()).deliver(
            self.connection,
            1 - self.writes,
            self.world.below(400),
        );
        self.world.pass(timeout.min(Duration::from_micros(50)));
        Ok(())
    }

    fn wait_writable(&mut self, timeout: Duration) -> io::Result<()> {
        let mut network = self.world.network.borrow_mut();
        let before = network.connections[self.connection].pipes[self.writes]
            .in_flight
            .len();
        let bytes = self.world.below(20_000);
        network.deliver(self.connection, self.writes, bytes);
        if !self.world.fault_free.get() && self.world.one_in(100) {
            // Reset the connection while the engine waits for it with the guest paused.
            self.world.with_rng(|rng| network.cut(self.connection, rng));
        }
        let pipe = &network.connections[self.connection].pipes[self.writes];
        let has_moved = pipe.in_flight.len() != before;
        self.world.pass(if has_moved {
            timeout.min(Duration::from_micros(100))
        } else {
            timeout
        });
        Ok(())
    }
}

impl Drop for SimulatedTransport {
    fn drop(&mut self) {
        let network = &mut *self.world.network.borrow_mut();
        let connection = &mut network.connections[self.connection];
        if is_injected(Fault::DeliverAtTheEnd) && !connection.broken {
            let write_buffer = self.write_buffer.take().unwrap_or_default();
            connection.pipes[self.writes].in_flight.extend(write_buffer);
        }
        connection.open[self.writes] = false;
        connection.pipes[self.writes].closed = true;
        connection.pipes[1 - self.writes].arrived.clear();
    }
}
