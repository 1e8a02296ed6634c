//! Serves `disks.sock`. Each client has its own thread, so neither a slow client nor a slow read delays the data thread.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustix::event::{PollFd, PollFlags, poll};
use serde_json::{Value, json};

use super::digest::digests;
use super::protocol::{Command, Outcome, RecordedBackups, Reply, Request, SOCKET_NAME, VERSION};
use super::session::{LOG_BYTES, MirrorError, Session};
use crate::disk::backend::store::Store;
use crate::disk::shared::Shared;
use crate::support::report;
use crate::support::unix_listener::Listener;
use crate::support::wake::Wake;

const REQUEST_MAX_BYTES: u64 = 16 << 10;
/// How long a digest request waits for the secondary to open its disk replicas.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The role whose disks are served. Only the primary offers a mirror.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServedRole {
    /// The guest runs on this node.
    Primary,
    /// This node holds the replica.
    Secondary,
}

#[derive(Debug)]
struct Inner {
    disks: Arc<Shared>,
    role: ServedRole,
    has_ended: AtomicBool,
    wants_open: AtomicBool,
}

/// The socket of one role. Dropping it removes the socket and fails all further requests.
#[derive(Debug)]
pub struct DiskServer {
    inner: Arc<Inner>,
    stop: Wake,
    acceptor: Option<thread::JoinHandle<()>>,
}

impl DiskServer {
    pub(in crate::disk) fn start(
        runtime_dir: &Path,
        disks: Arc<Shared>,
        role: ServedRole,
    ) -> io::Result<Self> {
        let listener = Listener::bind(&runtime_dir.join(SOCKET_NAME))?;
        let inner = Arc::new(Inner {
            disks,
            role,
            has_ended: AtomicBool::new(false),
            wants_open: AtomicBool::new(false),
        });
        let stop = Wake::new()?;
        let (theirs, stopped) = (Arc::clone(&inner), stop.clone());
        let acceptor = thread::Builder::new().name("disk-socket".to_owned());
        let acceptor = acceptor.spawn(move || accept_loop(&listener, &stopped, &theirs))?;
        Ok(Self {
            inner,
            stop,
            acceptor: Some(acceptor),
        })
    }

    /// Returns true once if a client waits for a closed disk replica.
    pub fn take_open_request(&self) -> bool {
        self.inner.wants_open.swap(false, Ordering::Relaxed)
    }
}

impl Drop for DiskServer {
    fn drop(&mut self) {
        self.inner.has_ended.store(true, Ordering::Relaxed);
        self.stop.signal();
        // The thread unlinks the socket, which the next role creates again.
        if let Some(acceptor) = self.acceptor.take() {
            let _ = acceptor.join();
        }
    }
}

fn accept_loop(listener: &Listener, stop: &Wake, inner: &Arc<Inner>) {
    while !inner.has_ended.load(Ordering::Relaxed) {
        let served = listener.accept().and_then(|accepted| {
            let Some(socket) = accepted else {
                let listener = PollFd::new(listener, PollFlags::IN);
                poll(&mut [listener, PollFd::new(stop, PollFlags::IN)], None)?;
                return Ok(());
            };
            socket.set_nonblocking(false)?;
            let inner = Arc::clone(inner);
            let client = thread::Builder::new().name("disk-client".to_owned());
            // An I/O error here means that the client has disconnected.
            client.spawn(move || inner.serve(&socket)).map(drop)
        });
        if let Err(error) = served {
            tracing::debug!(%error, "failed to accept a client on {SOCKET_NAME}");
            thread::sleep(RETRY_INTERVAL);
        }
    }
}

impl Inner {
    fn serve(&self, socket: &UnixStream) -> io::Result<()> {
        let mut requests = BufReader::new(socket);
        let mut replies = BufWriter::new(socket);
        let mut mirror = None;
        let sizes = self.sizes();
        loop {
            let mut line = Vec::new();
            let mut limited = (&mut requests).take(REQUEST_MAX_BYTES);
            if limited.read_until(b'\n', &mut line)? == 0 {
                return Ok(());
            }
            let (id, result) = match serde_json::from_slice(&line) {
                Ok(Request {
                    v: VERSION,
                    id,
                    command,
                }) => (id, self.execute(command, &sizes, &mut mirror)),
                _ => (0, Err(format!("invalid request for version {VERSION}"))),
            };
            let (outcome, data) = match result {
                Ok((value, data)) => (Outcome::Ok(value), Some(data)),
                Err(message) => (Outcome::Error(message), None),
            };
            let v = VERSION;
            serde_json::to_writer(&mut replies, &Reply { v, id, outcome })?;
            replies.write_all(b"\n")?;
            for bytes in data.iter().flatten() {
                replies.write_all(bytes)?;
            }
            replies.flush()?;
            if data.is_none() {
                return Ok(());
            }
        }
    }

    fn sizes(&self) -> Vec<u64> {
        self.disks.stores.iter().map(Store::bytes).collect()
    }

    /// `sizes` are those at the start of the connection.
    fn execute<'a>(
        &'a self,
        command: Command,
        sizes: &[u64],
        mirror: &mut Option<Session<'a>>,
    ) -> Result<(Value, Vec<Bytes>), String> {
        if self.has_ended.load(Ordering::Relaxed) {
            return Err("the VM has stopped or changed its role on this node".to_owned());
        }
        let stores = &self.disks.stores;
        match command {
            Command::Sizes => Ok((json!(sizes), Vec::new())),
            Command::Usage => {
                let disks = stores.iter().zip(&self.disks.counters);
                let usage = disks.map(|(store, counters)| counters.usage(store.bytes()));
                Ok((json!(usage.collect::<Vec<_>>()), Vec::new()))
            }
            Command::Backups => {
                let record = &self.disks.lock().changes;
                let backups = RecordedBackups {
                    ids: (0..stores.len()).map(|disk| record.backups(disk)).collect(),
                };
                Ok((json!(backups), Vec::new()))
            }
            Command::Next { .. } if self.role == ServedRole::Secondary => {
                Err("the guest does not run on this node".to_owned())
            }
            Command::Next {
                read_bytes,
                bases,
                is_final,
            } => {
                let failed = |error: MirrorError| report::chain(&error);
                if mirror.is_none() {
                    *mirror = Some(Session::start(&self.disks, &bases, LOG_BYTES).map_err(failed)?);
                }
                let session = mirror.as_ref().expect("set above");
                // A running session prevents a resize.
                if self.sizes() != sizes {
                    return Err("a disk has just been resized: run the command again".to_owned());
                }
                let (batch, data) = session.next(read_bytes, is_final).map_err(failed)?;
                Ok((json!(batch), data))
            }
            Command::Digest {
                disk,
                offset,
                bytes,
                block_bytes,
            } => {
                let store = stores.get(disk).filter(|store| store.marks().is_some());
                let store = store.ok_or_else(|| format!("disk {disk} is not replicated"))?;
                self.await_open(store);
                let found = digests(store, offset..offset.saturating_add(bytes), block_bytes);
                let failed = |error| format!("failed to read {}: {error}", store.name());
                Ok((json!(found.map_err(failed)?), Vec::new()))
            }
        }
    }

    /// After a role reversal, the secondary opens its disk replicas only for the first write.
    fn await_open(&self, store: &Store) {
        let deadline = Instant::now() + OPEN_TIMEOUT;
        while self.role == ServedRole::Secondary && !store.is_open() && Instant::now() < deadline {
            self.wants_open.store(true, Ordering::Relaxed);
            self.disks.wake.signal();
            thread::sleep(RETRY_INTERVAL);
        }
    }
}
