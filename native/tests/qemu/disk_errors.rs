//! Errors of a backend. nbdkit injects read errors while a file exists.

use std::fs;
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::disk::{ENTRIES, ENTRY_BYTES, WriteVerifier, stored, with};
use crate::common::engine::{Engine, spec};
use crate::common::{Lab, OnDrop, eventually, in_guest_lab};
use kemari_engine::sys::process::spawn_bound;
use serde_json::{Value, json};

/// Serves a new image. Returns its disk specification, its path, the file that enables the errors, and the server's guard.
fn served(lab: &Lab, node: u8) -> (Value, PathBuf, PathBuf, impl Sized) {
    let [image, trigger] =
        ["image", "fail"].map(|name| lab.folder().join(format!("{name}-{node}")));
    fs::write(&image, vec![0; ENTRIES * ENTRY_BYTES]).expect("create the image");
    let port = 10_808 + u16::from(node);
    let mut server = Command::new("nbdkit");
    server.args(["-f", "--ipaddr", "127.0.0.1", "--port", &port.to_string()]);
    server.args(["--filter=error", "file"]).arg(&image);
    server.arg("error-pread-rate=1");
    server.arg(format!("error-pread-file={}", trigger.display()));
    let mut server = spawn_bound(server, &[]).expect("nbdkit");
    eventually("nbdkit listens", || {
        TcpStream::connect(("127.0.0.1", port)).ok()
    });
    let source = json!({"kind": "nbd", "host": "127.0.0.1", "port": port, "export": ""});
    let disk = json!({"source": source, "format": "raw", "read_only": false, "serial": "served"});
    let guard = OnDrop(move || {
        server.kill().expect("kill the server");
        server.wait().expect("ended");
    });
    (disk, image, trigger, guard)
}

/// Starts a protected guest with a replicated disk. `copies` has the disk specification of each node.
fn protect_replicated(lab: &Lab, copies: [&Value; 2]) -> [Engine; 2] {
    let engines = [1, 2].map(|node| {
        let mut disk = copies[usize::from(node) - 1].clone();
        disk["marks"] = json!(lab.folder().join(format!("{node}.marks")));
        Engine::start(&with(spec(lab, node), disk))
    });
    engines[0].promote("cold", 1).expect("cold");
    engines[0].wait_state("protected");
    engines
}

/// Starts the errors, and asks the guest to read its entries.
fn read_with_errors(trigger: &Path, verifier: &mut WriteVerifier) {
    fs::write(trigger, "").expect("enable the errors");
    writeln!(verifier.stream, "noted").expect("send the request");
}

#[test]
fn failed_read_is_repeated_on_the_other_copy() {
    in_guest_lab(|lab| {
        let disks = [1, 2].map(|node| served(lab, node));
        let [first, second] = protect_replicated(lab, [&disks[0].0, &disks[1].0]);
        let mut verifier = WriteVerifier::open();
        verifier.write(20);
        read_with_errors(&disks[0].2, &mut verifier);
        first.wait_status("a failed read", |status| status["disks_unreadable"] == true);
        first.kill();
        second.promote("hot", 2).expect("hot");
        assert_eq!(verifier.read_reply(), "noted 20\n");
        verifier.write(5);
        assert_eq!(stored(&disks[1].1), 25);
    });
}

#[test]
fn idle_guest_fails_over_from_a_dead_backend() {
    in_guest_lab(|lab| {
        let disks = [1, 2].map(|node| served(lab, node));
        let [mut first, second] = protect_replicated(lab, [&disks[0].0, &disks[1].0]);
        let mut verifier = WriteVerifier::open();
        verifier.write(20);
        let [(.., server), (_, image, _, _other_server)] = disks;
        drop(server);
        assert!(!first.wait_exit().success());
        second.promote("hot", 2).expect("hot");
        verifier.write(5);
        assert_eq!(stored(&image), 25);
    });
}

#[test]
fn stop_policy_pauses_the_guest_until_the_read_succeeds() {
    in_guest_lab(|lab| {
        let (mut disk, _, trigger, _server) = served(lab, 1);
        disk["error_policy"] = json!({"stop_on_read": true, "stop_on_write": true});
        let start = |node| Engine::start(&with(spec(lab, node), disk.clone()));
        let first = start(1);
        first.promote("cold", 1).expect("cold");
        let mut verifier = WriteVerifier::open();
        verifier.write(20);
        let mut fail_and_recover = || {
            read_with_errors(&trigger, &mut verifier);
            first.wait_status("a lasting read error", |status| {
                status["disks_refuse"] == true && status["disks_wait_ms"].as_u64() > Some(3000)
            });
            fs::remove_file(&trigger).expect("disable the errors");
            assert_eq!(verifier.read_reply(), "noted 20\n");
            first.wait_status("recovered", |status| status["disks_refuse"] == false);
        };
        fail_and_recover();
        assert!(first.log_count("error_policy='stop'") > 0);
        let _second = start(2);
        first.wait_state("protected");
        fail_and_recover();
        assert_eq!(first.status()["state"], "protected");
    });
}
