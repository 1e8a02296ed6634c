//! Compare mode: output leaves without a checkpoint once the follower has produced it too, and a failover keeps that promise.

use std::fs;
use std::net::UdpSocket;

use rustix::mount::mount_bind;
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::client::guest_command;
use crate::common::compare::{
    Client, counter, paws_drops, start_engine, start_pair, suspend_while_ahead, wait_for_fallback,
    wait_for_matches,
};
use crate::common::disk::{WriteVerifier, store, stored, with_disk, with_replicated_disk};
use crate::common::engine::{Engine, pc_spec, proxied_spec, signal_process, spec, wait_gone};
use crate::common::layout::with_virt_install_devices;
use crate::common::proxy::Proxy;
use crate::common::{Lab, eventually, in_guest_lab};
use crate::interfaces::second_bridge;

fn start_plain(lab: &Lab) -> (Engine, Engine, Client) {
    let (first, second) = start_pair([1, 2].map(|node| spec(lab, node)));
    (first, second, Client::connect())
}

fn configure(engine: &Engine, mode: &str) {
    let command = json!({"command": "configure", "tuning": {"sync_mode": mode}});
    engine.command(command).expect("configure");
}

fn follower_pid(secondary: &Engine) -> u32 {
    let pid = secondary.logged("QEMU is up", "pid").as_u64();
    let pid = u32::try_from(pid.expect("a pid")).expect("a pid");
    assert_ne!(pid, secondary.qemu_pid());
    pid
}

#[test]
fn one_connection_survives_matches_a_fallback_and_the_promotion_of_the_follower() {
    in_guest_lab(|lab| {
        let (first, second, mut client) = start_plain(lab);
        wait_for_matches(&first, || client.count());

        let forced = counter(&first, "forced_checkpoints");
        wait_for_fallback(&first, "different", || _ = client.read_clock());
        assert!(counter(&first, "forced_checkpoints") > forced);
        wait_for_matches(&first, || client.count());

        let before = client.read_clock();
        suspend_while_ahead(&first, &second, || {
            client.count();
            true
        });
        assert_eq!(second.console(), "");
        first.kill();
        let drops = paws_drops();
        second.promote("hot", 2).expect("hot");
        assert_eq!(second.log_count("promoted the follower"), 1);
        client.count();
        assert!(client.read_clock() > before);
        assert_eq!(paws_drops(), drops);

        // The former follower is an ordinary guest: it gets a replica and a follower, and moves back.
        let first = start_engine(spec(lab, 1));
        second.wait_state("protected");
        wait_for_matches(&second, || client.count());
        let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": 3});
        second.command(demote).expect("demote");
        first.wait_state("handed-over");
        first.promote("hot", 3).expect("promote");
        first.wait_state("protected");
        wait_for_matches(&first, || client.count());
    });
}

#[test]
fn overlay_of_a_guest_with_two_vcpus_and_many_devices_reaches_the_disk_only_at_the_promotion() {
    in_guest_lab(|lab| {
        let [(one, _), (two, copy)] = [1, 2].map(|node| {
            let (mut spec, copy) = with_replicated_disk(pc_spec(lab, node), lab, node);
            spec["tuning"]["flush"] = json!("memory");
            spec["machine"]["vcpus"] = json!(2);
            (with_virt_install_devices(spec), copy)
        });
        let (first, second) = start_pair([one, two]);
        let (mut client, mut verifier) = (Client::connect(), WriteVerifier::open());
        wait_for_matches(&first, || client.count());
        wait_for_matches(&first, || verifier.write(2));
        // A checkpoint can store the writes, and a later packet then puts the follower ahead again.
        eventually("only the overlay has the last write", || {
            first.signal(Signal::CONT);
            suspend_while_ahead(&first, &second, || {
                verifier.write(2);
                true
            });
            (stored(&copy) < verifier.confirmed).then_some(())
        });
        first.kill();
        assert!(stored(&copy) < verifier.confirmed);
        second.promote("hot", 2).expect("hot");
        verifier.check();
        assert_eq!(stored(&copy), verifier.confirmed);
        verifier.write(5);
        assert_eq!(stored(&copy), verifier.confirmed);
    });
}

#[test]
fn strict_flush_is_durable_on_both_hosts_before_its_reply() {
    in_guest_lab(|lab| {
        let [(one, first_copy), (two, second_copy)] =
            [1, 2].map(|node| with_replicated_disk(spec(lab, node), lab, node));
        let (first, _second) = start_pair([one, two]);
        let mut client = Client::connect();
        let mut verifier = WriteVerifier::open();
        wait_for_matches(&first, || client.count());
        wait_for_fallback(&first, "flush", || {
            verifier.write(1);
            for copy in [&first_copy, &second_copy] {
                assert_eq!(stored(copy), verifier.confirmed);
            }
        });
    });
}

#[test]
fn hung_or_dead_follower_causes_a_fallback_and_is_never_bypassed() {
    in_guest_lab(|lab| {
        let (first, second, mut client) = start_plain(lab);
        wait_for_matches(&first, || client.count());
        let follower = follower_pid(&second);
        signal_process(follower, Signal::STOP);
        wait_for_fallback(&first, "slow", || client.count());
        signal_process(follower, Signal::KILL);
        let status = wait_for_fallback(&first, "failed", || client.count());
        assert!(status["detail"].is_string(), "{status}");
        assert_eq!(second.log_count("the primary is connected"), 1);

        // The replica lacks replies that the client has seen, so it must not be promoted.
        suspend_while_ahead(&first, &second, || {
            client.count();
            true
        });
        let follower = follower_pid(&second);
        signal_process(follower, Signal::KILL);
        wait_gone(follower);
        let refusal = second.promote("hot", 2).expect_err("the follower is gone");
        assert_eq!(refusal.code, "replica-incomplete");
        second.wait_state("empty");
        first.signal(Signal::CONT);
        client.count();
    });
}

#[test]
fn reload_starts_and_ends_the_follower() {
    in_guest_lab(|lab| {
        let (first, second, mut client) = start_plain(lab);
        wait_for_matches(&first, || client.count());
        let follower = follower_pid(&second);
        configure(&second, "adaptive");
        wait_for_fallback(&first, "peer-mode", || client.count());
        wait_gone(follower);
        configure(&second, "compare");
        wait_for_matches(&first, || client.count());
        configure(&first, "adaptive");
        second.wait_status("no comparison", |status| status["follower"] == "paused");
        assert_eq!(first.status()["compare"], Value::Null);
        first.kill();
        second.promote("hot", 2).expect("hot");
        assert_eq!(second.log_count("promoted the follower"), 0);
        client.count();
    });
}

#[test]
fn shared_disk_is_refused_by_name() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let (first, _second) = start_pair([1, 2].map(|node| with_disk(spec(lab, node), &store)));
        let mut client = Client::connect();
        let status = wait_for_fallback(&first, "unsupported", || client.count());
        let detail = status["detail"].as_str().expect("a detail");
        assert!(detail.contains("shared or read-only disk"), "{detail}");
        assert_eq!(status["matched_packets"], 0);
    });
}

#[test]
fn follower_starts_once_the_secondary_has_the_memory() {
    in_guest_lab(|lab| {
        let meminfo = lab.folder().join("meminfo");
        let report = |mib: u64| {
            fs::write(&meminfo, format!("MemAvailable: {} kB\n", mib << 10)).expect("write");
        };
        report(8192);
        mount_bind(&meminfo, "/proc/meminfo").expect("replace /proc/meminfo in the lab");
        let [first, second] = [1, 2].map(|node| Engine::start(&spec(lab, node)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut client = Client::connect();
        report(100);
        configure(&second, "compare");
        configure(&first, "compare");
        wait_for_fallback(&first, "memory", || client.count());
        assert_eq!(first.status()["state"], "protected");
        report(8192);
        wait_for_matches(&first, || client.count());
    });
}

/// The secondary would otherwise take a busy guest without output for a failed primary.
#[test]
fn long_epoch_has_heartbeats_at_the_usual_checkpoint_rate() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let (first, _second) = start_pair([proxied_spec(lab, 1), spec(lab, 2)]);
        let mut client = Client::connect();
        guest_command("dirty 2000", true);
        wait_for_matches(&first, || client.count());
        let heartbeats_until_next_epoch = || {
            let (before, epoch) = (proxy.heartbeats(), first.status()["epoch"].take());
            first.wait_status("the next epoch", |status| status["epoch"] != epoch);
            proxy.heartbeats() - before
        };
        // The link itself sends fewer than ten in that time.
        eventually("an epoch with 20 heartbeats", || {
            (heartbeats_until_next_epoch() >= 20).then_some(())
        });
    });
}

#[test]
fn interface_that_the_guest_leaves_down_does_not_block_the_other() {
    in_guest_lab(|lab| {
        second_bridge();
        let (first, _second) = start_pair([1, 2].map(|node| {
            let mut spec = spec(lab, node);
            let interfaces = spec["machine"]["interfaces"].as_array_mut();
            interfaces.expect("interfaces").push(json!({
                "mac": "52:54:00:6b:00:02", "model": "virtio", "tap": format!("kt{node}-second"), "bridge": "br1",
            }));
            spec
        }));
        let mut client = Client::connect();
        let socket = UdpSocket::bind("10.77.4.254:0").expect("a socket");
        socket.set_broadcast(true).expect("allow broadcasts");
        // Together, the rounds overfill the sockets of both guests.
        for _ in 0..20 {
            wait_for_matches(&first, || {
                for _ in 0..50 {
                    (socket.send_to(&[0; 1400], "10.77.4.255:9")).expect("send");
                }
                client.count();
            });
        }
    });
}
