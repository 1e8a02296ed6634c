//! Smoke test for the minimum-pause benchmark, which is rarely run otherwise.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use crate::common::client::Traffic;
use crate::common::engine::spec;
use crate::common::{in_guest_lab, measure};
use serde_json::Value;

#[test]
fn floor_benchmark_serves_traffic_and_reports_pause_times() {
    in_guest_lab(|lab| {
        let file = lab.folder().join("spec.json");
        fs::write(&file, spec(lab, 1).to_string()).expect("write");
        let mut measure = Command::new(measure())
            .args(["floor", "--spec"])
            .arg(&file)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("start the benchmark");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        let mut orders = measure.stdin.take().expect("a pipe");
        orders.write_all(b"\n").expect("send the request");
        let mut line = String::new();
        let answers = measure.stdout.take().expect("a pipe");
        BufReader::new(answers)
            .read_line(&mut line)
            .expect("answered");
        let found: Value = serde_json::from_str(&line).expect("JSON");
        assert!(found["whole"]["p50_us"].as_u64() > Some(0), "{found}");
        for part in ["stop", "save", "cont"] {
            assert!(found["parts"][part]["p99_us"].is_u64(), "{found}");
        }
        drop(traffic);
        drop(orders);
        assert!(measure.wait().expect("ended").success());
    });
}
