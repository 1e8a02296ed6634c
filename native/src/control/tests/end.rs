//! Server shutdown and socket file handling.

use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};
use serde_json::json;

use super::bench::{Bench, nobody, status};
use crate::alive::Alive;
use crate::control::messages::*;
use crate::control::{StatusBoard, server};

#[test]
fn shutdown_flushes_replies_and_removes_the_socket() {
    let bench = Bench::new();
    let mut caller = bench.connect();
    caller.send(r#"{"v":1,"id":7,"command":"stop"}"#);
    bench.order().reply.ok(OkBody::Empty);
    let Bench {
        server,
        path,
        _directory,
        ..
    } = bench;
    assert!(path.exists());
    drop(server);
    assert!(!path.exists());
    assert_eq!(caller.read(), json!({"v": 1, "id": 7, "ok": {}}));
    assert!(caller.is_closed());
}

#[test]
fn stalled_client_does_not_block_shutdown() {
    let bench = Bench::new();
    let mut deaf = bench.connect();
    deaf.ask(&json!({"v": 1, "id": 2, "command": "subscribe"}));
    for _ in 0..12 {
        bench.events.send(Event::Fatal {
            message: "x".repeat(32 << 10),
            disks_refuse: false,
        });
    }
    let before = Instant::now();
    drop(bench);
    assert!(
        before.elapsed() < Duration::from_secs(3),
        "{:?}",
        before.elapsed()
    );
}

#[test]
fn socket_is_owner_only_and_replaces_a_stale_socket() {
    let bench = Bench::new();
    let mode = std::fs::metadata(&bench.path)
        .expect("the socket")
        .permissions()
        .mode();
    assert_eq!(mode & 0o7777, 0o600);
    let wake = Arc::clone(&bench.wake);
    let (second, _orders, _events) =
        server::start(&bench.path, bench.board.clone(), wake, nobody())
            .expect("a stale socket is replaced");
    let Bench {
        server,
        path,
        _directory,
        ..
    } = bench;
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
        StatusBoard::new(status(), Alive::default()),
        wake,
        nobody(),
    )
    .expect_err("refused");
    assert_eq!(error.kind(), std::io::ErrorKind::AlreadyExists);
    assert_eq!(std::fs::read_to_string(&path).expect("still there"), "data");
}
