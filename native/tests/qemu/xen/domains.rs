//! Creation and destruction of domains. No test here boots Linux.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{domain_name, domain_of, in_xen_lab, library, with_xen, xen_spec, xl};
use crate::common::disk::{store, with_disk};
use crate::common::engine::{Engine, bare_spec, signal_process, wait_gone};
use crate::common::{eventually, in_lab};

/// Waits for the engine's exit, and returns its exit code and last log record.
fn exit_of(mut engine: Engine) -> (Option<i32>, Value) {
    let code = engine.wait_exit().code();
    (
        code,
        serde_json::from_str(&engine.last_line()).expect("JSON"),
    )
}

#[test]
fn missing_library_is_reported_with_its_package() {
    in_lab(|lab| {
        let spec = with_xen(bare_spec(lab, 1), 1, &lab.folder().join("absent.so"));
        let (code, record) = exit_of(Engine::spawn(&spec));
        assert_eq!((code, &record["code"]), (Some(3), &json!("no-xen")));
        let message = record["message"].as_str().expect("a message");
        assert!(
            message.contains("install kemari-xen") && message.contains("absent.so"),
            "{message}"
        );
    });
}

#[test]
fn library_of_another_release_is_reported_with_the_running_xen() {
    in_xen_lab(|lab| {
        let other = library().with_file_name("libkemari_xen-other-release.so");
        let (code, record) = exit_of(Engine::spawn(&with_xen(bare_spec(lab, 1), 1, &other)));
        assert_eq!((code, &record["code"]), (Some(3), &json!("no-xen")));
        let message = record["message"].to_string();
        assert!(
            message.contains("not built for the running Xen 4."),
            "{message}"
        );
    });
}

#[test]
fn stale_domain_is_replaced_and_a_destroyed_replica_ends_the_engine() {
    in_xen_lab(|lab| {
        let first = Engine::start(&xen_spec(lab, 1));
        let stale = domain_of(1).expect("a domain");
        // Kill the keeper too, as a kill of the whole cgroup does.
        let keeper = fs::read_dir("/proc").expect("/proc").find_map(|entry| {
            let path = entry.ok()?.path();
            let is_keeper = (fs::read(path.join("cmdline")).ok()?)
                .starts_with(format!("/proc/{}/exe\0", first.pid()).as_bytes());
            path.file_name()?
                .to_str()?
                .parse()
                .ok()
                .filter(|_| is_keeper)
        });
        let (keeper, qemu) = (keeper.expect("the keeper"), first.qemu_pid());
        first.suspend();
        signal_process(keeper, Signal::KILL);
        first.kill();
        wait_gone(qemu);
        assert_eq!(domain_of(1), Some(stale));

        let first = Engine::start(&xen_spec(lab, 1));
        assert!(domain_of(1).is_some_and(|domain| domain != stale));
        xl(&["destroy", &domain_name(1)]);
        let (code, record) = exit_of(first);
        assert_eq!(code, Some(4), "{record}");
        assert!(
            record["message"]
                .to_string()
                .contains("was destroyed outside Kemari"),
            "{record}"
        );
        eventually("Xen frees all domains", || {
            (xl(&["list"]).lines().count() == 2).then_some(())
        });
    });
}

#[test]
fn guest_in_its_firmware_is_reset_and_forced_off_while_protected_and_keeps_its_drives() {
    in_xen_lab(|lab| {
        let store = store(lab);
        let [first, second] = [1, 2].map(|node| {
            let mut spec = with_disk(xen_spec(lab, node), &store);
            let machine = &mut spec["machine"];
            // The firmware finds nothing to boot, and waits.
            (machine["kernel"], machine["initrd"], machine["cmdline"]) =
                (Value::Null, Value::Null, json!(""));
            let disk = &mut machine["disks"][0];
            (disk["name"], disk["bus"], disk["boot_order"]) =
                (json!("hda"), json!("ide"), json!(1));
            machine["cdroms"] = json!([{"name": "hdc", "bus": "ide"}]);
            Engine::start(&spec)
        });
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        for change in [
            json!({"command": "resize-disk", "name": "hda", "bytes": 32 << 20}),
            json!({"command": "change-medium", "name": "hdc", "path": store, "force": false}),
        ] {
            let refusal = first.command(change).expect_err("a refusal").message;
            assert!(
                refusal.contains("running Xen guest cannot change"),
                "{refusal}"
            );
        }

        let qemu = first.qemu_pid();
        first
            .command(json!({"command": "reset-guest"}))
            .expect("reset");
        let status = first.wait_status("a new domain", |status| status["qemu_pid"] != qemu);
        first.wait_status("a checkpoint of it", |now| {
            now["epoch"].as_u64() > status["epoch"].as_u64()
        });
        assert_eq!(second.log_count("test restore passed"), 0);
        assert_eq!(
            second.log_count("format check of the device state passed"),
            1
        );
        assert_eq!(
            first.log_count("was lost") + second.log_count("was lost"),
            0
        );

        first.command(json!({"command": "end-guest"})).expect("end");
        first.wait_state("ended");
        second.wait_state("empty");
        first.stop();
        second.stop();
        assert_eq!([1, 2].map(domain_of), [None; 2]);
    });
}
