//! Test fixture: a server in a temporary directory, and line-based clients.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use serde_json::Value;
use tempfile::TempDir;
use tracing::level_filters::LevelFilter;
use uuid::Uuid;

use crate::checkpoint::{Commit, Compression, Flush, SyncMode, Tuning};
use crate::control::inbox::{EventSender, PendingCommand};
use crate::control::messages::*;
use crate::control::server::Callbacks;
use crate::control::{Server, SharedStatus, server};
use crate::support::alive::Alive;

/// Timeout for every wait.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

pub(in super::super) fn status() -> Status {
    Status::at_start(EngineInfo {
        engine_id: Uuid::from_u128(1),
        resource: "vm1".to_owned(),
        peer: None,
        transport: Transport::Tls,
        accel: (Accel::Tcg, None),
        tracker: (Tracker::PagemapScan, None),
        tuning: Tuning {
            sync_mode: SyncMode::Adaptive,
            commit: Commit::Pipelined,
            interval_ms: 20,
            latency_budget_ms: 5,
            paused_max_percent: 75,
            compression: Compression::Auto,
            freeze_timeout_ms: 60_000,
            flush: Flush::Strict,
            resync_mib_per_s: 0,
            references: true,
        },
        qemu_pid: None,
    })
}

/// Returns callbacks that do nothing.
pub(super) fn noop_callbacks() -> Callbacks {
    Callbacks {
        set_log_level: Box::new(|_| ()),
        on_connected: Box::new(|_| ()),
    }
}

pub(super) struct Fixture {
    pub(super) server: Server,
    pub(super) commands: Receiver<PendingCommand>,
    pub(super) events: EventSender,
    pub(super) shared_status: SharedStatus,
    pub(super) wake: Arc<OwnedFd>,
    /// Receives each change in whether a subscriber is connected.
    pub(super) connected: Receiver<bool>,
    pub(super) path: PathBuf,
    /// The last requested log level.
    pub(super) level: Arc<Mutex<Option<LevelFilter>>>,
    pub(super) _directory: TempDir,
}

impl Fixture {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("engine.sock");
        let wake = Arc::new(
            eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC).expect("an eventfd"),
        );
        let shared_status = SharedStatus::new(status(), Alive::default());
        let level = Arc::new(Mutex::new(None));
        let shared = Arc::clone(&level);
        let set_level = move |wanted| *shared.lock().expect("not poisoned") = Some(wanted);
        let (sender, connected) = channel();
        let callbacks = Callbacks {
            set_log_level: Box::new(set_level),
            // The fixture may have been dropped.
            on_connected: Box::new(move |connected| _ = sender.send(connected)),
        };
        let (server, commands, events) =
            server::start(&path, shared_status.clone(), Arc::clone(&wake), callbacks)
                .expect("a server");
        Self {
            level,
            server,
            commands,
            events,
            shared_status,
            wake,
            connected,
            path,
            _directory: directory,
        }
    }

    pub(super) fn connect(&self) -> TestClient {
        TestClient::new(UnixStream::connect(&self.path).expect("a connection"))
    }

    pub(super) fn order(&self) -> PendingCommand {
        self.commands.recv_timeout(TIMEOUT).expect("an order")
    }

    pub(super) fn is_woken(&self) -> bool {
        let mut sockets = [PollFd::new(&self.wake, PollFlags::IN)];
        let second = Timespec {
            tv_sec: TIMEOUT.as_secs().cast_signed(),
            tv_nsec: 0,
        };
        poll(&mut sockets, Some(&second)).expect("poll") == 1
    }
}

pub(super) struct TestClient {
    pub(super) stream: UnixStream,
    lines: BufReader<UnixStream>,
}

impl TestClient {
    fn new(stream: UnixStream) -> Self {
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time-out");
        let lines = BufReader::new(stream.try_clone().expect("a descriptor"));
        Self { stream, lines }
    }

    pub(super) fn send(&mut self, line: &str) {
        self.stream.write_all(line.as_bytes()).expect("written");
        self.stream.write_all(b"\n").expect("written");
    }

    pub(super) fn read(&mut self) -> Value {
        let mut line = String::new();
        self.lines
            .read_line(&mut line)
            .expect("a line within the time-out");
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line:?}: {error}"))
    }

    pub(super) fn request(&mut self, request: &Value) -> Value {
        self.send(&request.to_string());
        self.read()
    }

    pub(super) fn is_closed(&mut self) -> bool {
        let mut rest = Vec::new();
        match self.lines.read_to_end(&mut rest) {
            Ok(_) => true,
            Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
        }
    }
}

pub(super) fn error_of(reply: &Value) -> (&str, &str) {
    let error = &reply["error"];
    (
        error["code"].as_str().expect("a code"),
        error["message"].as_str().expect("a message"),
    )
}
