//! Command dispatch and replies.

use std::sync::mpsc::TryRecvError;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use tracing::level_filters::LevelFilter;

use super::fixture::{Fixture, error_of};
use crate::checkpoint::{SyncMode, TuningChange};
use crate::control::limits::MAX_PENDING_COMMANDS;
use crate::control::messages::*;

#[test]
fn status_works_while_the_data_thread_is_blocked() {
    let fixture = Fixture::new();
    fixture.shared_status.update(|status| status.epoch = 4711);
    thread::sleep(Duration::from_millis(30));
    let mut client = fixture.connect();
    let reply = client.request(&json!({"v": 1, "id": 9, "command": "status"}));
    assert_eq!((&reply["v"], &reply["id"]), (&json!(1), &json!(9)));
    let status = &reply["ok"]["status"];
    assert_eq!(status["epoch"], 4711);
    let idle_ms = status["data_thread_idle_ms"].as_u64().expect("a number");
    assert!((29..10_000).contains(&idle_ms), "{idle_ms}");
    fixture.shared_status.beat();
    let reply = client.request(&json!({"v": 1, "id": 10, "command": "status"}));
    let after_beat_ms = reply["ok"]["status"]["data_thread_idle_ms"]
        .as_u64()
        .expect("a number");
    assert!(after_beat_ms <= idle_ms, "{after_beat_ms}");
    assert!(matches!(
        fixture.commands.try_recv(),
        Err(TryRecvError::Empty)
    ));
}

#[test]
fn peer_silence_is_computed_at_read_time() {
    let fixture = Fixture::new();
    let silence_ms = || fixture.shared_status.snapshot().peer.silence_ms;
    thread::sleep(Duration::from_millis(30));
    assert!(silence_ms() >= 29, "since the engine began");
    let last_received_at = Instant::now();
    fixture.shared_status.record_peer_activity(last_received_at);
    thread::sleep(Duration::from_millis(30));
    // Other status updates must not reset the timer.
    fixture
        .shared_status
        .update(|status| status.peer.connected = false);
    let silence_ms = Duration::from_millis(silence_ms());
    let most = last_received_at.elapsed() + Duration::from_millis(1);
    assert!(silence_ms >= Duration::from_millis(29) && silence_ms <= most);
}

#[test]
fn command_wakes_the_data_thread_and_any_thread_can_reply() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    client.send(r#"{"v":1,"id":3,"command":"promote","mode":"hot","generation":2}"#);
    let order = fixture.order();
    assert_eq!(
        order.command,
        Command::Promote {
            mode: PromoteMode::Hot,
            generation: 2,
            connections: None,
        }
    );
    assert!(fixture.is_woken());
    let status = client.request(&json!({"v": 1, "id": 4, "command": "status"}));
    assert_eq!(
        status["id"], 4,
        "status must not wait for the pending command"
    );
    thread::spawn(move || order.reply.promoted(PromoteMode::Hot))
        .join()
        .expect("answered");
    assert_eq!(
        client.read(),
        json!({"v": 1, "id": 3, "ok": {"promoted": "hot"}})
    );
}

#[test]
fn control_thread_sets_the_log_level() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    client.send(r#"{"v":1,"id":5,"command":"log-level","level":"debug"}"#);
    assert_eq!(client.read()["ok"], json!({}));
    assert_eq!(
        *fixture.level.lock().expect("set"),
        Some(LevelFilter::DEBUG)
    );
    client.send(r#"{"v":1,"id":6,"command":"log-level","level":"loud"}"#);
    assert_eq!(client.read()["error"]["code"], "bad-request");
}

#[test]
fn commands_reach_the_data_thread_and_errors_reach_the_client() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    for (request, expected) in [
        (
            json!({"v":1,"id":5,"command":"demote","timeout_ms":60}),
            Command::Demote {
                timeout_ms: 60,
                swap_generation: None,
            },
        ),
        (
            json!({"v":1,"id":6,"command":"enter-solo","generation":3}),
            Command::EnterSolo {
                generation: 3,
                connections: None,
            },
        ),
        (
            json!({"v":1,"id":6,"command":"enter-solo","generation":3,"connections":5}),
            Command::EnterSolo {
                generation: 3,
                connections: Some(5),
            },
        ),
        (
            json!({"v":1,"id":6,"command":"admit-replica","generation":3}),
            Command::AdmitReplica { generation: 3 },
        ),
        (
            json!({"v":1,"id":6,"command":"outdate","through":2}),
            Command::Outdate { through: 2 },
        ),
        (
            json!({"v":1,"id":8,"command":"restart-statistics"}),
            Command::RestartStatistics {},
        ),
        (
            json!({"v":1,"id":8,"command":"configure","tuning":{"sync_mode":"event"}}),
            Command::Configure {
                tuning: TuningChange {
                    sync_mode: Some(SyncMode::Event),
                    ..TuningChange::default()
                },
            },
        ),
        (
            json!({"v":1,"id":9,"command":"press-power-button"}),
            Command::PressPowerButton {},
        ),
        (
            json!({"v":1,"id":10,"command":"end-guest"}),
            Command::EndGuest {},
        ),
        (
            json!({"v":1,"id":11,"command":"check-guest"}),
            Command::CheckGuest {},
        ),
        (json!({"v":1,"id":7,"command":"stop"}), Command::Stop {}),
    ] {
        client.send(&request.to_string());
        let order = fixture.order();
        assert_eq!(order.command, expected);
        order.reply.error(ErrorCode::WrongRole, "no");
        assert_eq!(
            client.read()["error"],
            json!({"code": "wrong-role", "message": "no"})
        );
    }
}

#[test]
fn dropped_command_gets_an_error_reply() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    client.send(r#"{"v":1,"id":7,"command":"stop"}"#);
    drop(fixture.order());
    assert_eq!(error_of(&client.read()).0, "engine-failed");
    let Fixture {
        commands, server, ..
    } = fixture;
    drop(commands);
    client.send(r#"{"v":1,"id":8,"command":"stop"}"#);
    assert_eq!(error_of(&client.read()).0, "engine-failed");
    drop(server);
}

#[test]
fn pending_commands_are_limited_per_client() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    for id in 0..=MAX_PENDING_COMMANDS {
        client.send(&json!({"v": 1, "id": id, "command": "stop"}).to_string());
    }
    let reply = client.read();
    assert_eq!(
        (reply["id"].as_u64(), error_of(&reply).0),
        (Some(MAX_PENDING_COMMANDS as u64), "bad-request")
    );
    fixture.order().reply.ok(OkBody::Empty);
    assert_eq!(client.read(), json!({"v": 1, "id": 0, "ok": {}}));
}

#[test]
fn half_closed_client_still_gets_replies() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    client.send(r#"{"v":1,"id":7,"command":"stop"}"#);
    client
        .stream
        .shutdown(std::net::Shutdown::Write)
        .expect("half closed");
    fixture.order().reply.ok(OkBody::Empty);
    assert_eq!(client.read(), json!({"v": 1, "id": 7, "ok": {}}));
    assert!(client.is_closed());
}

#[test]
fn reply_to_a_disconnected_client_is_dropped() {
    let fixture = Fixture::new();
    let mut client = fixture.connect();
    client.send(r#"{"v":1,"id":7,"command":"stop"}"#);
    let order = fixture.order();
    drop(client);
    order.reply.ok(OkBody::Empty);
    assert_eq!(
        fixture
            .connect()
            .request(&json!({"v": 1, "id": 5, "command": "status"}))["id"],
        5
    );
}
