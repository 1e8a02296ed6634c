//! Client handling: invalid input, long lines, stalled readers and the connection limit.

use std::io::Write;
use std::thread;
use std::time::Instant;

use serde_json::json;

use super::fixture::{Fixture, TIMEOUT, error_of};
use crate::control::limits::{MAX_CLIENTS, MAX_LINE, MAX_QUEUED};
use crate::control::messages::*;

#[test]
fn invalid_requests_get_errors_and_keep_the_connection_open() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    for garbage in [
        "nonsense",
        "{}",
        r#"{"v":1,"id":1,"command":"explode"}"#,
        "\u{0}",
        "",
    ] {
        client.send(garbage);
        assert_eq!(error_of(&client.read()).0, "bad-request", "{garbage:?}");
    }
    client.send(r#"{"v":7,"id":4,"command":"status"}"#);
    let reply = client.read();
    assert_eq!(reply["id"], 4);
    assert_eq!(
        error_of(&reply).1,
        "version 7 is not supported: this engine speaks version 1"
    );
    assert_eq!(
        client.request(&json!({"v": 1, "id": 5, "command": "status"}))["id"],
        5
    );
}

#[test]
fn fragmented_and_batched_requests_get_ordered_replies() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    let requests: Vec<_> = (0..50)
        .map(|id| json!({"v": 1, "id": id, "command": "status"}).to_string() + "\n")
        .collect();
    let lines = requests.concat();
    for piece in lines.as_bytes().chunks(7) {
        client.stream.write_all(piece).expect("written");
    }
    for id in 0..50 {
        assert_eq!(client.read()["id"], id);
    }
    client.stream.write_all(lines.as_bytes()).expect("written");
    for id in 0..50 {
        assert_eq!(client.read()["id"], id);
    }
}

#[test]
fn overlong_line_closes_only_its_connection() {
    let fixture = Fixture::new();
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    let line = " ".repeat(MAX_LINE + 1);
    // The server may close the connection before the write completes.
    let _ = client.stream.write_all(line.as_bytes());
    assert_eq!(
        error_of(&client.read()),
        ("bad-request", "line is longer than 65536 bytes")
    );
    assert!(client.is_closed());
    assert_eq!(
        other.request(&json!({"v": 1, "id": 5, "command": "status"}))["id"],
        5
    );
}

#[test]
fn line_of_maximum_length_is_accepted() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    let request = r#"{"v":1,"id":5,"command":"status"}"#;
    client.send(&format!(
        "{request}{}",
        " ".repeat(MAX_LINE - request.len())
    ));
    assert_eq!(client.read()["id"], 5);
}

#[test]
fn subscribers_get_events_and_others_do_not() {
    let fixture = Fixture::new();
    let (mut first, mut second, mut other) =
        (fixture.connect(), fixture.connect(), fixture.connect());
    assert_eq!(
        first.request(&json!({"v": 1, "id": 2, "command": "subscribe"})),
        json!({"v": 1, "id": 2, "ok": {}})
    );
    second.request(&json!({"v": 1, "id": 3, "command": "subscribe"}));
    let events = fixture.events.clone();
    thread::spawn(move || events.send(Event::PeerOutdated { generation: 2 }))
        .join()
        .expect("sent");
    fixture.events.send(Event::Fatal {
        message: "no more".to_owned(),
        disks_refuse: false,
    });
    for client in [&mut first, &mut second] {
        assert_eq!(
            client.read(),
            json!({"v": 1, "event": "peer-outdated", "generation": 2})
        );
        assert_eq!(
            client.read(),
            json!({"v": 1, "event": "fatal", "message": "no more", "disks_refuse": false})
        );
    }
    assert_eq!(
        other.request(&json!({"v": 1, "id": 5, "command": "status"}))["id"],
        5
    );
}

#[test]
fn only_the_stalled_subscriber_is_disconnected() {
    let fixture = Fixture::new();
    let (mut stalled, mut other) = (fixture.connect(), fixture.connect());
    stalled.request(&json!({"v": 1, "id": 2, "command": "subscribe"}));
    let message = "x".repeat(32 << 10);
    // Send enough to fill the socket buffers as well as the queue.
    for _ in 0..MAX_QUEUED * 8 / message.len() {
        fixture.events.send(Event::Fatal {
            message: message.clone(),
            disks_refuse: false,
        });
    }
    // This reply is queued after the events, so its arrival proves that they were processed.
    other.send(r#"{"v":1,"id":5,"command":"stop"}"#);
    fixture.order().reply.ok(OkBody::Empty);
    assert_eq!(other.read(), json!({"v": 1, "id": 5, "ok": {}}));
    assert!(stalled.is_closed());
}

#[test]
fn client_above_the_limit_gets_an_error() {
    let fixture = Fixture::new();
    let mut clients: Vec<_> = (0..MAX_CLIENTS).map(|_| fixture.connect()).collect();
    for client in &mut clients {
        client.request(&json!({"v": 1, "id": 5, "command": "status"}));
    }
    let mut refused = fixture.connect();
    assert_eq!(
        error_of(&refused.read()),
        ("bad-request", "control client limit of 16 reached")
    );
    assert!(refused.is_closed());
    clients.pop();
    let deadline = Instant::now() + TIMEOUT;
    // The server rejects new clients until it notices the disconnect.
    loop {
        let mut client = fixture.connect();
        let _ = client
            .stream
            .write_all(b"{\"v\":1,\"id\":6,\"command\":\"status\"}\n");
        if client.read()["id"] == 6 {
            break;
        }
        assert!(
            Instant::now() < deadline,
            "the slot of a disconnected client was not freed"
        );
    }
}

#[test]
fn observer_is_notified_when_the_last_subscriber_disconnects() {
    let fixture = Fixture::new();
    let notification = || {
        fixture
            .connected
            .recv_timeout(TIMEOUT)
            .expect("notification")
    };
    let mut first = fixture.connect();
    first.request(&json!({"v": 1, "id": 1, "command": "subscribe"}));
    assert!(notification());
    let mut second = fixture.connect();
    second.request(&json!({"v": 1, "id": 1, "command": "subscribe"}));
    drop(first);
    let mut client = fixture.connect();
    client.request(&json!({"v": 1, "id": 1, "command": "status"}));
    drop(second);
    assert!(!notification());
    client.request(&json!({"v": 1, "id": 2, "command": "status"}));
    drop(client);
    drop(fixture.server);
    assert!(
        fixture.connected.try_recv().is_err(),
        "duplicate notification"
    );
}
