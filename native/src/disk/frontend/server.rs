//! Serves a disk to the guest's QEMU.
//!
//! The workers follow the leader/followers pattern: one receives a request and executes it while the next one receives. A
//! request never changes threads, and slow requests run in parallel. The server avoids `io_uring` because some
//! distributions, such as RHEL 9, disable it.

use std::io::{self, BufReader, IoSlice, Read, Write};
use std::ops::Range;
use std::os::unix::net::UnixStream;
use std::panic::resume_unwind;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use bytes::Bytes;

use crate::disk::backend::buffer::Buffer;
use crate::disk::nbd::{
    Command, Export, Failure, Outcome, ProtocolError, Request, negotiate, reply,
};
use crate::limits::{DISK_READ_KEPT_BYTES, DISK_RECEIVE_BYTES, DISK_WORKERS};

/// The storage behind an export. It must support concurrent requests.
pub trait Medium: Sync {
    /// The properties of the export.
    fn export(&self) -> Export;
    /// Whether writes are currently buffered without blocking.
    fn is_instant(&self) -> bool;
    /// Fills `into` with the data at `offset`.
    ///
    /// # Errors
    /// The error to return to the client.
    fn read(&self, offset: u64, into: &mut Buffer) -> Result<(), Failure>;
    /// Writes `data`.
    ///
    /// # Errors
    /// See [`Medium::read`].
    fn write(&self, offset: u64, data: Bytes) -> Result<(), Failure>;
    /// Writes zeroes. With `unmap`, the range may be deallocated.
    ///
    /// # Errors
    /// See [`Medium::read`].
    fn zero(&self, range: Range<u64>, unmap: bool) -> Result<(), Failure>;
    /// Deallocates `range`. Its contents are undefined afterwards.
    ///
    /// # Errors
    /// See [`Medium::read`].
    fn discard(&self, range: Range<u64>) -> Result<(), Failure>;
    /// Flushes all completed writes.
    ///
    /// # Errors
    /// See [`Medium::read`].
    fn flush(&self) -> Result<(), Failure>;
}

/// Serves `medium` over `socket` until the client disconnects.
///
/// # Errors
/// A [`ProtocolError`] if the connection fails or the client violates the protocol.
pub fn serve(socket: &UnixStream, medium: &impl Medium) -> Result<(), ProtocolError> {
    let export = medium.export();
    if negotiate(&mut &*socket, &export)? == Outcome::Left {
        return Ok(());
    }
    let server = Server {
        export,
        medium,
        requests: Mutex::new(Some(BufReader::with_capacity(DISK_RECEIVE_BYTES, socket))),
        replies: Mutex::new(socket),
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..DISK_WORKERS)
            .map(|_| scope.spawn(|| server.work()))
            .collect();
        let ends = workers
            .into_iter()
            .map(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)));
        ends.fold(Ok(()), Result::and)
    })
}

struct Server<'a, M> {
    export: Export,
    medium: &'a M,
    /// The worker that holds this lock receives the next request. `None` after the connection ends.
    requests: Mutex<Option<BufReader<&'a UnixStream>>>,
    replies: Mutex<&'a UnixStream>,
}

impl<M: Medium> Server<'_, M> {
    fn work(&self) -> Result<(), ProtocolError> {
        // Reuse the buffer, because an allocation costs more than a small read.
        let mut read = Buffer::new(0);
        loop {
            let mut requests = lock(&self.requests);
            let Some(stream) = requests.as_mut() else {
                return Ok(());
            };
            let received = receive(stream, &self.export);
            let Ok(Some((request, data))) = received else {
                *requests = None;
                return received.map(|_| ());
            };
            // Keep the lock for a buffered write, which is cheaper than waking another worker.
            let _still_receives = match request.command {
                Ok(Command::Write { .. } | Command::Zero { .. } | Command::Trim { .. })
                    if self.medium.is_instant() =>
                {
                    Some(requests)
                }
                _ => {
                    drop(requests);
                    None
                }
            };
            self.execute(request, data, &mut read)?;
            if read.len() > DISK_READ_KEPT_BYTES {
                read = Buffer::new(0);
            }
        }
    }

    fn execute(
        &self,
        request: Request,
        data: Buffer,
        read: &mut Buffer,
    ) -> Result<(), ProtocolError> {
        read.resize(0);
        let outcome = request.command.and_then(|command| match command {
            Command::Read(range) => {
                read.resize(length_of(&range));
                self.medium.read(range.start, read)
            }
            Command::Write { range, flushes } => {
                self.medium.write(range.start, Bytes::from_owner(data))?;
                self.flush_if(flushes)
            }
            Command::Zero {
                range,
                unmap,
                flushes,
            } => {
                self.medium.zero(range, unmap)?;
                self.flush_if(flushes)
            }
            Command::Trim { range, flushes } => {
                self.medium.discard(range)?;
                self.flush_if(flushes)
            }
            Command::Flush => self.medium.flush(),
            // `receive` filters out this command.
            Command::Disconnect => Ok(()),
        });
        let head = reply(request.cookie, outcome);
        Ok(write_both(
            *lock(&self.replies),
            &head,
            if outcome.is_ok() { read } else { &[] },
        )?)
    }

    fn flush_if(&self, flushes: bool) -> Result<(), Failure> {
        if flushes { self.medium.flush() } else { Ok(()) }
    }
}

/// Reads the next request and its payload. Returns `None` on disconnect.
fn receive(
    stream: &mut impl Read,
    export: &Export,
) -> Result<Option<(Request, Buffer)>, ProtocolError> {
    let request = Request::read(stream, export)?;
    let Some(request) = request.filter(|request| request.command != Ok(Command::Disconnect)) else {
        return Ok(None);
    };
    let mut data = Buffer::for_write(request.payload as usize);
    stream.read_exact(&mut data)?;
    Ok(Some((request, data)))
}

fn write_both(mut socket: &UnixStream, head: &[u8], data: &[u8]) -> io::Result<()> {
    let written = socket.write_vectored(&[IoSlice::new(head), IoSlice::new(data)])?;
    if written < head.len() {
        socket.write_all(&head[written..])?;
    }
    socket.write_all(&data[written.saturating_sub(head.len())..])
}

fn length_of(range: &Range<u64>) -> usize {
    usize::try_from(range.end - range.start).expect("the length fits in usize")
}

/// Ignores poisoning. The protected values have no multi-step updates that a panic could interrupt.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
