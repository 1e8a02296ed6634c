//! The engine detects and reports missing requirements at startup.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use crate::common::engine::{Engine, bare_spec, plain, qemu_script};
use crate::common::{Lab, in_lab, ip, key};
use serde_json::{Value, json};

/// Expects startup to fail. Returns the exit status, and the error code and message from the last log line.
fn refused(spec: &Value) -> (i32, String, String) {
    let mut engine = Engine::spawn(spec);
    let code = engine.wait_exit().code().expect("an exit code");
    let line = engine.last_line();
    let last: Value =
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line:?} is not JSON: {error}"));
    assert_eq!(last["level"], "ERROR", "{line}");
    let text = |name: &str| last[name].as_str().expect(name).to_owned();
    (code, text("code"), text("message"))
}

/// Like [`refused`], after applying `corrupt` to a valid specification.
fn refused_with(lab: &Lab, corrupt: impl Fn(&mut Value)) -> (i32, String, String) {
    let mut spec = bare_spec(lab, 1);
    corrupt(&mut spec);
    refused(&spec)
}

fn assert_error(outcome: &(i32, String, String), exit: i32, code: &str, parts: &[&str]) {
    assert_eq!(
        (outcome.0, outcome.1.as_str()),
        (exit, code),
        "{}",
        outcome.2
    );
    for part in parts {
        assert!(
            outcome.2.contains(part),
            "{part:?} is not in {:?}",
            outcome.2
        );
    }
}

#[test]
fn a_bad_specification_is_refused_by_field() {
    in_lab(|lab| {
        let outcome = refused_with(lab, |spec| spec["limits"]["hold_bytes"] = json!(1));
        assert_error(&outcome, 2, "bad-spec", &["limits.hold_bytes is 1"]);
        let outcome = refused_with(lab, |spec| spec["surprise"] = json!(1));
        assert_error(
            &outcome,
            2,
            "bad-spec",
            &["unknown field `surprise`", "spec.json"],
        );
        let outcome = refused_with(lab, |spec| spec["listen"]["address"] = json!("nowhere"));
        assert_error(&outcome, 2, "bad-spec", &["IP address"]);
        let disk = json!([{ "source": { "kind": "local", "path": "/dev/vg/vm1" }, "format": "raw", "read_only": false, "serial": null }]);
        let outcome = refused_with(lab, |spec| spec["machine"]["disks"] = disk.clone());
        assert_error(
            &outcome,
            3,
            "qemu-start",
            &["cannot find the disk /dev/vg/vm1"],
        );
    });
}

#[test]
fn log_write_errors_do_not_change_the_exit_code() {
    let full = fs::File::options().write(true).open("/dev/full");
    let status = std::process::Command::new(env!("CARGO_BIN_EXE_kemari-engine"))
        .args(["--spec", "/nonexistent/spec.json"])
        .stderr(full.expect("a device that is full"))
        .status();
    // A panic would be 101.
    assert_eq!(status.expect("start").code(), Some(2));
}

#[test]
fn a_missing_specification_is_named() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_kemari-engine"))
        .args(["--spec", "/nonexistent/spec.json"])
        .output()
        .expect("start");
    assert_eq!(output.status.code(), Some(2));
    assert!(output.stdout.is_empty());
    let text = String::from_utf8_lossy(&output.stderr);
    let last: Value = serde_json::from_str(text.lines().last().expect("a line")).expect("JSON");
    assert_eq!(last["code"], "bad-spec");
    let message = last["message"].as_str().expect("error message");
    assert!(message.contains("/nonexistent/spec.json"), "{message}");
}

#[test]
fn unavailable_sync_port_is_reported() {
    in_lab(|lab| {
        let taken = TcpListener::bind("10.77.2.1:7900").expect("bind");
        let outcome = refused(&bare_spec(lab, 1));
        assert_error(
            &outcome,
            3,
            "port-taken",
            &["10.77.2.1:7900", "another program"],
        );
        drop(taken);
    });
}

#[test]
fn a_pair_without_its_sync_addresses_connects_when_they_appear() {
    for addresses in [["10.99.9.1", "10.99.9.2"], ["fd00:99::1", "fd00:99::2"]] {
        in_lab(move |lab| {
            let start = |node: u8| {
                let own = usize::from(node - 1);
                let mut spec = bare_spec(lab, node);
                spec["listen"]["address"] = json!(addresses[own]);
                spec["peers"][0]["address"] = json!(addresses[1 - own]);
                Engine::start(&spec)
            };
            let (primary, secondary) = (start(1), start(2));
            primary.promote("cold", 1).expect("promote");
            let lacks = format!("the primary lacks its sync address {}", addresses[0]);
            assert_eq!(primary.wait_error(&lacks)["state"], "solo");
            for address in addresses {
                ip(&format!("address add {address} dev lo"));
            }
            primary.wait_state("protected");
            secondary.wait_state("in-sync");
        });
    }
}

#[test]
fn a_sync_key_that_cannot_be_used_is_named_with_the_remedy() {
    in_lab(|lab| {
        let key = key::of_this_lab();
        let path = key.to_str().expect("a path");
        let chmod = |mode| fs::set_permissions(&key, fs::Permissions::from_mode(mode));
        chmod(0o640).expect("chmod");
        let outcome = refused(&bare_spec(lab, 1));
        assert_error(
            &outcome,
            3,
            "bad-key",
            &[path, "insecure sync key", "(mode 0640", "chmod 600"],
        );
        chmod(0o600).expect("chmod");
        let secret = fs::read_to_string(&key).expect("the key");
        fs::write(&key, secret.replace("PRIVATE", "PUBLIC")).expect("write");
        let outcome = refused(&bare_spec(lab, 1));
        assert_error(&outcome, 3, "bad-key", &[path, "invalid sync key"]);
        let line = secret.lines().nth(1).expect("a line");
        assert!(!outcome.2.contains(line), "the key is shown");
        fs::remove_file(&key).expect("remove");
        let outcome = refused(&bare_spec(lab, 1));
        assert_error(&outcome, 3, "bad-key", &[path, "kemari keygen"]);
        // Plain transport needs no key.
        let engine = Engine::start(&plain(bare_spec(lab, 1)));
        assert_eq!(engine.status()["transport"], "plain");
        engine.stop();
    });
}

#[test]
fn unavailable_bridge_or_tap_device_is_reported() {
    in_lab(|lab| {
        let outcome = refused_with(lab, |spec| {
            spec["machine"]["interfaces"][0]["bridge"] = json!("br9");
        });
        assert_error(
            &outcome,
            3,
            "no-network",
            &["br9", "does the bridge exist?"],
        );
        ip("link add kt1 type bridge");
        let outcome = refused(&bare_spec(lab, 1));
        assert_error(&outcome, 3, "no-network", &["kt1", "in use"]);
    });
}

#[test]
fn a_second_engine_of_the_same_node_is_refused_and_leaves_the_first_alone() {
    in_lab(|lab| {
        let spec = bare_spec(lab, 1);
        let first = Engine::start(&spec);
        let mut second = Engine::spawn_beside(&spec);
        assert_eq!(second.wait_exit().code(), Some(3));
        assert!(second.last_line().contains("port-taken"));
        assert_eq!(first.status()["state"], "empty");
        first.stop();
    });
}

#[test]
fn occupied_control_socket_path_is_reported() {
    in_lab(|lab| {
        let place = lab.folder().join("n1-socket");
        fs::write(&place, "precious").expect("write");
        let mut spec = bare_spec(lab, 1);
        spec["control_socket"] = json!(place);
        let mut engine = Engine::spawn_beside(&spec);
        assert_eq!(engine.wait_exit().code(), Some(3));
        let last: Value = serde_json::from_str(&engine.last_line()).expect("JSON");
        assert_eq!(last["code"], "no-control-socket");
        let message = last["message"].as_str().expect("error message");
        assert!(message.contains("n1-socket"), "{message}");
        assert_eq!(fs::read_to_string(&place).expect("still there"), "precious");
    });
}

#[test]
fn a_preload_library_that_is_missing_is_named() {
    in_lab(|lab| {
        let outcome = refused_with(lab, |spec| {
            spec["preload"] = json!("/nonexistent/preload.so");
        });
        assert_error(&outcome, 3, "qemu-start", &["/nonexistent/preload.so"]);
    });
}

#[test]
fn qemu_startup_errors_are_passed_on() {
    in_lab(|lab| {
        let outcome = refused_with(lab, |spec| {
            spec["machine"]["type"] = json!("pc-nonexistent-1");
        });
        assert_error(&outcome, 3, "qemu-start", &["unsupported machine type"]);
        let outcome = refused_with(lab, |spec| {
            spec["machine"]["qemu"] = json!("/nonexistent/qemu");
        });
        assert_error(&outcome, 3, "qemu-start", &["/nonexistent/qemu"]);
        let outcome = refused_with(lab, |spec| {
            spec["machine"]["firmware"] = json!("/nonexistent/bios.bin");
        });
        assert_error(&outcome, 3, "qemu-start", &["/nonexistent/bios.bin"]);
    });
}

#[test]
fn a_device_whose_state_cannot_be_saved_is_refused_by_name() {
    in_lab(|lab| {
        // Add the device through a wrapper script, then through the specification.
        let qemu = qemu_script(lab, "qemu", "exec $QEMU \"$@\" -device nvme,serial=1");
        for (field, value) in [
            ("qemu", json!(qemu)),
            ("qemu_arguments", json!(["-device", "nvme,serial=1"])),
        ] {
            let outcome = refused_with(lab, |spec| spec["machine"][field] = value.clone());
            assert_error(&outcome, 3, "qemu-start", &["nvme is not migratable"]);
        }
    });
}

#[test]
fn device_with_unreplicated_memory_is_refused() {
    in_lab(|lab| {
        for (name, device, parts) in [
            (
                "vga",
                "-device VGA",
                [
                    "the VGA controller at PCI address 0000:00:03.0 has 16384 KiB",
                    "\"0000:00:03.0/vga.vram\"",
                    "<model type='vga'/>, or only the serial console",
                ],
            ),
            (
                "rom",
                "-netdev user,id=more -device e1000,netdev=more",
                [
                    "the Ethernet controller at PCI address 0000:00:03.0",
                    "e1000.rom",
                    "romfile=",
                ],
            ),
        ] {
            let qemu = qemu_script(lab, name, &format!("exec $QEMU \"$@\" {device}"));
            let words: Vec<&str> = device.split(' ').collect();
            for (field, value) in [("qemu", json!(qemu)), ("qemu_arguments", json!(words))] {
                let outcome = refused_with(lab, |spec| spec["machine"][field] = value.clone());
                assert_error(&outcome, 3, "qemu-start", &parts);
            }
        }
    });
}

#[test]
fn only_a_qemu_before_version_11_gets_the_option_debug_threads() {
    in_lab(|lab| {
        for (version, gets_option) in [("10.2.1", true), ("11.0.0", false), ("unknown", false)] {
            let script = format!(
                "[ \"$1\" != -version ] || exec echo QEMU emulator version {version}; exec $QEMU \"$@\""
            );
            let mut spec = bare_spec(lab, 1);
            spec["machine"]["qemu"] = json!(qemu_script(lab, version, &script));
            let engine = Engine::start(&spec);
            engine.wait_state("empty");
            let words = fs::read_to_string(format!("/proc/{}/cmdline", engine.qemu_pid()));
            assert_eq!(
                words.expect("QEMU runs").contains("debug-threads"),
                gets_option,
                "{version}"
            );
            engine.stop();
        }
    });
}

#[test]
fn machine_type_alias_is_refused_with_its_versioned_name() {
    in_lab(|lab| {
        let versions = std::process::Command::new("/usr/bin/qemu-system-x86_64")
            .args(["-machine", "help"])
            .output()
            .expect("QEMU");
        let text = String::from_utf8_lossy(&versions.stdout).into_owned();
        for alias in ["pc", "q35"] {
            // "pc    Standard PC (i440FX + PIIX, 1996) (alias of pc-i440fx-7.2)"
            let line = text
                .lines()
                .find(|line| line.split_whitespace().next() == Some(alias));
            let name = line
                .and_then(|line| line.split("(alias of ").nth(1)?.strip_suffix(')'))
                .expect("an alias");
            let outcome = refused_with(lab, |spec| spec["machine"]["type"] = json!(alias));
            assert_error(
                &outcome,
                3,
                "qemu-start",
                &[&format!("use {name} on both nodes")],
            );
        }
    });
}

#[test]
fn a_kernel_image_that_is_missing_is_named() {
    in_lab(|lab| {
        let outcome = refused_with(lab, |spec| {
            spec["machine"]["kernel"] = json!("/nonexistent/vmlinuz");
        });
        assert_eq!(outcome.0, 3, "{outcome:?}");
        assert!(outcome.2.contains("/nonexistent/vmlinuz"), "{}", outcome.2);
    });
}

#[test]
fn accelerator_selection_and_fallback_are_reported() {
    let flags = fs::read_to_string("/proc/cpuinfo").expect("cpuinfo");
    let has_kvm = fs::File::options()
        .read(true)
        .write(true)
        .open("/dev/kvm")
        .is_ok()
        && flags
            .split_whitespace()
            .any(|flag| flag == "vmx" || flag == "svm");
    in_lab(|lab| {
        if !has_kvm {
            let outcome = refused_with(lab, |spec| spec["machine"]["accel"] = json!("kvm"));
            assert_error(&outcome, 3, "no-kvm", &["KVM cannot be used", "\"auto\""]);
        }
        let mut spec = bare_spec(lab, 1);
        spec["machine"]["accel"] = json!("auto");
        let engine = Engine::start(&spec);
        let status = engine.status();
        if has_kvm {
            assert_eq!(
                (&status["accel"], &status["accel_reason"]),
                (&json!("kvm"), &Value::Null)
            );
        } else {
            assert_eq!(status["accel"], "tcg");
            let reason = status["accel_reason"].as_str().expect("a reason");
            assert!(reason.contains("KVM cannot be used"), "{reason}");
            assert!(engine.log_count("using software emulation") > 0);
        }
        engine.stop();
    });
}
