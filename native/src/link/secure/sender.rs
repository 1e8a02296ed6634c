//! The sender thread encrypts and writes large amounts of data, while the data thread encodes the next pages.
//!
//! Its queue acts as an extension of the socket's buffer: the peer may receive everything that the queue has accepted. The queue
//! refuses data only while the socket is full, so the event loop still polls the socket alone.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::event::PollFlags;

use super::super::blocking::wait_until_ready;
use super::session::Session;
use crate::sys::affinity;

/// Together, the buffers hold a few batches of pages.
const BUFFERS: usize = 8;
const BUFFER_BYTES: usize = 224 << 10;
/// How long a thread waits before it checks the socket or the stop request again.
const RECHECK_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Default)]
struct State {
    waiting: VecDeque<Vec<u8>>,
    spare: Vec<Vec<u8>>,
    /// The accepted bytes that the socket has not taken yet.
    bytes: usize,
    failure: Option<io::Error>,
    is_stopped: bool,
}

#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The data thread's end of the queue. Dropping it discards the queued data.
pub(super) struct Sender(Arc<Queue>);

impl Sender {
    pub(super) fn start(session: Arc<Session>) -> io::Result<Self> {
        let queue = Arc::<Queue>::default();
        let theirs = Arc::clone(&queue);
        let builder = thread::Builder::new().name("link-sender".to_owned());
        builder.spawn(move || run(&theirs, &session))?;
        Ok(Self(queue))
    }

    /// While this is not 0, all further data must pass through the queue too.
    pub(super) fn queued_bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// Copies the start of `pieces` to the queue. Waits for room, unless the socket is full.
    pub(super) fn write(&self, session: &Session, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut state = self.0.lock();
        while state.waiting.len() >= BUFFERS && state.failure.is_none() {
            if !wait_until_ready(&session.socket, PollFlags::OUT, Duration::ZERO)? {
                return Err(ErrorKind::WouldBlock.into());
            }
            let waited = self.0.changed.wait_timeout(state, RECHECK_INTERVAL);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        if let Some(error) = &state.failure {
            return Err(io::Error::new(error.kind(), error.to_string()));
        }
        let spare = state.spare.pop();
        drop(state);
        let mut buffer = spare.unwrap_or_else(|| Vec::with_capacity(BUFFER_BYTES));
        for piece in pieces {
            buffer.extend_from_slice(&piece[..piece.len().min(BUFFER_BYTES - buffer.len())]);
        }
        let (taken, mut state) = (buffer.len(), self.0.lock());
        state.bytes += taken;
        state.waiting.push_back(buffer);
        drop(state);
        self.0.changed.notify_all();
        Ok(taken)
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.0.lock().is_stopped = true;
        self.0.changed.notify_all();
    }
}

fn run(queue: &Queue, session: &Session) {
    affinity::leave_isolation();
    loop {
        let is_idle = |state: &mut State| state.waiting.is_empty() && !state.is_stopped;
        let waited = queue.changed.wait_while(queue.lock(), is_idle);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let Some(mut buffer) = state.waiting.pop_front().filter(|_| !state.is_stopped) else {
            return;
        };
        drop(state);
        queue.changed.notify_all();
        let sent = send(queue, session, &buffer);
        let mut state = queue.lock();
        if let Err(error) = sent {
            state.failure = Some(error);
            return queue.changed.notify_all();
        }
        state.bytes -= buffer.len();
        buffer.clear();
        state.spare.push(buffer);
    }
}

/// Returns once the socket has taken all ciphertext of `rest`.
fn send(queue: &Queue, session: &Session, mut rest: &[u8]) -> io::Result<()> {
    loop {
        let mut tls = session.lock();
        match session.push(&mut tls) {
            Ok(()) if rest.is_empty() => return Ok(()),
            Ok(()) => rest = &rest[tls.writer().write(rest)?..],
            Err(error) if error.kind() == ErrorKind::WouldBlock && !queue.lock().is_stopped => {
                drop(tls);
                wait_until_ready(&session.socket, PollFlags::OUT, RECHECK_INTERVAL)?;
            }
            Err(error) => return Err(error),
        }
    }
}
