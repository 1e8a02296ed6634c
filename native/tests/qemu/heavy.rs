//! A guest that writes all over a pool larger than the delta cache and the working set survives a failover.

use std::io::{BufRead, BufReader, Write};

use kemari_engine::guest::dirty::choice::{Kind, is_supported};
use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::engine::{Engine, spec};
use crate::common::{Lab, in_guest_lab, skip};

/// A pattern runs until the pool has been sent twice, or until this many pages have.
const SENT_PAGES_MAX: u64 = 200_000;

/// `configure` changes the specification of each node. Returns the promoted engine.
pub fn run_scenario(
    lab: &Lab,
    pool_mib: u64,
    variables: &[(&str, &str)],
    configure: impl Fn(&mut Value),
) -> Engine {
    let start = |node| {
        let mut spec = spec(lab, node);
        spec["machine"]["memory_mib"] = json!(128 + pool_mib);
        spec["machine"]["vcpus"] = json!(2);
        configure(&mut spec);
        Engine::start_with(&spec, variables)
    };
    let first = start(1);
    first.promote("cold", 1).expect("cold boot");
    // The connection exists before the load, under which a connection attempt can time out.
    let mut service = BufReader::new(connect(7000));
    let mut ask = |line: String| {
        writeln!(service.get_mut(), "{line}").expect("send a command");
        let mut answer = String::new();
        service.read_line(&mut answer).expect("read the answer");
        assert!(!answer.is_empty() && !answer.contains("-1"), "{line}");
        answer
    };
    ask(format!("pool {pool_mib}"));
    let second = start(2);
    first.wait_state("protected");
    for pattern in ["scatter", "skew", "sweep", "mix"] {
        ask(format!("{pattern} {pool_mib} 0"));
        let pages = |status: &Value| status["checkpoint_pages"].as_u64().expect("a count");
        let wanted = pages(&first.status()) + SENT_PAGES_MAX.min(2 * (pool_mib << 8));
        first.wait_status("the pages are sent", |status| pages(status) > wanted);
    }
    // The scrub skips the pages that the next checkpoint replaces.
    ask("rest".to_owned());
    assert_eq!(first.verify_memory(), 0);
    ask(format!("mix {pool_mib} 0"));
    ask("written".to_owned());
    assert_eq!(first.status()["peer"]["connections"], 1);
    first.kill();
    second.promote("hot", 2).expect("failover");
    assert_eq!(ask("verify".to_owned()).trim(), "verify 1");
    second
}

fn with_tracker(tracker: &str, variables: &[(&str, &str)]) {
    if tracker == "pagemap-scan" && !is_supported(Kind::PageTables) {
        return skip("needs PAGEMAP_SCAN (Linux 6.7)");
    }
    in_guest_lab(|lab| {
        // The helper threads share the scan of this much hot RAM.
        let pool_mib = if tracker == "pagemap-scan" { 320 } else { 128 };
        let second = run_scenario(lab, pool_mib, variables, |spec| {
            spec["machine"]["tracker"] = json!(tracker);
        });
        assert_eq!(second.status()["tracker"], tracker);
    });
}

#[test]
fn pagemap_scan() {
    with_tracker("pagemap-scan", &[]);
}

#[test]
fn pagemap_scan_with_a_working_set_and_workers() {
    with_tracker(
        "pagemap-scan",
        &[("KEMARI_TRACKER_STRATEGY", "kvm"), ("KEMARI_WORKERS", "3")],
    );
}

#[test]
fn userfaultfd() {
    with_tracker("userfaultfd", &[]);
}

#[test]
fn compare_tracker() {
    with_tracker("compare", &[]);
}
