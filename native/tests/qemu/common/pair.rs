//! A primary, a secondary and a client of their guest.

use serde_json::{Value, json};

use super::client::{Traffic, guest_command};
use super::engine::Engine;

pub struct Pair {
    /// Runs the guest.
    pub first: Engine,
    /// Has the replica.
    pub second: Engine,
    /// A connection to the guest.
    pub traffic: Traffic,
}

impl Pair {
    /// Starts both engines and waits until the guest is protected.
    pub fn start(first: &Value, second: &Value) -> Self {
        let second = Engine::start(second);
        let first = Engine::start(first);
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        Self {
            first,
            second,
            traffic,
        }
    }

    /// Asserts that replication continues on the original connection.
    pub fn assert_replicating(&mut self) {
        self.traffic.wait_progress(20);
        assert_eq!(self.first.status()["state"], "protected");
        assert_eq!(self.second.status()["state"], "in-sync");
        for engine in [&self.first, &self.second] {
            assert_eq!(engine.log_count("was lost"), 0, "a link was lost");
        }
        assert_eq!(self.second.log_count("the primary is connected"), 1);
    }

    /// Verifies the client's replies and stops both engines.
    pub fn stop(self) {
        self.traffic.finish();
        self.first.stop();
        self.second.stop();
    }
}

/// Lets a primary that has lost its link run unprotected in `generation`.
pub fn run_unprotected(primary: &Engine, generation: u64) {
    let connections = &primary.wait_state("frozen")["peer"]["connections"];
    let command =
        json!({"command": "enter-solo", "generation": generation, "connections": connections});
    primary.command(command).expect("enter-solo");
}

/// Whether the last initial sync of `primary` was a resync.
pub fn has_used_base(primary: &Engine) -> bool {
    let starts = primary.lines_with("starting initial sync");
    starts.last().expect("an initial sync has started")["has_base"] == true
}

/// Counts the logged connection rejections of this `kind`.
pub fn refusals(engine: &Engine, kind: &str) -> usize {
    engine
        .lines_with("rejected an incoming sync connection")
        .iter()
        .filter(|line| line["kind"] == kind)
        .count()
}

/// Asserts that a client connection survives a failover at a high dirty rate.
pub fn assert_failover_under_load(first: Engine, second: &Engine) {
    let mut traffic = Traffic::start();
    guest_command("dirty 3000", true);
    traffic.wait_progress(50);
    first.kill();
    second.promote("hot", 2).expect("hot");
    traffic.wait_progress(100);
    traffic.finish();
}
