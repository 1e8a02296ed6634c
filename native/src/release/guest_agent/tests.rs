use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;

use super::client::BACKLOG_MAX_BYTES;
use super::shutdown::REPLY_TIMEOUT;
use super::*;

struct Fixture {
    server: AgentServer,
    path: PathBuf,
    port: UnixStream,
    guest: UnixStream,
    _directory: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("channel/agent.sock");
        let mut server = AgentServer::new(Some(path.clone()));
        server.open();
        let (port, guest) = UnixStream::pair().expect("socketpair");
        Self {
            server,
            path,
            port,
            guest,
            _directory: directory,
        }
    }

    fn serve(&mut self) {
        for _ in 0..4 {
            self.server.serve(Some(&self.port));
        }
    }

    fn connect(&mut self) -> UnixStream {
        let client = UnixStream::connect(&self.path).expect("connect");
        self.serve();
        client
    }
}

/// Returns the pending bytes, and whether the peer has closed the connection.
fn pending(mut stream: &UnixStream) -> (Vec<u8>, bool) {
    stream.set_nonblocking(true).expect("fcntl");
    let mut bytes = Vec::new();
    let closed = stream.read_to_end(&mut bytes).is_ok();
    (bytes, closed)
}

#[test]
fn the_socket_is_private_and_exists_only_while_open() {
    let mut fixture = Fixture::new();
    let mode = fixture
        .path
        .metadata()
        .expect("socket")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    fixture.server.close();
    assert!(!fixture.path.exists());
    fixture.server.send(b"replayed");
    fixture.server.open();
    fixture.server.send(b"no client");
    assert_eq!(pending(&fixture.connect()), (vec![], false));
}

#[test]
fn a_second_client_waits_until_a_half_closed_client_disconnects() {
    let mut fixture = Fixture::new();
    let (mut first, mut second) = (fixture.connect(), fixture.connect());
    first.write_all(b"one").expect("write");
    first.shutdown(std::net::Shutdown::Write).expect("shutdown");
    second.write_all(b"two").expect("write");
    fixture.serve();
    fixture.server.send(b"reply");
    assert_eq!(pending(&fixture.guest).0, b"one");
    assert_eq!(pending(&first).0, b"reply");
    first.shutdown(std::net::Shutdown::Both).expect("shutdown");
    fixture.serve();
    assert_eq!(pending(&fixture.guest).0, b"two");
    assert_eq!(pending(&second).0, b"");
}

#[test]
fn a_slow_guest_blocks_the_client_and_loses_nothing() {
    let mut fixture = Fixture::new();
    let mut client = fixture.connect();
    client.set_nonblocking(true).expect("fcntl");
    let chunk: Vec<u8> = (0..=250).cycle().take(5000).collect();
    let (mut sent, mut received) = (Vec::new(), Vec::new());
    while let Ok(count) = client.write(&chunk) {
        sent.extend_from_slice(&chunk[..count]);
        assert!(sent.len() < BACKLOG_MAX_BYTES, "no backpressure");
        fixture.serve();
    }
    for _ in 0..=sent.len() / chunk.len() {
        received.extend(pending(&fixture.guest).0);
        fixture.serve();
    }
    assert_eq!(received, sent);
}

#[test]
fn a_stalled_client_is_disconnected_at_the_backlog_limit() {
    let mut fixture = Fixture::new();
    let _client = fixture.connect();
    let reply = vec![0; BACKLOG_MAX_BYTES];
    fixture.server.send(&reply);
    assert!(fixture.server.client.is_some());
    fixture.server.send(&reply);
    assert!(fixture.server.client.is_none());
}

#[test]
fn a_shutdown_fails_on_silence_or_an_error_and_ignores_stale_replies() {
    let now = Instant::now();
    let late = now + REPLY_TIMEOUT;
    let mut shutdown = Shutdown::new(7, now);
    shutdown.read(b"{\"return\": 6}\n{\"error\": {}}\n[1]\n");
    shutdown.read(&[b'x'; 10_000]);
    assert_eq!(shutdown.failure(now), None);
    assert!(shutdown.failure(late).is_some());
    shutdown.read(b"\xff{\"retu");
    shutdown.read(b"rn\": 7}\n");
    assert_eq!(shutdown.failure(late), None);
    shutdown.read(b"{\"error\": {\"class\": \"CommandNotFound\"}}\n");
    assert!(shutdown.failure(now).is_some());
}
