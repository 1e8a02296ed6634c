//! A disk grows while the guest runs and stays protected.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::common::disk::{WriteVerifier, store, with, with_disk};
use crate::common::engine::{CommandError, Engine, pc_spec, spec};
use crate::common::loop_device::LoopDevice;
use crate::common::shell::{add_to_cmdline, run};
use crate::common::{Lab, eventually, in_guest_lab};

const MIB: u64 = 1 << 20;

fn named(mut spec: Value) -> Value {
    spec["machine"]["disks"][0]["name"] = json!("vda");
    add_to_cmdline(&mut spec, "quiet kemari.shell=1");
    spec
}

fn boot(specs: &[Value; 2]) -> [Engine; 2] {
    let engines = specs.each_ref().map(Engine::start);
    engines[0].promote("cold", 1).expect("cold start");
    engines[0].wait_state("protected");
    engines
}

fn resize(engine: &Engine, mib: u64) -> Result<Value, CommandError> {
    engine.command(json!({"command": "resize-disk", "name": "vda", "bytes": mib * MIB}))
}

fn assert_size(engines: &[&Engine], device: &str, mib: u64) {
    for engine in engines {
        assert_eq!(engine.status()["drives"][0]["bytes"], mib * MIB);
    }
    eventually(&format!("the guest sees {mib} MiB"), || {
        let sectors = run(&format!("cat /sys/block/{device}/size"));
        (sectors == (mib * MIB / 512).to_string()).then_some(())
    });
}

/// Writes a line to the last block of a disk of `mib` MiB.
fn mark_end(device: &str, mib: u64) {
    let block = mib * 256 - 1;
    run(&format!(
        "echo end-{mib} | dd of=/dev/{device} bs=4096 seek={block} conv=sync,fsync"
    ));
    assert_marked(device, mib);
}

fn assert_marked(device: &str, mib: u64) {
    let block = mib * 256 - 1;
    let read = run(&format!(
        "dd if=/dev/{device} bs=4096 skip={block} count=1 iflag=direct | head -1"
    ));
    assert!(read.contains(&format!("end-{mib}")), "{read}");
}

/// Grows the disk of a guest that keeps writing. Then covers a role reversal, a failover, a resize without a secondary and a
/// rejoin. Returns the primary and the secondary, with a disk of 48 MiB.
fn grows(specs: &[Value; 2], device: &str) -> [Engine; 2] {
    let [first, second] = boot(specs);
    let interruptions = || {
        let count = |what| first.log_count(what) + second.log_count(what);
        ["starting initial sync", "was lost"].map(count)
    };
    let before = interruptions();
    let mut writes = WriteVerifier::open();
    writes.write(20);
    std::thread::scope(|scope| {
        scope.spawn(|| writes.write(40));
        resize(&first, 24).expect("resize");
    });
    assert_size(&[&first, &second], device, 24);
    mark_end(device, 24);
    assert!(
        resize(&first, 20)
            .expect_err("shrink")
            .message
            .contains("never shrinks")
    );

    let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": 2});
    assert_eq!(first.command(demote).expect("demote")["demoted"], "swapped");
    second.wait_state("handed-over");
    second.promote("hot", 2).expect("switchover");
    assert_marked(device, 24);
    resize(&second, 32).expect("resize");
    assert_size(&[&first, &second], device, 32);
    mark_end(device, 32);
    assert_eq!(interruptions(), before);

    second.kill();
    first.promote("hot", 3).expect("failover");
    assert_marked(device, 32);
    resize(&first, 48).expect("resize without a secondary");
    assert_size(&[&first], device, 48);
    mark_end(device, 48);
    let second = Engine::start(&specs[1]);
    first.wait_state("protected");
    writes.write(20);
    first.kill();
    second.promote("hot", 4).expect("failover");
    assert_size(&[&second], device, 48);
    for mib in [24, 32, 48] {
        assert_marked(device, mib);
    }
    let first = Engine::start(&specs[0]);
    second.wait_state("protected");
    writes.write(20);
    writes.check();
    [second, first]
}

fn qemu_img(arguments: &[&str], paths: &[&Path]) {
    let output = Command::new("qemu-img")
        .args(arguments)
        .args(paths)
        .output();
    let output = output.expect("qemu-img");
    assert!(output.status.success(), "{output:?}");
}

/// The bitmap of a node. Its name is the target name, which must be equal on both nodes.
fn bitmap(lab: &Lab, node: u8) -> PathBuf {
    lab.folder().join(format!("n{node}/vda.marks"))
}

fn replicated(lab: &Lab, images: [&Path; 2], format: &str) -> [Value; 2] {
    [1, 2].map(|node| {
        let disk = json!({
            "source": {"kind": "local", "path": images[usize::from(node) - 1]}, "format": format,
            "read_only": false, "marks": bitmap(lab, node),
        });
        named(with(spec(lab, node), disk))
    })
}

fn create_images(lab: &Lab, format: &str) -> [PathBuf; 2] {
    [1, 2].map(|node| {
        let image = lab.folder().join(format!("{node}.img"));
        qemu_img(&["create", "-f", format, "-o", "size=16M"], &[&image]);
        image
    })
}

/// The replica ID in a node's bitmap. A full resync changes it.
fn replica_id(lab: &Lab, node: u8) -> Vec<u8> {
    fs::read(bitmap(lab, node)).expect("a bitmap")[16..32].to_vec()
}

#[test]
fn a_replicated_raw_image_grows() {
    in_guest_lab(|lab| {
        let [one, other] = create_images(lab, "raw");
        let specs = replicated(lab, [&one, &other], "raw");
        let engines = boot(&specs);
        let id = replica_id(lab, 1);
        engines.into_iter().for_each(Engine::stop);
        let [primary, secondary] = grows(&specs, "vda");
        assert_eq!(replica_id(lab, 2), id, "there was a full resync");
        primary.stop();
        secondary.stop();
        qemu_img(&["compare", "-f", "raw", "-F", "raw"], &[&one, &other]);
        let engines = boot(&specs);
        assert_size(&engines.each_ref(), "vda", 48);
        assert_marked("vda", 48);
    });
}

#[test]
fn a_replicated_qcow2_image_grows() {
    in_guest_lab(|lab| {
        let [one, other] = create_images(lab, "qcow2");
        let specs = replicated(lab, [&one, &other], "qcow2");
        grows(&specs, "vda").into_iter().for_each(Engine::stop);
        qemu_img(&["compare"], &[&one, &other]);
    });
}

/// A SCSI disk rejects requests beyond the capacity that its QEMU has cached.
#[test]
fn a_shared_scsi_disk_grows() {
    in_guest_lab(|lab| {
        let disk = store(lab);
        let specs = [1, 2].map(|node| {
            let mut spec = named(with_disk(pc_spec(lab, node), &disk));
            add_to_cmdline(&mut spec, "kemari.modules=sd_mod,virtio_scsi kemari.ledger=/dev/sda");
            let machine = &mut spec["machine"];
            machine["memory_mib"] = json!(192);
            machine["devices"] = json!([{"driver": "virtio-scsi-pci", "virtio": "legacy", "properties": {"id": "scsi0"}}]);
            machine["disks"][0]["bus"] = json!("scsi");
            spec
        });
        grows(&specs, "sda");
    });
}

#[test]
fn block_devices_must_be_extended_first_and_their_added_range_is_zeroed() {
    in_guest_lab(|lab| {
        let files = [1, 2].map(|node| lab.folder().join(format!("volume-{node}")));
        let devices = files.each_ref().map(|file| {
            fs::write(file, vec![0; 16 << 20]).expect("a volume");
            LoopDevice::attach(file)
        });
        let extend = |node: usize, mib: usize| {
            let mut file = fs::File::options()
                .append(true)
                .open(&files[node])
                .expect("open");
            file.write_all(&vec![b"ab"[node]; mib << 20])
                .expect("extend");
            devices[node].rescan();
        };
        let specs = replicated(lab, devices.each_ref().map(LoopDevice::path), "raw");
        let [first, second] = boot(&specs);
        WriteVerifier::open().write(20);
        for (node, name) in ["on n1: ", "on n2: "].into_iter().enumerate() {
            let refusal = resize(&first, 24).expect_err("too small").message;
            assert!(
                refusal.starts_with(name) && refusal.contains("extend"),
                "{refusal}"
            );
            assert_size(&[&first, &second], "vda", 16);
            extend(node, 8 + 8 * node);
        }
        resize(&first, 24).expect("resize");
        assert_size(&[&first, &second], "vda", 24);
        mark_end("vda", 24);
        assert_eq!(first.log_count("starting initial sync"), 1);
        first.stop();
        second.stop();
        let [one, other] = files.each_ref().map(|file| fs::read(file).expect("read"));
        assert!(one == other[..24 << 20] && one[20 << 20] == 0);

        // The spare room of n2 must not reach the guest, because n1 lacks it.
        let engines = boot(&[specs[1].clone(), specs[0].clone()]);
        assert_size(&engines.each_ref(), "vda", 24);
    });
}

#[test]
fn a_secondary_rejoins_after_the_shared_storage_has_grown() {
    in_guest_lab(|lab| {
        let disk = store(lab);
        let specs = [1, 2].map(|node| named(with_disk(spec(lab, node), &disk)));
        let primary = Engine::start(&specs[0]);
        primary.promote("cold", 1).expect("cold start");
        let file = fs::File::options().write(true).open(&disk).expect("open");
        file.set_len(32 * MIB).expect("grow");
        let secondary = Engine::start(&specs[1]);
        primary.wait_state("protected");
        assert_size(&[&primary, &secondary], "vda", 16);
        resize(&primary, 32).expect("resize");
        assert_size(&[&primary, &secondary], "vda", 32);
    });
}
