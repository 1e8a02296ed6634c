//! Refused commands and peers, and demotion without a replica.

use std::fs;
use std::io::{ErrorKind, Read};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use crate::common::client::Traffic;
use crate::common::disk::with_replicated_disk;
use crate::common::engine::{Engine, proxied_spec, spec};
use crate::common::proxy::Proxy;
use crate::common::{OnDrop, eventually, in_guest_lab, ip};
use serde_json::json;

#[test]
fn an_incomplete_replica_is_not_promoted_and_a_demotion_waits_for_it_or_parks_the_guest() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let second = Engine::start(&spec(lab, 2));
        let first = Engine::start(&proxied_spec(lab, 1));
        let refusal = second.promote("hot", 1).expect_err("empty");
        assert_eq!(refusal.code, "replica-incomplete");
        let solo = json!({"command": "enter-solo", "generation": 9});
        assert_eq!(
            first.command(solo).expect_err("secondary").code,
            "wrong-role"
        );
        proxy.cut();
        first.promote("cold", 4).expect("cold");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        assert_eq!(first.status()["state"], "solo");

        // Without a replica, demotion pauses the guest and promotion resumes it.
        let demote = json!({"command": "demote", "timeout_ms": 60_000});
        let demoted = first.command(demote.clone()).expect("demote");
        assert_eq!(demoted["demoted"], "parked");
        let status = first.wait_state("parked");
        assert_eq!(
            (&status["role"], &status["guest"]),
            (&json!("secondary"), &json!("paused"))
        );
        let answers = traffic.answers();
        assert_eq!(
            first.command(demote.clone()).expect("again")["demoted"],
            "parked"
        );
        assert_eq!(
            first.promote("cold", 5).expect_err("cold").code,
            "wrong-role"
        );
        assert_eq!(
            first.promote("hot", 4).expect_err("stale").code,
            "stale-generation"
        );
        thread::sleep(Duration::from_millis(500));
        assert!(traffic.answers() <= answers + 4, "a parked guest answers");
        first.promote("hot", 5).expect("hot");
        traffic.wait_progress(20);

        // Start a slow initial sync.
        proxy.rate_limit(4 << 20);
        proxy.allow_connections();
        first.wait_state("syncing");
        let status = second.wait_state("receiving");
        assert!(
            status["sync_progress"]["percent"].as_u64() < Some(100),
            "{status}"
        );
        let refusal = second.promote("hot", 6).expect_err("receiving");
        assert_eq!(refusal.code, "replica-incomplete");
        assert!(refusal.message.contains("receiving"), "{}", refusal.message);
        let refusal = second.promote("cold", 6).expect_err("the peer runs it");
        assert_eq!(refusal.code, "peer-is-primary");
        traffic.wait_progress(5);

        // A link failure discards the partial replica. The primary stays unprotected.
        proxy.cut();
        second.wait_state("empty");
        first.wait_state("solo");
        traffic.wait_progress(20);
        proxy.rate_limit(16 << 20);
        proxy.allow_connections();
        first.wait_state("syncing");
        // The later demote request supersedes the earlier one, whose client may have died.
        let demotions = [0, 1].map(|_| first.command_async(demote.clone()));
        thread::sleep(Duration::from_millis(500));
        proxy.clear_rate_limit();
        let [mut one, mut other] = demotions.map(|demotion| demotion.join().expect("thread"));
        if one.is_err() {
            (one, other) = (other, one);
        }
        assert_eq!(one.expect("demote")["demoted"], "handed-over");
        let refusal = other.expect_err("an earlier one");
        assert!(
            refusal.message.contains("superseded by a newer demote"),
            "{}",
            refusal.message
        );
        let status = second.wait_state("handed-over");
        assert_eq!(status["generation"], 5);
        second.promote("hot", 6).expect("hot");
        traffic.wait_progress(20);
        traffic.finish();
        second.stop();
        first.stop();
    });
}

#[test]
fn parked_guest_is_not_replaced_by_a_different_vm() {
    in_guest_lab(|lab| {
        let first = Engine::start(&spec(lab, 1));
        first.promote("cold", 4).expect("cold");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        let demote = json!({"command": "demote", "timeout_ms": 60_000});
        assert_eq!(first.command(demote).expect("demote")["demoted"], "parked");
        first.wait_state("parked");

        // The other VM has the same IP address, so it needs a separate bridge.
        ip("link add br1 type bridge");
        ip("link set br1 up");
        let mut other_resource = spec(lab, 2);
        other_resource["machine"]["interfaces"][0]["bridge"] = json!("br1");
        let mut other_guest = other_resource.clone();
        other_resource["resource"] = json!("vm2");
        other_guest["machine"]["uuid"] = json!("11111111-2222-4333-8444-555555555555");
        let other_vms = [
            (other_resource, "this engine serves vm1, not vm2"),
            (other_guest, "the VM's uuid is"),
        ];
        for (unauthorized, why) in other_vms {
            let unauthorized = Engine::start(&unauthorized);
            unauthorized.promote("cold", 9).expect("cold");
            unauthorized.wait_error(why);
            assert!(
                first.log_count(&format!("refused the connection from n2: {why}")) > 0,
                "{why}"
            );
            let status = first.status();
            assert_eq!(
                (&status["role"], &status["state"], &status["guest"]),
                (&json!("secondary"), &json!("parked"), &json!("paused"))
            );
            unauthorized.stop();
        }

        // The refused peers did not change the generation.
        assert_eq!(first.wait_state("parked")["generation"], 4);
        first.promote("hot", 5).expect("hot");
        traffic.wait_progress(20);
        traffic.finish();
        first.stop();
    });
}

/// Number of idle connections, below the engine's limit on concurrent handshakes.
const SILENT: usize = 5;

/// Keeps idle connections to `address` open until `stop` is set. Replaces those that the engine closes.
fn keep_silent(address: &str, open: &AtomicUsize, stop: &AtomicBool) {
    let mut connections = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        connections.retain_mut(is_open);
        while connections.len() < SILENT {
            let connection = TcpStream::connect(address).expect("the sync port");
            connection.set_nonblocking(true).expect("nonblocking");
            connections.push(connection);
        }
        open.store(connections.len(), Ordering::Relaxed);
        thread::sleep(Duration::from_millis(20));
    }
}

fn is_open(connection: &mut TcpStream) -> bool {
    let outcome = connection.read(&mut [0; 1]);
    matches!(outcome, Err(error) if error.kind() == ErrorKind::WouldBlock)
}

#[test]
fn idle_connections_do_not_block_the_primary() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let second = Engine::start(&spec(lab, 2));
        let first = Engine::start(&proxied_spec(lab, 1));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);

        let (open, stop) = (AtomicUsize::new(0), AtomicBool::new(false));
        thread::scope(|scope| {
            let silence = scope.spawn(|| keep_silent("10.77.2.2:7900", &open, &stop));
            // Stop the thread on panic too, because the scope joins it.
            let _end = OnDrop(|| stop.store(true, Ordering::Relaxed));
            eventually("the idle connections are open", || {
                (open.load(Ordering::Relaxed) == SILENT).then_some(())
            });
            proxy.cut();
            first.wait_state("frozen");
            proxy.heal();
            first.wait_state("protected");
            traffic.wait_progress(20);
            assert!(!silence.is_finished(), "the idle client exited early");
        });
        traffic.finish();
        first.stop();
        second.stop();
    });
}

#[test]
fn a_peer_before_release_0_8_0_is_refused_and_the_guest_keeps_running() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        proxy.limit_protocol(15);
        let (primary, _) = with_replicated_disk(proxied_spec(lab, 1), lab, 1);
        let (secondary, disk) = with_replicated_disk(spec(lab, 2), lab, 2);
        let (first, second) = (Engine::start(&primary), Engine::start(&secondary));
        second.wait_state("empty");
        let stored = || [&disk, &disk.with_extension("marks")].map(|path| fs::read(path).ok());
        let before = stored();
        first.promote("cold", 1).expect("cold");

        let status = first.wait_error("upgrade n2 to 0.8.0 first, or disable the VM");
        let cause = json!({"code": "release-differs", "node": "n2"});
        assert_eq!(status["last_error_cause"], cause);
        second.wait_error("upgrade the primary to 0.8.0 first, or disable the VM");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        traffic.finish();
        assert_eq!(first.status()["state"], "solo");
        assert_eq!(second.status()["state"], "empty");
        assert!(stored() == before, "the disk or its bitmap has changed");
    });
}
