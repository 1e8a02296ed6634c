//! The engines refuse an incompatible secondary and report the difference. The guest keeps running.

use std::fs;

use crate::common::client::Traffic;
use crate::common::engine::{Engine, qemu_script, spec};
use crate::common::{Lab, eventually, in_guest_lab};
use object::{Object, ObjectSection};
use serde_json::{Value, json};

/// Copies QEMU and flips one bit of its build id.
fn another_build(lab: &Lab) -> Value {
    let mut program = fs::read("/usr/bin/qemu-system-x86_64").expect("QEMU");
    let parsed = object::File::parse(&program[..]).expect("ELF");
    let note = parsed
        .section_by_name(".note.gnu.build-id")
        .and_then(|section| section.file_range())
        .expect("a build id");
    let last = usize::try_from(note.0 + note.1).expect("in memory") - 1;
    program[last] ^= 1;
    let path = lab.folder().join("another-qemu");
    fs::write(&path, program).expect("write");
    let script = format!(
        "QEMU_MODULE_DIR=/usr/lib/x86_64-linux-gnu/qemu exec {} \"$@\"",
        path.display()
    );
    let script = qemu_script(lab, "another", &script);
    fs::set_permissions(&path, fs::metadata(&script).expect("mode").permissions()).expect("mode");
    json!(script)
}

#[test]
fn machine_mismatch_is_reported_and_the_guest_continues() {
    in_guest_lab(|lab| {
        let first = Engine::start(&spec(lab, 1));
        first.promote("cold", 1).expect("cold");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        let script = |name: &str, more: &str| {
            json!(qemu_script(lab, name, &format!("exec $QEMU \"$@\" {more}")))
        };
        for (field, value, difference, code) in [
            (
                "qemu_arguments",
                json!(["-device", "i6300esb"]),
                "QEMU's further arguments: \"-device i6300esb\" on n2, nothing on n1; also different: devices",
                "machine-differs",
            ),
            // The engine can detect changes made by a wrapper script only by querying QEMU.
            (
                "qemu",
                script("cpu", "-cpu qemu64,svm=off,+ssse3"),
                "CPU features: only n2 has ssse3; also different: CPU bits",
                "cpu-differs",
            ),
            (
                "qemu",
                script("device", "-device virtio-rng-pci,addr=9"),
                "devices: only n2 has virtio-rng-device, virtio-rng-pci at 09.0",
                "machine-differs",
            ),
        ] {
            let mut other = spec(lab, 2);
            other["machine"][field] = value;
            let second = Engine::start(&other);
            let message =
                format!("the machine configuration differs between the hosts: {difference}");
            for engine in [&first, &second] {
                engine.wait_error(&message);
            }
            let cause = json!({"code": code, "node": "n2"});
            assert_eq!(first.status()["last_error_cause"], cause);
            assert_eq!(first.status()["state"], "solo");
            assert_eq!(second.status()["state"], "empty");
            traffic.wait_progress(5);
            second.stop();
        }
        let mut rebuilt = spec(lab, 2);
        rebuilt["machine"]["qemu"] = another_build(lab);
        let second = Engine::start(&rebuilt);
        first.wait_state("protected");
        traffic.wait_progress(20);
        traffic.finish();
        second.stop();
        first.stop();
    });
}

#[test]
fn secondary_adopts_the_running_definition_until_a_cold_boot() {
    in_guest_lab(|lab| {
        let firmware = |node: u8| lab.folder().join(format!("bios-{node}.bin"));
        let (mut running, mut edited) = (spec(lab, 1), spec(lab, 2));
        let original =
            fs::read(running["machine"]["firmware"].as_str().expect("a path")).expect("firmware");
        let mut updated = original.clone();
        updated[0] ^= 1;
        fs::write(firmware(1), original).expect("write");
        fs::write(firmware(2), &updated).expect("write");
        running["machine"]["firmware"] = json!(firmware(1));
        edited["machine"]["firmware"] = json!(firmware(2));
        edited["machine"]["memory_mib"] = json!(160);
        edited["machine"]["cpu"] = json!("max");
        edited["machine"]["type"] = json!("pc-i440fx-7.1");
        let pending_file = format!(
            "{}/pending.json",
            edited["runtime_dir"].as_str().expect("a path")
        );
        let pending = || fs::read_to_string(&pending_file).expect("pending changes");

        let first = Engine::start(&running);
        first.promote("cold", 1).expect("cold");
        fs::write(firmware(1), &updated).expect("update in place");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);

        // This QEMU cannot start the running machine type. The secondary survives and reports the reason.
        let mut limited = edited.clone();
        let script = r#"case "$*" in *i440fx-7.2*) echo "qemu: no such machine" >&2; exit 1;; esac; exec $QEMU "$@""#;
        limited["machine"]["qemu"] = json!(qemu_script(lab, "limited", script));
        let second = Engine::start(&limited);
        first.wait_error("n2 cannot use the running guest's definition: QEMU did not start: qemu: no such machine");
        assert_eq!(second.status()["state"], "empty");
        second.stop();

        let second = Engine::start(&edited);
        first.wait_state("protected");
        assert_eq!(pending(), r#"["machine type","CPU","memory","firmware"]"#);
        first.kill();
        second.promote("hot", 2).expect("hot");
        traffic.wait_progress(20);
        // No node has the original firmware on disk any more.
        let third = Engine::start(&running);
        second.wait_state("protected");
        traffic.wait_progress(20);
        traffic.finish();

        // A node that has adopted a definition boots its own, and its peer then adopts that one.
        second.kill();
        third.stop();
        let first = Engine::start(&running);
        first.promote("cold", 3).expect("cold");
        let gate = lab.folder().join("gate");
        edited["machine"]["qemu"] = test_restore_wrapper(
            lab,
            "slow",
            &format!("while [ ! -e {} ]; do sleep 0.1; done", gate.display()),
        );
        let second = Engine::start(&edited);
        second.wait_state("receiving");
        first.kill();
        second.wait_state("empty");
        assert_ne!(pending(), "[]");
        second.promote("cold", 4).expect("cold");
        assert_eq!(pending(), "[]");
        fs::write(&gate, "").expect("open the gate");
        let mut traffic = Traffic::start();
        let first = Engine::start(&running);
        second.wait_state("protected");
        traffic.wait_progress(20);
        traffic.finish();
        first.stop();
        second.stop();
    });
}

/// Counts the engine's running test restore processes.
fn test_restores(engine: &Engine) -> usize {
    let parent = format!("PPid:\t{}\n", engine.pid());
    let is_test_restore = |folder: &std::path::Path| {
        let read = |name: &str| fs::read_to_string(folder.join(name)).unwrap_or_default();
        read("status").contains(&parent) && read("cmdline").contains("guest=vm1-trial")
    };
    let processes = fs::read_dir("/proc").expect("/proc");
    processes
        .filter_map(Result::ok)
        .filter(|entry| is_test_restore(&entry.path()))
        .count()
}

/// A QEMU wrapper that runs `script` only for the test restore.
fn test_restore_wrapper(lab: &Lab, name: &str, script: &str) -> Value {
    let script = format!("case \"$*\" in *share=off*) {script} ;; esac; exec $QEMU \"$@\"");
    json!(qemu_script(lab, name, &script))
}

#[test]
fn failed_test_restore_reports_the_qemu_error_and_the_guest_continues() {
    in_guest_lab(|lab| {
        let first = Engine::start(&spec(lab, 1));
        first.promote("cold", 1).expect("cold");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        let mut other = spec(lab, 2);
        // Replace the NIC with a different device.
        other["machine"]["qemu"] = test_restore_wrapper(
            lab,
            "another-device",
            "for word; do shift; case $word in virtio-net-pci,*) word=virtio-rng-pci;; esac; set -- \"$@\" \"$word\"; done",
        );
        let second = Engine::start(&other);
        let message = "n2 cannot host a replica: its QEMU cannot load the state: Unknown savevm section or \
                    instance '0000:00:02.0/virtio-net' 0.";
        for engine in [&first, &second] {
            engine.wait_error(message);
        }
        first.wait_state("solo");
        second.wait_state("empty");
        eventually("the scratch QEMU is gone", || {
            (test_restores(&second) == 0).then_some(())
        });
        // Each attempt needs an initial sync, so the primary delays the retry.
        traffic.wait_progress(500);
        assert_eq!(first.log_count("starting initial sync"), 1);
        let status = first.wait_error("retrying in 30 s");
        assert_eq!(status["last_error_cause"]["code"], "restore-failed");
        let refusal = second.promote("hot", 2).expect_err("empty");
        assert_eq!(refusal.code, "replica-incomplete");
        second.stop();

        let second = Engine::start(&spec(lab, 2));
        first.wait_state("protected");
        traffic.wait_progress(20);
        traffic.finish();
        second.stop();
        first.stop();
    });
}

#[test]
fn slow_test_restore_blocks_neither_output_nor_control_commands() {
    in_guest_lab(|lab| {
        let first = Engine::start(&spec(lab, 1));
        first.promote("cold", 1).expect("cold");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        let gate = lab.folder().join("gate");
        let wait = format!("while [ ! -e {} ]; do sleep 0.1; done", gate.display());
        let mut slow = spec(lab, 2);
        slow["machine"]["qemu"] = test_restore_wrapper(lab, "slow", &wait);
        let second = Engine::start(&slow);
        eventually("the initial sync reaches the test restore", || {
            (first.log_count("requested a test restore on the secondary") > 0).then_some(())
        });
        // Guest output and the secondary's control socket remain responsive.
        traffic.wait_progress(200);
        assert_eq!(first.status()["state"], "syncing");
        assert_eq!(first.status()["held_packets"], 0);
        for _ in 0..20 {
            let status = second.status();
            assert_eq!(status["state"], "receiving");
            let idle = status["data_thread_idle_ms"].as_u64();
            assert!(idle.is_some_and(|idle| idle < 5000), "{status}");
        }
        let refusal = second.promote("hot", 2).expect_err("not tried yet");
        assert_eq!(refusal.code, "replica-incomplete");
        fs::write(&gate, "").expect("open the gate");
        first.wait_state("protected");
        second.wait_state("in-sync");
        eventually("the scratch QEMU is gone", || {
            (test_restores(&second) == 0).then_some(())
        });
        traffic.wait_progress(20);
        first.kill();
        second.promote("hot", 2).expect("hot");
        traffic.wait_progress(20);
        // Dirty tracking also works for a QEMU started by a wrapper script.
        let third = Engine::start(&spec(lab, 1));
        second.wait_state("protected");
        traffic.wait_progress(20);
        traffic.finish();
        second.stop();
        third.stop();
    });
}
