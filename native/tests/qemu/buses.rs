//! Each disk bus and NIC model keeps working through a failover, a switchover and a guest reboot.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::client::{Traffic, guest_command};
use crate::common::disk::{WriteVerifier, store, stored, with_disk};
use crate::common::engine::{Engine, pc_spec};
use crate::common::random::Random;
use crate::common::shell::{add_to_cmdline, run};
use crate::common::{Lab, eventually, in_guest_lab, ip};

/// Runs a guest with the hardware that `configure` sets up. `inspect` checks the guest after each event.
///
/// One TCP connection drives the write verifier. A write is in progress when the primary dies.
fn survives(lab: &Lab, cmdline: &str, configure: impl Fn(&mut Value), inspect: impl Fn()) {
    let disk = store(lab);
    let specs = [1, 2].map(|node| {
        let mut spec = with_disk(pc_spec(lab, node), &disk);
        add_to_cmdline(&mut spec, &format!("quiet kemari.shell=1 {cmdline}"));
        spec["machine"]["memory_mib"] = json!(192);
        configure(&mut spec["machine"]);
        spec
    });
    let [first, second] = specs.each_ref().map(Engine::start);
    first.promote("cold", 1).expect("cold start");
    first.wait_state("protected");
    let verify = |writes: &mut WriteVerifier| {
        writes.write(30);
        writes.check();
        assert_eq!(stored(&disk), writes.confirmed);
        inspect();
    };
    let mut writes = WriteVerifier::open();
    let mut traffic = Traffic::start();
    verify(&mut writes);

    writes.request_write();
    thread::sleep(Duration::from_micros(Random::new().below(5000) as u64));
    first.kill();
    second.promote("hot", 2).expect("failover");
    assert_eq!(writes.read_reply(), format!("note {}\n", writes.confirmed));
    writes.confirmed += 1;
    verify(&mut writes);

    let first = Engine::start(&specs[0]);
    second.wait_state("protected");
    let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": 3});
    assert_eq!(
        second.command(demote).expect("demote")["demoted"],
        "swapped"
    );
    first.wait_state("handed-over");
    first.promote("hot", 3).expect("switchover");
    verify(&mut writes);
    traffic.wait_progress(20);
    traffic.finish();

    let boots = || first.console().matches("READY").count();
    let before = boots();
    guest_command("reboot", false);
    eventually("the guest reboots", || (boots() > before).then_some(()));
    verify(&mut WriteVerifier {
        confirmed: writes.confirmed,
        ..WriteVerifier::open()
    });
    first.wait_state("protected");
}

fn convert(source: &Path, target: &Path, format: &str) {
    let converted = Command::new("qemu-img")
        .args(["convert", "-O", format])
        .args([source, target])
        .status();
    assert!(converted.expect("qemu-img").success());
}

fn root_port(number: u8) -> Value {
    let properties = json!({
        "id": format!("pci.{number}"), "chassis": number.to_string(),
        "addr": format!("2.{}", number - 1), "multifunction": "on",
    });
    json!({"driver": "pcie-root-port", "properties": properties})
}

/// A disk, a CD-ROM drive with a medium and an empty drive, at the three `addresses` of one bus type.
fn drives_survive(
    module: &str,
    bus: &str,
    format: &str,
    addresses: &[Value; 3],
    configure: fn(&mut Value),
) {
    in_guest_lab(|lab| {
        let medium = lab.folder().join("seed,1.iso");
        let contents = lab.folder().join("contents");
        fs::write(&contents, "cd-data\n".repeat(1 << 17)).expect("contents");
        convert(&contents, &medium, format);
        survives(
            lab,
            &format!("kemari.modules=sd_mod,sr_mod,{module} kemari.ledger=/dev/sda"),
            |machine| {
                configure(machine);
                machine["disks"][0]["bus"] = json!(bus);
                machine["disks"][0]["properties"] = addresses[0].clone();
                machine["cdroms"] = json!([
                    {"bus": bus, "medium": medium, "format": format, "properties": addresses[1]},
                    {"bus": bus, "properties": addresses[2]},
                ]);
            },
            || {
                let read = "until [ -b /dev/sr0 -a -b /dev/sr1 ]; do usleep 100000; done; \
                    for drive in /dev/sr?; do dd if=$drive bs=2048 count=4 iflag=direct; done";
                let output = run(read);
                assert_eq!(output.matches("cd-data").count(), 1024, "{output}");
                assert_eq!(output.matches("No medium found").count(), 1, "{output}");
            },
        );
    });
}

#[test]
fn virtio_scsi_drives_survive() {
    let addresses =
        ["0", "1", "2"].map(|lun| json!({"bus": "scsi0.0", "scsi-id": "0", "lun": lun}));
    drives_survive("virtio_scsi", "scsi", "raw", &addresses, |machine| {
        let properties = json!({"id": "scsi0", "num_queues": "1"});
        machine["devices"] =
            json!([{"driver": "virtio-scsi-pci", "virtio": "legacy", "properties": properties}]);
    });
}

#[test]
fn sata_drives_survive() {
    let addresses = ["ide.0", "ide.1", "ide.2"].map(|bus| json!({"bus": bus}));
    drives_survive("ahci", "ide", "raw", &addresses, |machine| {
        machine["type"] = json!("pc-q35-7.2");
    });
}

#[test]
fn ide_drives_survive() {
    let addresses = [("ide.0", "0"), ("ide.1", "0"), ("ide.1", "1")];
    let addresses = addresses.map(|(bus, unit)| json!({"bus": bus, "unit": unit}));
    drives_survive("ata_piix", "ide", "qcow2", &addresses, |_| ());
}

fn nic_survives(model: &str, driver: &str) {
    in_guest_lab(|lab| {
        survives(
            lab,
            &format!("kemari.modules={driver}"),
            |machine| machine["interfaces"][0]["model"] = json!(model),
            || {
                let bound = run("basename $(readlink /sys/class/net/eth0/device/driver)");
                assert_eq!(bound, driver);
                // Large enough for segmentation offload.
                assert_eq!(run("seq 50000").lines().count(), 50_000);
            },
        );
    });
}

#[test]
fn an_e1000e_survives() {
    nic_survives("e1000e", "e1000e");
}

#[test]
fn an_rtl8139_survives() {
    nic_survives("rtl8139", "8139cp");
}

#[test]
fn a_pcnet_survives() {
    nic_survives("pcnet", "pcnet32");
}

#[test]
fn the_guest_keeps_its_pci_addresses_mtu_smbios_vcpus_and_tablet() {
    let configure = |machine: &mut Value| {
        machine["type"] = json!("pc-q35-7.2");
        machine["cpu"] = json!("host,svm=off,vmx=off,hv-relaxed=on,hv-vpindex=on");
        machine["max_vcpus"] = json!(4);
        machine["options"] =
            json!([{"name": "smbios", "properties": {"type": "1", "manufacturer": "Acme, Inc."}}]);
        machine["devices"] = json!([
            root_port(1), root_port(2), root_port(3),
            {"driver": "qemu-xhci", "properties": {"id": "usb", "bus": "pci.2"}},
            {"driver": "usb-tablet", "properties": {"bus": "usb.0"}},
        ]);
        machine["interfaces"][0]["properties"] = json!({"bus": "pci.1"});
        machine["interfaces"][0]["mtu"] = json!(9000);
        machine["interfaces"][0]["virtio"] = json!("modern");
        machine["disks"][0]["properties"] = json!({"bus": "pci.3"});
        machine["disks"][0]["virtio"] = json!("modern");
    };
    let inspect = || {
        for (command, expected) in [
            ("readlink /sys/class/net/eth0", "/0000:01:00.0/"),
            ("readlink /sys/block/vda", "/0000:03:00.0/"),
            ("cat /sys/bus/pci/devices/0000:03:00.0/device", "0x1042"),
            ("cat /sys/class/net/eth0/mtu", "9000"),
            ("ping -c 1 -s 8900 10.77.3.254", " 0% packet loss"),
            ("cat /sys/class/dmi/id/sys_vendor", "Acme, Inc."),
            ("cat /sys/devices/system/cpu/offline", "1-3"),
            (
                "until grep Tablet /proc/bus/input/devices; do usleep 100000; done",
                "QEMU USB Tablet",
            ),
        ] {
            let output = run(command);
            assert!(output.contains(expected), "{command}: {output}");
        }
    };
    in_guest_lab(|lab| {
        ip("link set br0 mtu 9000");
        survives(
            lab,
            "kemari.modules=xhci-pci,usbhid,hid-generic",
            configure,
            inspect,
        );
    });
}

#[test]
fn an_old_machine_type_with_qcow2_firmware_survives() {
    in_guest_lab(|lab| {
        let firmware = lab.folder().join("bios.qcow2");
        convert(
            Path::new("/usr/share/seabios/bios-256k.bin"),
            &firmware,
            "qcow2",
        );
        let configure = |machine: &mut Value| {
            machine["type"] = json!("pc-i440fx-2.8");
            machine["firmware"] = json!(firmware);
            machine["firmware_format"] = json!("qcow2");
        };
        survives(lab, "", configure, || {
            assert_eq!(
                run("cat /sys/class/dmi/id/product_version"),
                "pc-i440fx-2.8"
            );
        });
    });
}

#[test]
fn a_tap_device_inherits_the_mtu_of_its_bridge() {
    in_guest_lab(|lab| {
        ip("link set br0 mtu 9000");
        let _engine = Engine::start(&pc_spec(lab, 1));
        let link = Command::new("ip").args(["link", "show", "kt1"]).output();
        let link = String::from_utf8(link.expect("ip").stdout).expect("text");
        assert!(link.contains(" mtu 9000 "), "{link}");
    });
}

#[test]
fn a_replica_with_a_different_medium_is_refused() {
    in_guest_lab(|lab| {
        let [first, second] = [1, 2].map(|node| {
            let medium = lab.folder().join(format!("{node}.iso"));
            fs::write(&medium, [node; 4096]).expect("medium");
            let mut spec = pc_spec(lab, node);
            spec["machine"]["cdroms"] = json!([{"bus": "ide", "medium": medium}]);
            Engine::start(&spec)
        });
        first.promote("cold", 1).expect("cold start");
        eventually("the primary names the medium", || {
            let status = first.status().to_string();
            status.contains("CD-ROM image 1").then_some(())
        });
        assert_eq!(second.status()["state"], "empty");
    });
}
