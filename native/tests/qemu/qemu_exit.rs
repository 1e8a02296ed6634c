//! Unexpected QEMU exits.

use std::os::fd::OwnedFd;
use std::time::Duration;
use std::{fs, ptr, thread};

use crate::common::engine::{Engine, protected_pair, signal_process, spec, wait_gone};
use crate::common::pair::Pair;
use crate::common::{in_guest_lab, skip};
use kemari_engine::guest::dirty::choice::{Kind, is_supported};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, Signal, pidfd_getfd, pidfd_open};
use serde_json::{Value, json};

/// Kills QEMU and asserts that its engine exits and logs the cause.
fn kill_qemu(engine: Engine) {
    let pid = engine.qemu_pid();
    signal_process(pid, Signal::KILL);
    assert_reports_kill(engine, pid);
}

fn assert_reports_kill(mut engine: Engine, pid: u32) {
    assert_eq!(engine.wait_exit().code(), Some(4));
    let line = engine.last_line();
    let last: Value = serde_json::from_str(&line).expect("JSON");
    assert_eq!(
        (&last["level"], &last["code"]),
        (&"ERROR".into(), &"guest-lost".into())
    );
    let message = last["message"].as_str().expect("error message");
    assert!(
        message.contains(&pid.to_string()) && message.contains("signal 9"),
        "{message}"
    );
    wait_gone(pid);
}

/// The numbers in the folder `name` of process `pid`.
fn numbers(pid: i32, name: &str) -> impl Iterator<Item = i32> {
    let entries = fs::read_dir(format!("/proc/{pid}/{name}")).expect("QEMU runs");
    (entries.flatten()).filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Kills process `pid`, and delays the end of its descriptors and of one thread. A QEMU with much RAM exits like that.
fn kill_slowly(pid: u32) {
    let raw = pid.cast_signed();
    let pidfd = pidfd_open(Pid::from_raw(raw).expect("a pid"), PidfdFlags::empty()).expect("pidfd");
    let copy = |number| pidfd_getfd(&pidfd, number, PidfdGetfdFlags::empty()).ok();
    let _descriptors: Vec<OwnedFd> = numbers(raw, "fd").filter_map(copy).collect();
    let task = numbers(raw, "task")
        .find(|&task| task != raw)
        .expect("a second thread");
    // SAFETY: without options, PTRACE_SEIZE accesses no memory.
    let seized = unsafe { libc::ptrace(libc::PTRACE_SEIZE, task, 0_usize, 0_usize) };
    assert_eq!(seized, 0, "trace the thread");
    signal_process(pid, Signal::KILL);
    thread::sleep(Duration::from_secs(2));
    // SAFETY: the status pointer may be null.
    let reaped = unsafe { libc::waitpid(task, ptr::null_mut(), libc::__WALL) };
    assert_eq!(reaped, task);
}

#[test]
fn a_scan_that_fails_during_a_slow_exit_does_not_hide_the_kill() {
    if !is_supported(Kind::PageTables) {
        return skip("needs PAGEMAP_SCAN (Linux 6.7)");
    }
    in_guest_lab(|lab| {
        let [first, second] = [1, 2].map(|node| {
            let mut spec = spec(lab, node);
            spec["machine"]["tracker"] = json!("pagemap-scan");
            // The next scan must precede the next checkpoint, which would wait for QEMU.
            spec["limits"]["max_epoch_age_ms"] = json!(5000);
            spec
        });
        let pair = Pair::start(&first, &second);
        pair.traffic.finish();
        thread::sleep(Duration::from_secs(1));
        let pid = pair.first.qemu_pid();
        kill_slowly(pid);
        assert_reports_kill(pair.first, pid);
    });
}

#[test]
fn engine_exits_with_its_qemu_and_the_guest_survives_on_the_peer() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = protected_pair(lab);

        kill_qemu(second);
        first.wait_state("frozen");
        let second = Engine::start(&spec(lab, 2));
        first.wait_state("protected");
        traffic.wait_progress(50);

        kill_qemu(first);
        second.promote("hot", 2).expect("promote");
        traffic.wait_progress(50);

        // SIGTERM to QEMU does not count as a guest power-off.
        let first = Engine::start(&spec(lab, 1));
        second.wait_state("protected");
        let mut second = second;
        signal_process(second.qemu_pid(), Signal::TERM);
        second.wait_exit();
        assert_eq!(first.wait_state("in-sync")["generation"], 2);
        first.promote("hot", 3).expect("promote");
        traffic.wait_progress(50);
        traffic.finish();
    });
}
