//! The `kvm-log` tracker in cases that need more than a KVM that can run firmware: see also `kvm/dirty_log.rs`.

use std::fs;
use std::thread;
use std::time::Duration;

use kemari_engine::guest::RunControl;
use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::dirty::choice::Kind;
use linux_raw_sys::ioctl::UFFDIO_WRITEPROTECT;
use serde_json::json;

use crate::common::engine::{Engine, bare_spec};
use crate::common::guest::start;
use crate::common::kvm::{in_kvm_guest_lab, is_in_host_vm};
use crate::common::ram::Ram;
use crate::common::seccomp::disable_ioctl;
use crate::common::{disk, eventually};
use crate::kvm::oracle::Oracle;
use crate::kvm::writer;

/// Waits until the primary `engine` has taken more checkpoints.
fn await_checkpoints(engine: &Engine) {
    let count = |status: &serde_json::Value| status["checkpoints"].as_u64().expect("a count");
    let goal = count(&engine.wait_state("protected")) + 5;
    engine.wait_status("more checkpoints", |status| count(status) >= goal);
}

#[test]
fn node_without_write_protection_selects_it_and_replicates_with_another_tracker() {
    in_kvm_guest_lab(|lab| {
        let [one, two] = [1, 2].map(|node| {
            let mut spec = writer::spec(lab, node);
            spec["machine"]["tracker"] = json!("auto");
            spec
        });
        let second = Engine::start(&two);
        disable_ioctl(UFFDIO_WRITEPROTECT, libc::EINVAL);
        let first = Engine::start(&one);
        assert_eq!(first.status()["tracker"], "kvm-log");
        assert_ne!(second.status()["tracker"], "kvm-log");
        first.promote("cold", 1).expect("cold start");
        // In the last move, the replica depends on tracking that began before a role reversal.
        for (from, to, generation) in [
            (&first, &second, 2),
            (&second, &first, 3),
            (&first, &second, 4),
        ] {
            await_checkpoints(from);
            let demote =
                json!({"command": "demote", "timeout_ms": 600_000, "swap_generation": generation});
            assert_eq!(from.command(demote).expect("demote")["demoted"], "swapped");
            to.wait_state("handed-over");
            Ram::of(from).assert_equal(&Ram::of(to), &format!("before generation {generation}"));
            to.promote("hot", generation).expect("role reversal");
        }
    });
}

/// The host VM's emulator aborts when 64-bit firmware writes CR8 (`helper_write_crN`), and 32-bit firmware faults in system
/// management mode. The firmware there therefore has 32 bits and no Secure Boot. `kvm/dirty_log.rs` covers that mode.
#[test]
fn no_page_is_missed_while_uefi_firmware_starts() {
    in_kvm_guest_lab(|lab| {
        let (code, template, cpu) = if is_in_host_vm() {
            ("32_CODE_4M", "32_VARS_4M", "qemu64,lm=off,nx=off")
        } else {
            ("_CODE_4M.secboot", "_VARS_4M.ms", "qemu64")
        };
        let [code, template] = [code, template].map(|it| format!("/usr/share/OVMF/OVMF{it}.fd"));
        let variables = lab.folder().join("variables.fd");
        fs::copy(template, &variables).expect("install ovmf");
        let source = json!({"kind": "local", "path": variables});
        let flash = json!({"source": source, "format": "raw", "read_only": false, "bus": "pflash"});
        let mut spec = disk::with(disk::with_disk(bare_spec(lab, 1), &disk::store(lab)), flash);
        let machine = &mut spec["machine"];
        machine["disks"][0]["boot_order"] = json!(1);
        machine["type"] = json!("pc-q35-7.2");
        (machine["firmware"], machine["cpu"]) = (json!(code), json!(cpu));
        (machine["kernel"], machine["cmdline"]) = (json!(null), json!(""));
        (machine["memory_mib"], machine["vcpus"]) = (json!(256), json!(2));
        let secure = if is_in_host_vm() { "off" } else { "on" };
        machine["options"] = json!([
            {"name": "machine", "properties": {"smm": "on"}},
            {"name": "global", "properties": {"driver": "cfi.pflash01", "property": "secure", "value": secure}},
        ]);
        let (guest, spec) = start(lab, &spec, Accel::Kvm, Kind::KvmLog).expect("QEMU");
        let mut oracle = Oracle::new(guest);
        eventually("the firmware rejects the blank disk", || {
            oracle.guest.resume().expect("resume");
            // A comparison of all RAM takes much longer than one of the oracle's own epochs.
            thread::sleep(Duration::from_secs(2));
            oracle.assert_epochs(1);
            let console = fs::read(&spec.machine.console_log).unwrap_or_default();
            String::from_utf8_lossy(&console)
                .contains("BdsDxe")
                .then_some(())
        });
    });
}
