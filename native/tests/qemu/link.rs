//! Authentication, connection limits and heartbeats on the replication link.

use std::fs;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use crate::common::client::Traffic;
use crate::common::engine::{Engine, plain, proxied_spec, spec};
use crate::common::pair::{Pair, refusals};
use crate::common::proxy::Proxy;
use crate::common::recorder::Recorder;
use crate::common::unauthorized::{
    CLIENT_ADDRESS, connect_sync_port, frame, handshake, hello, send_plain,
};
use crate::common::{OnDrop, eventually, in_guest_lab, key};
use kemari_engine::wire::limits::FRAME_VERSION;
use kemari_engine::wire::{ControlKind, Nonce};
use serde_json::{Value, json};
use uuid::Uuid;

#[test]
fn unauthorized_clients_are_refused_and_logged_once() {
    in_guest_lab(|lab| {
        let ours = spec(lab, 2);
        let mut pair = Pair::start(&spec(lab, 1), &ours);
        assert_eq!(pair.first.status()["transport"], "tls");
        assert!(
            pair.first
                .log_count("the link to the other host is encrypted")
                > 0
        );

        // Unencrypted connections with the current and other protocol versions.
        let received = send_plain(&frame(ControlKind::Call, Nonce::random().payload()));
        assert!(contains(&received, "uses TLS but its peer uses plain TCP"));
        for version in [1, 2, FRAME_VERSION - 1, FRAME_VERSION + 1, 999] {
            let mut old = frame(ControlKind::Hello, b"{}");
            old[4..6].copy_from_slice(&version.to_le_bytes());
            let received = send_plain(&old);
            assert!(contains(&received, &format!("protocol version {version},")));
        }
        pair.assert_replicating();

        // A different protocol, and an invalid TLS handshake.
        assert_eq!(send_plain(b"GET / HTTP/1.1\r\n\r\n"), b"");
        send_plain(&[0x16, 3, 1, 0, 4, 1, 0, 0, 0]);
        pair.assert_replicating();

        // Repeated attempts with the wrong key.
        let foreign = lab.folder().join("foreign.key");
        key::write(&foreign);
        for _ in 0..5 {
            let error = handshake(&foreign, &hello(&ours)).expect_err("a foreign key");
            assert!(error.contains("copy the key file"), "{error}");
        }
        pair.assert_replicating();

        // The correct key with a different resource, VM or machine configuration.
        let key = key::of_this_lab();
        let mut other = hello(&ours);
        other.resource = "vm2".to_owned();
        for _ in 0..4 {
            handshake(&key, &other).expect("a refusal");
        }
        let refuse = handshake(&key, &other).expect("a refusal");
        assert_eq!(
            pair.second.log_count("refused the connection from n7"),
            1,
            "must be logged once"
        );
        assert!(refuse.message.contains("this engine serves vm1, not vm2"));
        let mut other = hello(&ours);
        other.vm_uuid = Uuid::from_u128(3);
        let refuse = handshake(&key, &other).expect("a refusal");
        assert!(refuse.message.contains("the VM's uuid is"));
        let refuse = handshake(&key, &hello(&ours)).expect("a refusal");
        assert!(refuse.message.contains("the machine configuration differs"));
        for kind in ["transport", "version", "tls", "key"] {
            eventually(&format!("{kind} is logged"), || {
                (refusals(&pair.second, kind) > 0).then_some(())
            });
            assert_eq!(
                refusals(&pair.second, kind),
                1,
                "{kind} must be logged once"
            );
        }
        pair.assert_replicating();

        // The key must not appear in logs or command lines.
        let text = fs::read_to_string(&key).expect("the key");
        let secret = text.lines().nth(1).expect("a line");
        for engine in [&pair.first, &pair.second] {
            assert_eq!(engine.log_count(secret), 0);
            let words = fs::read_to_string(format!("/proc/{}/cmdline", engine.pid()));
            assert!(!words.expect("a process").contains(secret));
        }
        pair.stop();
    });
}

fn contains(received: &[u8], words: &str) -> bool {
    let text = String::from_utf8_lossy(received);
    assert!(text.contains(words), "{words:?} is not in {text:?}");
    true
}

#[test]
fn replayed_session_is_refused_with_and_without_tls() {
    in_guest_lab(|lab| {
        for choice in [|spec: Value| spec, plain] {
            let spy = Recorder::before_the_second();
            let (ours, theirs) = (choice(proxied_spec(lab, 1)), choice(spec(lab, 2)));
            let mut pair = Pair::start(&ours, &theirs);
            let recorded = spy.recorded();
            assert!(recorded.len() > 100_000, "{} bytes", recorded.len());
            for _ in 0..3 {
                send_plain(&recorded);
            }
            eventually("the replay is refused", || {
                let kinds = ["session", "tls", "failed"];
                kinds
                    .iter()
                    .any(|kind| refusals(&pair.second, kind) > 0)
                    .then_some(())
            });
            pair.assert_replicating();
            for kind in ["session", "tls", "failed"] {
                assert!(
                    refusals(&pair.second, kind) <= 1,
                    "{kind} must be logged once"
                );
            }
            if ours["transport"]["kind"] == "plain" {
                assert_eq!(pair.first.status()["transport"], "plain");
                assert!(pair.first.log_count("anyone on its network can read") > 0);
                assert_eq!(refusals(&pair.second, "session"), 1, "must be logged once");
            }
            pair.stop();
            for node in ["n1", "n2"] {
                let _ = fs::remove_file(lab.folder().join(node).join("log"));
            }
        }
    });
}

#[test]
fn a_key_is_replaced_under_a_running_guest() {
    in_guest_lab(|lab| {
        let (ours, theirs) = (spec(lab, 1), spec(lab, 2));
        let mut pair = Pair::start(&ours, &theirs);
        let fingerprint = |engine: &Engine| {
            engine.logged("the link to the other host is encrypted", "fingerprint")
        };
        let before = fingerprint(&pair.second);
        key::write(&key::of_this_lab());
        // The existing connection is unaffected.
        pair.assert_replicating();
        // The secondary loads the new key when it restarts. The primary loads it when it reconnects.
        pair.second.stop();
        let second = Engine::start(&theirs);
        assert_ne!(fingerprint(&second), before);
        second.wait_state("in-sync");
        pair.first.wait_state("protected");
        pair.traffic.wait_progress(20);
        pair.traffic.finish();
        pair.first.stop();
        second.stop();
    });
}

/// Threads of a process.
fn threads(engine: &Engine) -> usize {
    let tasks = fs::read_dir(format!("/proc/{}/task", engine.pid()));
    tasks.expect("a process").count()
}

/// Anonymous resident memory in KiB.
fn own_memory_kib(engine: &Engine) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", engine.pid())).expect("a process");
    let line = status.lines().find(|line| line.starts_with("RssAnon:"));
    let number = line.and_then(|line| line.split_whitespace().nth(1));
    number.and_then(|number| number.parse().ok()).expect("KiB")
}

/// Opens connections until `stop` is set. Keeps some open and sends them one byte at a time.
fn flood(calls: &AtomicUsize, stop: &AtomicBool) {
    let mut open = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let mut socket = connect_sync_port(CLIENT_ADDRESS);
        let number = calls.fetch_add(1, Ordering::Relaxed);
        let word: &[u8] = match number % 4 {
            0 => b"",
            1 => b"K",
            2 => &[0x16],
            _ => b"GET / HTTP/1.1\r\n\r\n",
        };
        let _ = socket.write_all(word);
        open.push(socket);
        if open.len() >= 64 {
            open.drain(..32);
        }
        for socket in &mut open {
            let _ = socket.write_all(&[0]);
        }
    }
}

#[test]
fn connection_flood_uses_bounded_resources_and_does_not_block_the_peer() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let mut pair = Pair::start(&proxied_spec(lab, 1), &spec(lab, 2));
        let (threads_before, memory_before) = (threads(&pair.second), own_memory_kib(&pair.second));
        let (calls, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
        thread::scope(|scope| {
            // Stop the threads on panic too, because the scope joins them.
            let _end = OnDrop(|| stop.store(true, Ordering::Relaxed));
            for _ in 0..2 {
                scope.spawn(|| flood(&calls, &stop));
            }
            let (mut most_threads, mut most_memory) = (0, 0);
            eventually("there is a flood", || {
                most_threads = most_threads.max(threads(&pair.second));
                most_memory = most_memory.max(own_memory_kib(&pair.second));
                (calls.load(Ordering::Relaxed) > 2000).then_some(())
            });
            pair.assert_replicating();
            assert!(
                most_threads <= threads_before + 16,
                "{most_threads} threads"
            );
            assert!(
                most_memory <= memory_before + (32 << 10),
                "{most_memory} KiB"
            );
            assert_eq!(refusals(&pair.second, "many"), 1, "must be logged once");
            // The peer can reconnect during the flood.
            proxy.cut();
            pair.first.wait_state("frozen");
            proxy.heal();
            pair.first.wait_state("protected");
            pair.traffic.wait_progress(20);
        });
        let count = pair
            .second
            .log_count("rejected an incoming sync connection")
            + pair
                .second
                .log_count("repeatedly refused a peer connection");
        assert!(count < 10, "{count} lines about {calls:?} calls");
        pair.stop();
    });
}

#[test]
fn both_nodes_time_out_on_a_silent_link_and_reconnect() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let mut long_timeout = proxied_spec(lab, 1);
        long_timeout["limits"]["ack_timeout_ms"] = json!(60_000);
        let mut pair = Pair::start(&long_timeout, &spec(lab, 2));
        proxy.stall();
        for engine in [&pair.first, &pair.second] {
            eventually("the link times out", || {
                (engine.log_count("was lost: the peer has not sent any data for 3") > 0)
                    .then_some(())
            });
        }
        let status = pair.first.wait_state("frozen");
        assert_eq!(status["peer"]["connected"], false);
        let status = pair.second.status();
        assert_eq!(
            (&status["peer"]["connected"], &status["state"]),
            (&json!(false), &json!("in-sync"))
        );
        proxy.heal();
        pair.first.wait_state("protected");
        pair.traffic.wait_progress(20);
        pair.stop();
    });
}

#[test]
fn heartbeats_keep_a_busy_peer_connected_and_traffic_replaces_them() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        // Make the initial sync outlast the link timeout. The secondary sends only heartbeats during it.
        proxy.rate_limit(6 << 20);
        let second = Engine::start(&spec(lab, 2));
        // The first checkpoint waits behind megabytes in the buffers of the two connections.
        let mut long_timeout = proxied_spec(lab, 1);
        long_timeout["limits"]["ack_timeout_ms"] = json!(10_000);
        let first = Engine::start(&long_timeout);
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        assert_eq!(proxy.initial_syncs(), 1);
        // This many heartbeats span more than the link timeout.
        assert!(proxy.heartbeats() > 12, "{} heartbeats", proxy.heartbeats());
        proxy.clear_rate_limit();
        let mut traffic = Traffic::start();
        traffic.wait_progress(100);
        let (before, acks) = (proxy.heartbeats(), proxy.acks());
        traffic.wait_progress(500);
        let (after, acks) = (proxy.heartbeats(), proxy.acks() - acks);
        assert!(acks > 100, "{acks} acks");
        assert!(
            after - before < acks / 10,
            "{} for {acks} acks",
            after - before
        );
        traffic.finish();
        first.stop();
        second.stop();
    });
}
