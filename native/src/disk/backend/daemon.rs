//! Accesses images that need QEMU's block layer through `qemu-storage-daemon`.
//!
//! The daemon caches image metadata, which another host would invalidate. It therefore runs only while this host uses the
//! image, and no I/O is in flight after it exits.

use std::fs;
use std::io::{self, Read};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use serde_json::{Value, json};

use super::backing::Backing;
use crate::disk::nbd::{Client, Export};
use crate::limits::{DISK_WORKERS, STORAGE_DAEMON_END};
use crate::sys::process::{Confinement, Files, spawn_bound};

/// The configuration of an image for the storage daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// The name used in messages.
    pub name: String,
    /// The path of the image, unless it is a network export.
    pub file: Option<PathBuf>,
    /// The daemon's executable.
    pub program: PathBuf,
    /// The preload library, which drops the daemon's privileges.
    pub preload: PathBuf,
    /// A private directory for sockets.
    pub folder: PathBuf,
    /// The `blockdev-add` options, without `node-name`.
    pub node: Value,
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
    export: Export,
    process: Process,
}

impl Daemon {
    /// Starts a daemon, waits until it exports `image`, and drops its privileges.
    ///
    /// # Errors
    /// The spawn error, or the daemon's error message if it exits.
    pub fn start(image: &Image, access: Access) -> io::Result<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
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
        let streams: io::Result<Vec<_>> = (0..DISK_WORKERS)
            .map(|_| UnixStream::connect(&path))
            .collect();
        fs::remove_file(&path)?;
        let streams = streams?;
        let mut command = command(image, access, listener.as_raw_fd(), &pid_file);
        let (confinement, daemon_end) = Confinement::prepare(&mut command)?;
        let process = Process::start(command, [listener.into(), daemon_end], pid_file)?;
        let mut clients = Vec::with_capacity(streams.len());
        for stream in streams {
            match Client::negotiate(stream) {
                Ok(client) => clients.push(client),
                Err(error) => {
                    drop(clients);
                    return Err(process.explain(io::Error::other(error)));
                }
            }
        }
        let files = match image.file {
            Some(_) => Files::OwnDescriptors,
            None => Files::Public,
        };
        if let Err(error) = confinement.apply(files) {
            drop(clients);
            return Err(io::Error::other(format!(
                "failed to drop the privileges of qemu-storage-daemon: {error}"
            )));
        }
        Ok(Self {
            export: clients[0].export(),
            idle: Mutex::new(clients),
            freed: Condvar::new(),
            process,
        })
    }

    /// The properties of the export.
    pub fn export(&self) -> Export {
        self.export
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

    fn zero(&self, range: Range<u64>, unmap: bool) -> io::Result<()> {
        self.with(|client| client.zero(range, unmap))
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
        self.process.end();
    }
}

/// The agent uses `pid_file` to find a daemon that is still blocked in a write after the engine has died.
fn command(image: &Image, access: Access, listener: i32, pid_file: &Path) -> Command {
    let mut node = image.node.clone();
    node["node-name"] = json!("disk");
    node["read-only"] = json!(access != Access::Write);
    node["force-share"] = json!(access == Access::Query);
    if image.file.is_some() {
        // `Store` already holds the lock. QEMU's own locking would reject an image whose host has just failed.
        node["file"]["locking"] = json!("off");
    }
    let writable = if access == Access::Write { "on" } else { "off" };
    let mut command = Command::new(&image.program);
    command
        .args(["--blockdev", &node.to_string()])
        .args(["--nbd-server", &format!("addr.type=fd,addr.str={listener}")])
        .args([
            "--export",
            &format!("type=nbd,id=disk,node-name=disk,name=,writable={writable}"),
        ])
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

/// A child process that cannot outlive the engine. The kernel kills it when its parent thread exits, so it has a dedicated
/// thread.
#[derive(Debug)]
struct Process {
    pidfd: OwnedFd,
    /// The daemon cannot remove this file after it has dropped its privileges.
    pid_file: PathBuf,
    /// The parent thread, which returns the daemon's stderr.
    parent_thread: Option<JoinHandle<String>>,
}

impl Process {
    fn start(command: Command, inherit: [OwnedFd; 2], pid_file: PathBuf) -> io::Result<Self> {
        let (sender, receiver) = mpsc::sync_channel(1);
        let parent_thread = thread::Builder::new().name("disk-daemon".to_owned());
        let parent_thread = parent_thread.spawn(move || {
            let started = spawn_bound(command, &inherit.each_ref().map(AsFd::as_fd));
            // Close these copies so that queued connections fail immediately if the daemon is not running.
            drop(inherit);
            let started = started.and_then(|child| Ok((pidfd_of(&child)?, child)));
            match started {
                Ok((pidfd, child)) => {
                    let _ = sender.send(Ok(pidfd));
                    collect_stderr(child)
                }
                Err(error) => {
                    let _ = sender.send(Err(error));
                    String::new()
                }
            }
        })?;
        let pidfd = receiver
            .recv()
            .expect("the thread reports the spawn result")?;
        let parent_thread = Some(parent_thread);
        Ok(Self {
            pidfd,
            pid_file,
            parent_thread,
        })
    }

    /// Stops the daemon and returns its last stderr line as an error, or `otherwise` if there is none.
    fn explain(mut self, otherwise: io::Error) -> io::Error {
        let output = self.end();
        let last = output.lines().rev().find(|line| !line.trim().is_empty());
        last.map_or(otherwise, |line| io::Error::other(line.trim().to_owned()))
    }

    /// Sends SIGTERM, then SIGKILL after a timeout. Returns the daemon's stderr.
    fn end(&mut self) -> String {
        let Some(parent_thread) = self.parent_thread.take() else {
            return String::new();
        };
        let _ = pidfd_send_signal(&self.pidfd, Signal::TERM);
        if !self.exits_within(STORAGE_DAEMON_END) {
            let _ = pidfd_send_signal(&self.pidfd, Signal::KILL);
        }
        let output = parent_thread.join().unwrap_or_default();
        let _ = fs::remove_file(&self.pid_file);
        output
    }

    fn exits_within(&self, time: Duration) -> bool {
        let time = Timespec::try_from(time).expect("the timeout fits in a timespec");
        let mut ended = [PollFd::new(&self.pidfd, PollFlags::IN)];
        !matches!(poll(&mut ended, Some(&time)), Ok(0))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.end();
    }
}

fn pidfd_of(child: &Child) -> io::Result<OwnedFd> {
    Ok(pidfd_open(Pid::from_child(child), PidfdFlags::empty())?)
}

/// Waits for the child to exit and returns the start of its stderr.
fn collect_stderr(mut child: Child) -> String {
    const KEPT_BYTES: u64 = 4096;
    let mut output = Vec::new();
    if let Some(mut stderr) = child.stderr.take() {
        let _ = stderr.by_ref().take(KEPT_BYTES).read_to_end(&mut output);
        let _ = io::copy(&mut stderr, &mut io::sink());
    }
    let _ = child.wait();
    String::from_utf8_lossy(&output).into_owned()
}
