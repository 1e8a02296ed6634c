//! The medium of a CD-ROM drive changes while the guest runs and stays protected.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::common::engine::{CommandError, Engine, behind_proxy, pc_spec, spec};
use crate::common::proxy::Proxy;
use crate::common::shell::{add_to_cmdline, run};
use crate::common::{Lab, eventually, in_guest_lab};

const SECTOR_BYTES: usize = 2048;

/// Creates an image of `sectors` sectors. Each of them begins with `name`.
fn image(lab: &Lab, name: &str, sectors: usize) -> PathBuf {
    let mut contents = format!("{name:<2047}\n").repeat(sectors).into_bytes();
    contents[16 * SECTOR_BYTES + 1..][..5].copy_from_slice(b"CD001");
    let path = lab.folder().join(format!("{name},1.iso"));
    fs::write(&path, contents).expect("an image");
    path
}

/// A guest with two empty drives. The tests use the second one, `sdb`.
fn spec_with_drives(lab: &Lab, node: u8, bus: &str) -> Value {
    let mut spec = pc_spec(lab, node);
    let (module, addresses) = if bus == "scsi" {
        let controller =
            json!({"driver": "virtio-scsi-pci", "virtio": "legacy", "properties": {"id": "scsi0"}});
        spec["machine"]["devices"] = json!([controller]);
        (
            "virtio_scsi",
            ["0", "1"].map(|id| json!({"bus": "scsi0.0", "scsi-id": id})),
        )
    } else {
        spec["machine"]["type"] = json!("pc-q35-7.2");
        ("ahci", ["ide.0", "ide.1"].map(|bus| json!({"bus": bus})))
    };
    add_to_cmdline(
        &mut spec,
        &format!("quiet kemari.shell=1 kemari.modules=sr_mod,{module}"),
    );
    let machine = &mut spec["machine"];
    machine["memory_mib"] = json!(192);
    machine["media_record"] = json!(lab.folder().join(format!("media-{node}.json")));
    machine["cdroms"] = json!([
        {"name": "sda", "bus": bus, "medium": null, "properties": addresses[0]},
        {"name": "sdb", "bus": bus, "medium": null, "properties": addresses[1]},
    ]);
    spec
}

fn request(path: Option<&Path>, force: bool) -> Value {
    json!({"command": "change-medium", "name": "sdb", "path": path, "force": force})
}

fn change(engine: &Engine, path: Option<&Path>) -> Result<Value, CommandError> {
    engine.command(request(path, false))
}

/// Waits until the guest reads `expected` in `sector` of one drive.
fn assert_reads(sector: usize, expected: &str) {
    let read = format!(
        "for drive in /dev/sr?; do dd if=$drive bs=2048 skip={sector} count=1 iflag=direct; done"
    );
    eventually(&format!("the guest reads {expected}"), || {
        run(&read).contains(expected).then_some(())
    });
}

fn medium(engine: &Engine) -> Option<PathBuf> {
    engine.status()["drives"][1]["medium"]
        .as_str()
        .map(PathBuf::from)
}

fn media_survive(bus: &str) {
    in_guest_lab(|lab| {
        let (small, large) = (image(lab, "small", 400), image(lab, "large", 800));
        let specs = [1, 2].map(|node| spec_with_drives(lab, node, bus));
        let [first, second] = specs.each_ref().map(Engine::start);
        first.promote("cold", 1).expect("cold start");
        first.wait_state("protected");
        run("until [ -b /dev/sr1 ]; do usleep 100000; done");
        change(&first, Some(&small)).expect("insert");
        assert_reads(300, "small");
        let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": 2});
        assert_eq!(first.command(demote).expect("demote")["demoted"], "swapped");
        second.wait_state("handed-over");
        second.promote("hot", 2).expect("switchover");
        assert_reads(300, "small");

        change(&second, Some(&large)).expect("replace");
        assert_reads(700, "large");
        assert_eq!(
            first.log_count("starting initial sync") + second.log_count("starting initial sync"),
            1
        );
        second.kill();
        first.promote("hot", 3).expect("failover");
        assert_reads(700, "large");

        change(&first, Some(&small)).expect("replace without a secondary");
        let second = Engine::start(&specs[1]);
        first.wait_state("protected");
        assert_eq!(medium(&second), Some(small.clone()));
        drop((first, second));
        let [first, second] = specs.each_ref().map(Engine::start);
        second.promote("cold", 4).expect("cold start");
        second.wait_state("protected");
        assert_reads(300, "small");
        change(&second, None).expect("eject");
        assert_eq!((medium(&first), medium(&second)), (None, None));
        second.kill();
        first.promote("hot", 5).expect("failover");
        let read = run("for drive in /dev/sr?; do dd if=$drive count=1; done");
        assert_eq!(read.matches("No medium found").count(), 2, "{read}");
    });
}

#[test]
fn sata_media_survive_a_switchover_a_failover_a_rejoin_and_a_cold_boot() {
    media_survive("ide");
}

#[test]
fn scsi_media_survive_a_switchover_a_failover_a_rejoin_and_a_cold_boot() {
    media_survive("scsi");
}

#[test]
fn a_change_survives_a_link_failure_and_respects_a_locked_tray() {
    in_guest_lab(|lab| {
        let (one, other) = (image(lab, "one", 400), image(lab, "other", 400));
        let proxy = Proxy::before(2);
        let second = Engine::start(&spec_with_drives(lab, 2, "ide"));
        let first = Engine::start(&behind_proxy(spec_with_drives(lab, 1, "ide"), 1));
        first.promote("cold", 1).expect("cold start");
        first.wait_state("protected");
        run("until [ -b /dev/sr1 ]; do usleep 100000; done");
        for (path, message) in [
            ("/dev/null", "not an ISO"),
            ("/missing.iso", "copy the image"),
        ] {
            let refusal = change(&first, Some(Path::new(path)))
                .expect_err(path)
                .message;
            assert!(refusal.contains(message), "{refusal}");
        }
        change(&first, Some(&one)).expect("insert");
        assert_reads(300, "one");

        // Linux locks the tray of a drive that is open for reading.
        run(
            "for drive in /dev/sr?; do /bin/busybox sleep 600 <$drive >/dev/null 2>&1 & echo $! >>/readers; done; sleep 1",
        );
        let refusal = change(&first, Some(&other)).expect_err("locked").message;
        assert!(refusal.contains("--force"), "{refusal}");
        assert_eq!(medium(&second), Some(one.clone()));

        let changing = first.command_async(request(Some(&other), true));
        first.wait_status("has the new medium", |status| {
            status["drives"][1]["medium"] == json!(other)
        });
        proxy.cut();
        proxy.allow_connections();
        changing.join().expect("thread").expect("replace");
        first.wait_state("protected");
        assert_eq!((medium(&second), proxy.initial_syncs()), (Some(other), 1));
        first.kill();
        second.promote("hot", 2).expect("failover");
        run("kill $(cat /readers)");
        assert_reads(300, "other");
    });
}

#[test]
fn a_replaced_image_names_its_drive_and_an_eject_restores_protection() {
    in_guest_lab(|lab| {
        let path = image(lab, "old", 32);
        let [first, second] = [1, 2].map(|node| {
            let mut spec = spec(lab, node);
            let drive = json!({"name": "sdb", "bus": "ide", "medium": path});
            spec["machine"]["cdroms"] = json!([drive]);
            spec["machine"]["media_record"] = json!(lab.folder().join(format!("media-{node}")));
            spec
        });
        let first = Engine::start(&first);
        first.promote("cold", 1).expect("cold");
        fs::rename(image(lab, "new", 40), &path).expect("replace the image");
        let second = Engine::start(&second);
        let status = first.wait_error("the image in drive sdb differs");
        let cause = json!({"code": "medium-differs", "node": "n2"});
        assert_eq!(status["last_error_cause"], cause);

        first.command(request(None, true)).expect("eject");
        first.wait_state("protected");
        second.stop();
        first.stop();
    });
}
