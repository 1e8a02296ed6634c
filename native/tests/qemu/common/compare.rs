//! A client and waits for the tests of compare mode.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::client::connect;
use super::engine::Engine;
use super::eventually;

/// One connection to the guest's counter.
pub struct Client {
    lines: BufReader<TcpStream>,
    counter: u64,
}

impl Client {
    pub fn connect() -> Self {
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
    pub fn count(&mut self) {
        (0..20).for_each(|_| self.count_once());
    }

    pub fn count_once(&mut self) {
        self.counter += 1;
        assert_eq!(self.ask("count"), format!("count {}\n", self.counter));
    }

    /// The two guests never read the same nanosecond.
    pub fn read_clock(&mut self) -> u64 {
        let reply = self.ask("time 0");
        let nanoseconds = reply.trim().strip_prefix("time ").expect("the time");
        nanoseconds.parse().expect("a number")
    }
}

/// Starts an engine in compare mode.
pub fn start_engine(mut spec: Value) -> Engine {
    spec["tuning"]["sync_mode"] = json!("compare");
    Engine::start(&spec)
}

pub fn start_pair(specs: [Value; 2]) -> (Engine, Engine) {
    let [first, second] = specs.map(start_engine);
    first.promote("cold", 1).expect("cold");
    first.wait_state("protected");
    (first, second)
}

pub fn counter(primary: &Engine, name: &str) -> u64 {
    (primary.status()["compare"][name].as_u64()).expect("a counter")
}

/// Repeats `work` until 100 more packets have matched.
pub fn wait_for_matches(primary: &Engine, mut work: impl FnMut()) {
    let goal = counter(primary, "matched_packets") + 100;
    eventually("packets match", || {
        work();
        (counter(primary, "matched_packets") >= goal).then_some(())
    });
}

/// Repeats `work` until the pair has fallen back for `reason`. Returns the status of compare mode.
pub fn wait_for_fallback(primary: &Engine, reason: &str, mut work: impl FnMut()) -> Value {
    let status = eventually(&format!("a fallback for the reason {reason}"), || {
        work();
        Some(primary.status()["compare"].take()).filter(|status| status["fallback"] == reason)
    });
    assert_eq!(status["active"], false);
    status
}

/// Repeats `work`, and suspends the primary at a moment when the follower is ahead and `work` has returned true.
pub fn suspend_while_ahead(primary: &Engine, secondary: &Engine, mut work: impl FnMut() -> bool) {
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

/// Segments that this namespace has dropped for an old TCP timestamp.
pub fn paws_drops() -> u64 {
    let text = fs::read_to_string("/proc/thread-self/net/netstat").expect("netstat");
    let mut lines = text.lines().map(|line| line.split(' '));
    let (names, values) = (lines.next().expect("names"), lines.next().expect("values"));
    let found = names.zip(values).find(|(name, _)| *name == "PAWSEstab");
    found.expect("PAWSEstab").1.parse().expect("a number")
}
