//! Injects faults into replication transactions.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;

use rustix::net::connect_unspec;

use super::Shared;
use super::frame::Frame;
use crate::common::endpoint::Endpoint;
use crate::common::{WAIT_TIMEOUT, eventually};

/// A fault that affects one frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Flips the bit at this index.
    Flip(usize),
    /// Disconnects at this byte offset in the frame.
    Truncate(usize),
    /// Disconnects before the frame.
    Cut,
    /// Duplicates the frame.
    Repeat,
    /// Drops the frame.
    Lose,
    /// Replays the previous commit before the frame.
    Old,
    /// Swaps the frame with the next one.
    Swap,
    /// Resets the connection once the frame is in the secondary's receive queue.
    Reset,
}

/// A scheduled fault.
#[derive(Debug, Clone, Copy)]
pub(super) struct Trap {
    /// Number of transactions to forward first.
    pub(super) transactions: usize,
    /// Number of frames to forward first. The fault hits the commit frame at the latest.
    pub(super) frames: usize,
    pub(super) fault: Fault,
}

/// Returns the fault for this transaction, if any. Blocks until the test has inspected the secondary.
pub(super) fn wait_at_trap(shared: &Shared, epoch: u64) -> Option<(usize, Fault)> {
    let mut state = shared.lock();
    match &mut state.trap {
        None => return None,
        Some(trap) if trap.transactions > 0 => {
            trap.transactions -= 1;
            return None;
        }
        Some(_) => {}
    }
    let trap = state.trap.take()?;
    state.trapped = Some(epoch);
    let (_state, timeout) = shared
        .changed
        .wait_timeout_while(state, WAIT_TIMEOUT, |state| !state.release)
        .expect("the proxy's state");
    assert!(
        !timeout.timed_out(),
        "the test did not call inject_fault in time"
    );
    Some((trap.frames, trap.fault))
}

/// Applies `fault` to `frame`.
pub(super) fn corrupt(
    fault: Fault,
    frame: &Frame,
    primary: &mut impl Read,
    mut secondary: &Endpoint,
    last_commit: Option<&[u8]>,
) -> io::Result<()> {
    let broken = || Err(io::Error::from(io::ErrorKind::BrokenPipe));
    let bytes = &frame.bytes;
    match fault {
        Fault::Flip(bit) => {
            let mut corrupted = bytes.clone();
            let bit = bit % (bytes.len() * 8);
            corrupted[bit / 8] ^= 1 << (bit % 8);
            secondary.write_all(&corrupted)
        }
        Fault::Truncate(length) => {
            secondary.write_all(&bytes[..length % bytes.len()])?;
            broken()
        }
        Fault::Cut => broken(),
        Fault::Repeat => {
            secondary.write_all(bytes)?;
            secondary.write_all(bytes)
        }
        Fault::Lose => Ok(()),
        Fault::Old => {
            secondary.write_all(last_commit.unwrap_or(bytes))?;
            secondary.write_all(bytes)
        }
        Fault::Swap => {
            let next = Frame::read(primary)?;
            secondary.write_all(&next.bytes)?;
            secondary.write_all(bytes)
        }
        Fault::Reset => {
            secondary.write_all(bytes)?;
            // A reset discards undelivered data.
            eventually("the node's kernel has everything", || {
                (unacknowledged_bytes(secondary.socket()) == 0).then_some(())
            });
            // Unlike close(2), this resets the connection even if other descriptors refer to the socket. See
            // connect(2).
            connect_unspec(secondary.socket()).expect("reset");
            broken()
        }
    }
}

/// Bytes that were written but have not arrived (tcp(7), `SIOCOUTQ`).
fn unacknowledged_bytes(stream: &TcpStream) -> libc::c_int {
    let mut bytes = 0;
    // SAFETY: TIOCOUTQ writes one int to the address, which is that of a live local variable.
    let outcome = unsafe { libc::ioctl(stream.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    assert_eq!(outcome, 0, "{}", io::Error::last_os_error());
    bytes
}
