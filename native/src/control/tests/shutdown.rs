//! Server shutdown and socket file handling.

use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};
use serde_json::json;

use super::fixture::{Fixture, noop_callbacks, status};
use crate::control::messages::*;
use crate::control::{SharedStatus, server};
use crate::support::alive::Alive;

#[test]
fn shutdown_flushes_replies_and_removes_the_socket() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    client.send(r#"{"v":1,"id":7,"command":"stop"}"#);
    fixture.order().reply.ok(OkBody::Empty);
    let Fixture {
        server,
        path,
        _directory,
        ..
    } = fixture;
    assert!(path.exists());
    drop(server);
    assert!(!path.exists());
    assert_eq!(client.read(), json!({"v": 1, "id": 7, "ok": {}}));
    assert!(client.is_closed());
}

#[test]
fn stalled_client_does_not_block_shutdown() {
    let fixture = Fixture::new();
    let mut stalled = fixture.connect();
    stalled.request(&json!({"v": 1, "id": 2, "command": "subscribe"}));
    for _ in 0..12 {
        fixture.events.send(Event::Fatal {
            message: "x".repeat(32 << 10),
            disks_refuse: false,
        });
    }
    let before = Instant::now();
    drop(fixture);
    assert!(
        before.elapsed() < Duration::from_secs(3),
        "{:?}",
        before.elapsed()
    );
}

#[test]
fn socket_is_owner_only_and_replaces_a_stale_socket() {
    let fixture = Fixture::new();
    let mode = std::fs::metadata(&fixture.path)
        .expect("the socket")
        .permissions()
        .mode();
    assert_eq!(mode & 0o7777, 0o600);
    let wake = Arc::clone(&fixture.wake);
    let (second, _commands, _events) = server::start(
        &fixture.path,
        fixture.shared_status.clone(),
        wake,
        noop_callbacks(),
    )
    .expect("a stale socket is replaced");
    let Fixture {
        server,
        path,
        _directory,
        ..
    } = fixture;
    drop(server);
    assert!(
        path.exists(),
        "the first server removed the second server's socket"
    );
    drop(second);
    assert!(!path.exists());
}

#[test]
fn a_file_that_is_not_a_socket_is_left_alone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("precious");
    std::fs::write(&path, "data").expect("written");
    let wake = eventfd(0, EventfdFlags::NONBLOCK).expect("an eventfd");
    let error = server::start(
        &path,
        SharedStatus::new(status(), Alive::default()),
        wake,
        noop_callbacks(),
    )
    .expect_err("refused");
    assert_eq!(error.kind(), std::io::ErrorKind::AlreadyExists);
    assert_eq!(std::fs::read_to_string(&path).expect("still there"), "data");
}
