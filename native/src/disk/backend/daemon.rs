//! Accesses images that need QEMU's block layer through `qemu-storage-daemon`.
//!
//! The daemon caches image metadata, which another host would invalidate. It therefore runs only while this host uses the
//! image, and no write is in flight after it exits.

mod resize;

use std::fs;
use std::io;
use std::iter;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use serde_json::{Value, json};

pub(super) use self::resize::resize;
use super::backing::{Allocation, Backing};
use super::daemon_process::Process;
use crate::disk::nbd::{BlockStatus, Client, Export, Run};
use crate::limits::DISK_WORKERS;
use crate::spec::RbdSource;
use crate::sys::process::{Confinement, Files};

/// From this length on, a range is checked for holes before it is zeroed. Zeroing a hole in a qcow2 image allocates metadata.
const CHECKED_ZEROES_BYTES: u64 = 1 << 20;

/// Makes the file names of each daemon unique.
static NUMBER: AtomicU32 = AtomicU32::new(0);

/// The configuration of an image for the storage daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// The name used in messages.
    pub name: String,
    /// The path of the image, unless it is a network export.
    pub file: Option<PathBuf>,
    /// The source, if it is a Ceph image.
    pub rbd: Option<Box<RbdSource>>,
    /// The daemon's executable.
    pub program: PathBuf,
    /// The preload library, which drops the daemon's privileges.
    pub preload: PathBuf,
    /// A private directory for sockets.
    pub folder: PathBuf,
    /// The `blockdev-add` options, without `node-name`.
    pub node: Value,
    /// The secret objects that `node` refers to. They name files, because every user can read the daemon's arguments.
    pub secrets: Vec<Value>,
}

impl Image {
    /// What the daemon can still open after it has dropped its privileges. A base image may be on a storage server too.
    fn reachable_files(&self) -> Files {
        let mut bases = iter::successors(self.node.get("backing"), |node| node.get("backing"));
        let is_remote = |base: &Value| {
            ["nbd", "rbd", "iscsi"]
                .iter()
                .any(|driver| base["file"]["driver"] == *driver)
        };
        if self.file.is_none() || bases.any(is_remote) {
            Files::Public
        } else {
            Files::OwnDescriptors
        }
    }
}

/// The access mode of an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Only queries the size. Another host may be using the image.
    Query,
    /// Read-only.
    Read,
    /// Read-write.
    Write,
}

/// A storage daemon and its fixed pool of connections.
#[derive(Debug)]
pub struct Daemon {
    idle: Mutex<Vec<Client>>,
    freed: Condvar,
    /// `None` if the query is unavailable.
    block_status: Mutex<Option<BlockStatus>>,
    export: Export,
    process: Process,
}

impl Daemon {
    /// Starts a daemon, waits until it exports `image`, and drops its privileges.
    ///
    /// # Errors
    /// The spawn error, or the daemon's error message if it exits.
    pub fn start(image: &Image, access: Access) -> io::Result<Self> {
        if !image.preload.is_file() {
            // The dynamic linker would only warn, and the daemon would start without the library.
            let library = image.preload.display();
            let message = format!("{library} does not exist: reinstall Kemari");
            return Err(io::Error::other(message));
        }
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = image.folder.join(format!("disk-{number}.socket"));
        let pid_file = image.folder.join(format!("disk-{number}.pid"));
        let listener = UnixListener::bind(&path)?;
        // The connections wait in the listen queue. Unlinking the socket prevents further connections.
        let streams: io::Result<Vec<_>> = (0..=DISK_WORKERS)
            .map(|_| UnixStream::connect(&path))
            .collect();
        fs::remove_file(&path)?;
        let mut streams = streams?;
        let status_stream = streams.pop();
        let mut command = command(image, access, listener.as_raw_fd(), &pid_file);
        let (confinement, daemon_end) = Confinement::prepare(&mut command)?;
        let process = Process::start(command, [listener.into(), daemon_end], pid_file)?;
        let mut clients = Vec::with_capacity(streams.len());
        for stream in streams {
            match Client::negotiate(stream) {
                Ok(client) => clients.push(client),
                Err(error) => {
                    drop((clients, status_stream));
                    return Err(process.explain(io::Error::other(error)));
                }
            }
        }
        let block_status = status_stream.and_then(|stream| BlockStatus::negotiate(stream).ok());
        if let Err(error) = confinement.apply(image.reachable_files()) {
            drop((clients, block_status));
            return Err(io::Error::other(format!(
                "failed to drop the privileges of qemu-storage-daemon: {error}"
            )));
        }
        Ok(Self {
            export: clients[0].export(),
            idle: Mutex::new(clients),
            freed: Condvar::new(),
            block_status: Mutex::new(block_status),
            process,
        })
    }

    /// The properties of the export.
    pub fn export(&self) -> Export {
        self.export
    }

    fn block_status(&self) -> MutexGuard<'_, Option<BlockStatus>> {
        (self.block_status.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    fn with(&self, request: impl FnOnce(&mut Client) -> io::Result<()>) -> io::Result<()> {
        let idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let idle = self.freed.wait_while(idle, |idle| idle.is_empty());
        let mut client = (idle.unwrap_or_else(PoisonError::into_inner).pop())
            .expect("an idle connection is available");
        let result = if client.is_usable() {
            request(&mut client)
        } else {
            Err(io::Error::new(
                io::ErrorKind::BrokenPipe,
                "lost the connection to qemu-storage-daemon",
            ))
        };
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        idle.push(client);
        drop(idle);
        self.freed.notify_one();
        result
    }
}

impl Backing for Daemon {
    fn read(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        self.with(|client| client.read(offset, into))
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.with(|client| client.write(offset, data))
    }

    fn zero(&self, mut range: Range<u64>, unmap: bool) -> io::Result<()> {
        if unmap
            && range.end - range.start >= CHECKED_ZEROES_BYTES
            && let Allocation::Hole { end } = self.allocation(range.clone())
        {
            range.start = end - end % u64::from(self.export.block_bytes);
        }
        self.with(|client| client.zero(range, unmap))
    }

    fn allocation(&self, range: Range<u64>) -> Allocation {
        let mut connection = self.block_status();
        let run = connection.as_mut().map(|status| status.first_run(&range));
        let end = |bytes| range.start + bytes;
        match run {
            Some(Ok(Some(Run { bytes, is_zero }))) if is_zero => {
                Allocation::Hole { end: end(bytes) }
            }
            Some(Ok(Some(Run { bytes, .. }))) => Allocation::Data { end: end(bytes) },
            None | Some(Ok(None)) => Allocation::Data { end: range.end },
            Some(Err(_)) => {
                *connection = None;
                Allocation::Data { end: range.end }
            }
        }
    }

    fn has_lost_daemon(&self) -> bool {
        self.process.has_exited()
    }

    /// A clean exit would wait for the reads, and could write metadata after another daemon has opened the image.
    fn abandon(&self) {
        if let Err(error) = self.flush() {
            tracing::warn!(%error, "failed to flush an image before killing its storage daemon");
        }
        self.process.kill();
    }

    fn flush(&self) -> io::Result<()> {
        self.with(Client::flush)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // The daemon exits cleanly only when it has no clients.
        let idle = self.idle.get_mut().unwrap_or_else(PoisonError::into_inner);
        idle.clear();
        *self.block_status() = None;
        self.process.end();
    }
}

/// Returns the command of a daemon that exports the image.
fn command(image: &Image, access: Access, listener: i32, pid_file: &Path) -> Command {
    let writable = if access == Access::Write { "on" } else { "off" };
    let mut command = open_command(image, access, pid_file);
    command
        .args(["--nbd-server", &format!("addr.type=fd,addr.str={listener}")])
        .args([
            "--export",
            &format!("type=nbd,id=disk,node-name=disk,name=,writable={writable}"),
        ]);
    command
}

/// Returns the command of a daemon that opens the image as the node `disk`. The agent uses `pid_file` to find a daemon that is
/// still blocked in a write after the engine has died.
fn open_command(image: &Image, access: Access, pid_file: &Path) -> Command {
    let mut node = image.node.clone();
    node["node-name"] = json!("disk");
    node["read-only"] = json!(access != Access::Write);
    node["force-share"] = json!(access == Access::Query);
    if image.file.is_some() {
        // `Store` already holds the lock. QEMU's own locking would reject an image whose host has just failed.
        node["file"]["locking"] = json!("off");
    }
    let mut command = Command::new(&image.program);
    for secret in &image.secrets {
        command.args(["--object", &secret.to_string()]);
    }
    command
        .args(["--blockdev", &node.to_string()])
        .arg("--pidfile")
        .arg(pid_file)
        .env_clear()
        .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
        .env("LD_PRELOAD", &image.preload)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    command
}
