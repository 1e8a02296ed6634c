//! Compare mode: output leaves without a checkpoint once the follower has produced it too, and a failover keeps that promise.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::disk::{WriteVerifier, store, stored, with_disk, with_replicated_disk};
use crate::common::engine::{Engine, signal_process, spec, wait_gone};
use crate::common::{Lab, eventually, in_guest_lab};

/// One connection to the guest's counter.
struct Client {
    lines: BufReader<TcpStream>,
    counter: u64,
}

impl Client {
    fn connect() -> Self {
        let lines = BufReader::new(connect(7000));
        Self { lines, counter: 0 }
    }

    fn ask(&mut self, request: &str) -> String {
        let request = format!("{request}\n");
        (self.lines.get_mut().write_all(request.as_bytes())).expect("send the request");
        let mut reply = String::new();
        self.lines.read_line(&mut reply).expect("a reply");
        reply
    }

    /// Both guests give these replies. A failover to the last checkpoint would repeat a number.
    fn count(&mut self) {
        for _ in 0..20 {
            self.counter += 1;
            assert_eq!(self.ask("count"), format!("count {}\n", self.counter));
        }
    }

    /// The two guests never read the same nanosecond.
    fn read_clock(&mut self) -> u64 {
        let reply = self.ask("time 0");
        let nanoseconds = reply.trim().strip_prefix("time ").expect("the time");
        nanoseconds.parse().expect("a number")
    }
}

fn start([first, second]: [Value; 2]) -> (Engine, Engine) {
    let [first, second] = [first, second].map(|mut spec| {
        spec["tuning"]["sync_mode"] = json!("compare");
        Engine::start(&spec)
    });
    first.promote("cold", 1).expect("cold");
    first.wait_state("protected");
    (first, second)
}

fn start_plain(lab: &Lab) -> (Engine, Engine, Client) {
    let (first, second) = start([1, 2].map(|node| spec(lab, node)));
    (first, second, Client::connect())
}

fn counter(primary: &Engine, name: &str) -> u64 {
    (primary.status()["compare"][name].as_u64()).expect("a counter")
}

/// Repeats `work` until 100 more packets have matched.
fn wait_for_matches(primary: &Engine, mut work: impl FnMut()) {
    let goal = counter(primary, "matched_packets") + 100;
    eventually("packets match", || {
        work();
        (counter(primary, "matched_packets") >= goal).then_some(())
    });
}

/// Repeats `work` until the pair has fallen back for `reason`. Returns the status of compare mode.
fn wait_for_fallback(primary: &Engine, reason: &str, mut work: impl FnMut()) -> Value {
    let status = eventually(&format!("a fallback for the reason {reason}"), || {
        work();
        Some(primary.status()["compare"].take()).filter(|status| status["fallback"] == reason)
    });
    assert_eq!(status["active"], false);
    status
}

/// Repeats `work`, and suspends the primary at a moment when the follower is ahead and `work` has returned true.
fn suspend_while_ahead(primary: &Engine, secondary: &Engine, mut work: impl FnMut() -> bool) {
    eventually("the follower is ahead of the replica", || {
        if !work() || secondary.status()["follower"] != "ahead" {
            return None;
        }
        primary.suspend();
        let status = secondary.wait_status("the link is drained", |status| {
            status["peer"]["silence_ms"].as_u64() > Some(200)
        });
        if status["follower"] != "ahead" {
            primary.signal(Signal::CONT);
        }
        (status["follower"] == "ahead").then_some(())
    });
}

fn follower_pid(secondary: &Engine) -> u32 {
    let pid = secondary.logged("QEMU is up", "pid").as_u64();
    let pid = u32::try_from(pid.expect("a pid")).expect("a pid");
    assert_ne!(pid, secondary.qemu_pid());
    pid
}

/// Segments that this namespace has dropped for an old TCP timestamp.
fn paws_drops() -> u64 {
    let text = fs::read_to_string("/proc/thread-self/net/netstat").expect("netstat");
    let mut lines = text.lines().map(|line| line.split(' '));
    let (names, values) = (lines.next().expect("names"), lines.next().expect("values"));
    let found = names.zip(values).find(|(name, _)| *name == "PAWSEstab");
    found.expect("PAWSEstab").1.parse().expect("a number")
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
        let mut returned = spec(lab, 1);
        returned["tuning"]["sync_mode"] = json!("compare");
        let first = Engine::start(&returned);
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
fn overlay_reaches_the_disk_only_at_the_promotion() {
    in_guest_lab(|lab| {
        let [(one, _), (two, copy)] = [1, 2].map(|node| {
            let (mut spec, copy) = with_replicated_disk(spec(lab, node), lab, node);
            spec["tuning"]["flush"] = json!("memory");
            (spec, copy)
        });
        let (first, second) = start([one, two]);
        let (mut client, mut verifier) = (Client::connect(), WriteVerifier::open());
        wait_for_matches(&first, || client.count());
        wait_for_matches(&first, || verifier.write(2));
        suspend_while_ahead(&first, &second, || {
            verifier.write(2);
            true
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
        let (first, _second) = start([one, two]);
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
        let configure = |engine: &Engine, mode: &str| {
            let command = json!({"command": "configure", "tuning": {"sync_mode": mode}});
            engine.command(command).expect("configure");
        };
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
        let (first, _second) = start([1, 2].map(|node| with_disk(spec(lab, node), &store)));
        let mut client = Client::connect();
        let status = wait_for_fallback(&first, "unsupported", || client.count());
        let detail = status["detail"].as_str().expect("a detail");
        assert!(detail.contains("shared or read-only disk"), "{detail}");
        assert_eq!(status["matched_packets"], 0);
    });
}
