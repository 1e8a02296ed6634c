use std::fs;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use super::*;
use crate::support::report;

/// A node whose boot files contain `release`, and whose machine was changed by `edit`.
fn node(release: &str, edit: impl FnOnce(&mut Value)) -> (TempDir, Registry) {
    let folder = tempfile::tempdir().expect("folder");
    let mut spec: Value =
        serde_json::from_str(include_str!("../../../test/contract/spec/engine.json"))
            .expect("golden");
    for name in ["firmware", "kernel", "initrd"] {
        let path = folder.path().join(name);
        fs::write(&path, format!("{name} {release}")).expect("write");
        spec["machine"][name] = json!(path);
    }
    spec["machine"]["disks"] = json!([disk("/srv/a", Some("vda")), disk("/srv/b", None)]);
    edit(&mut spec["machine"]);
    let registry = Registry::new(spec, folder.path().to_owned()).expect("registry");
    (folder, registry)
}

fn disk(path: &str, replicated: Option<&str>) -> Value {
    json!({
        "source": {"kind": "local", "path": path}, "format": "raw", "read_only": false,
        "marks": replicated.map(|name| format!("/state/{name}.marks")),
    })
}

fn transfer(from: &Definition, to: &Registry) -> Result<Definition, DefinitionError> {
    let bound = to.bind(from.description())?;
    let files = bound.files.keys().filter_map(|digest| from.file(digest));
    let files = files.cloned().collect();
    Definition::assemble(bound, files)
}

fn pending(folder: &TempDir) -> Value {
    serde_json::from_slice(&fs::read(folder.path().join("pending.json")).expect("read"))
        .expect("JSON")
}

#[test]
fn running_hardware_and_boot_files_apply_until_a_cold_boot() {
    let (first, primary) = node("1", |_| ());
    fs::write(first.path().join("firmware"), "updated in place").expect("write");
    let (second, secondary) = node("2", |machine| {
        machine["memory_mib"] = json!(512);
        machine["devices"] = json!([{"driver": "i6300esb"}]);
        machine["disks"] = json!([
            disk("/srv/new", Some("vdc")),
            disk("/srv/b", None),
            disk("/other/a", Some("vda"))
        ]);
    });
    assert_eq!(pending(&second), json!([]));
    let definition = transfer(&primary.active(), &secondary).expect("accepted");
    let machine = definition.machine();
    assert_eq!((machine.memory_mib, machine.devices.len()), (256, 0));
    assert_eq!(fs::read(&machine.firmware).expect("read"), b"firmware 1");
    let sources: Vec<String> = machine
        .disks
        .iter()
        .map(|one| one.source.to_string())
        .collect();
    assert_eq!(sources, ["/other/a", "/srv/b"]);

    secondary.activate(Arc::new(definition));
    assert_eq!(
        pending(&second),
        json!(["memory", "firmware", "kernel", "initrd", "disks", "devices"])
    );
    let machine = secondary.activate_configured().expect("readable");
    assert_eq!(machine.memory_mib, 512);
    assert_eq!(fs::read(&machine.firmware).expect("read"), b"firmware 2");
    assert_eq!(pending(&second), json!([]));
}

#[test]
fn executables_and_paths_stay_local() {
    let (_first, primary) = node("1", |machine| {
        for key in ["qemu", "storage_daemon", "console_log"] {
            machine[key] = json!("/peer/file");
        }
        machine["qemu_arguments"] = json!(["-readconfig", "/peer/file"]);
        machine["interfaces"][0]["bridge"] = json!("/peer/bridge");
        machine["interfaces"][0]["tap"] = json!("/peer/tap");
        machine["disks"] = json!([disk("/peer/a", Some("../peer/vda")), disk("/peer/b", None)]);
        machine["cdroms"] = json!([{"bus": "ide", "medium": "/peer/cd.iso"}]);
        machine["guest_agent"] = json!({"socket": "/peer/socket"});
    });
    let (_second, secondary) = node("1", |machine| {
        machine["cdroms"] = json!([{"bus": "ide", "medium": "/srv/cd.iso"}]);
        machine["guest_agent"] = json!({"socket": "/run/agent"});
    });
    let definition = transfer(&primary.active(), &secondary).expect("accepted");
    let text = format!("{:?}", definition.machine());
    assert!(!text.contains("peer"), "{text}");
}

#[test]
fn port_settings_stay_local_and_a_filter_needs_the_same_mac_address() {
    let filter = json!({"filter": {"name": "clean-traffic"}});
    let (_first, primary) = node("1", |_| ());
    let (_second, filtered) = node("1", |machine| {
        machine["interfaces"][0]["port"] = filter.clone();
    });
    let definition = transfer(&primary.active(), &filtered).expect("accepted");
    assert!(definition.machine().interfaces[0].port.filter.is_some());
    let (_third, renumbered) = node("1", |machine| {
        machine["interfaces"][0]["mac"] = json!("52:54:00:00:00:09");
    });
    assert!(transfer(&renumbered.active(), &primary).is_ok());
    assert!(transfer(&renumbered.active(), &filtered).is_err());
}

#[test]
fn invalid_definitions_are_refused_by_name() {
    let (_folder, registry) = node("1", |_| ());
    let option = |name: &str, properties: Value| json!([{"name": name, "properties": properties}]);
    let global = json!({"driver": "VGA", "property": "romfile", "value": "/x"});
    let nic = json!({"mac": "52:54:00:00:00:09", "model": "virtio", "bridge": "br9"});
    for (key, value, expected) in [
        ("memory_mib", json!(1), "machine.memory_mib is 1"),
        ("vcpus", json!("two"), "invalid type"),
        ("type", json!("pc,kernel=/x"), "machine.type is"),
        (
            "kernel",
            json!("/etc/hostname"),
            "boot file /etc/hostname is missing",
        ),
        (
            "video",
            json!({"memory_mib": 16, "firmware": "/x"}),
            "boot file /x",
        ),
        ("firmware_format", json!("qcow2"), "qcow2 firmware image"),
        (
            "devices",
            json!([{"driver": "loader"}]),
            "the device \"loader\"",
        ),
        (
            "devices",
            json!([{"driver": "ahci", "properties": {"romfile": "/x"}}]),
            "property \"romfile\"",
        ),
        (
            "options",
            option("smbios", json!({"file": "/x"})),
            "-smbios property \"file\"",
        ),
        (
            "options",
            option("machine", json!({"dtb": "/x"})),
            "-machine property \"dtb\"",
        ),
        (
            "options",
            option("global", global),
            "global property \"romfile\"",
        ),
        (
            "disks",
            json!([disk("/srv/a", Some("vdb"))]),
            "lacks the replicated disk vdb",
        ),
        (
            "disks",
            json!([disk("/srv/c", None), disk("/srv/a", None)]),
            "lacks the disk \"/srv/c\"",
        ),
        (
            "disks",
            json!([disk("/srv/b", None), disk("/srv/b", None)]),
            "must be unique",
        ),
        (
            "interfaces",
            json!([nic]),
            "lacks the interface \"52:54:00:00:00:09\"",
        ),
        (
            "cdroms",
            json!([{"bus": "ide", "medium": "/x"}]),
            "lacks the CD-ROM image \"/x\"",
        ),
        ("guest_agent", json!({}), "lacks the guest agent channel"),
    ] {
        let active = registry.active();
        let mut machine = active.description.machine.clone();
        machine[key] = value;
        let peer = Definition::new(machine, active.files.values().cloned().collect());
        let error = report::chain(&transfer(&peer, &registry).expect_err(expected));
        assert!(error.contains(expected), "{error}");
    }
    for machine in [json!(null), json!([]), json!({"disks": [1], "video": 2})] {
        let files = BTreeMap::new();
        assert!(registry.bind(&Description { machine, files }).is_err());
    }
}

#[test]
fn each_adopted_key_can_be_pending() {
    for key in bind::MACHINE_KEYS {
        assert_eq!(
            pending::changes(&json!({key: 1}), &json!({})).len(),
            1,
            "{key}"
        );
    }
}

#[test]
fn boot_file_cannot_be_modified_through_its_path() {
    let file = BootFile::read_from(&b"firmware"[..]).expect("memfd");
    assert!(fs::write(file.path(), "other").is_err());
    assert_eq!(fs::read(file.path()).expect("read"), b"firmware");
}

#[test]
fn corrupt_boot_file_is_refused() {
    let (_folder, registry) = node("1", |_| ());
    let bound = registry
        .bind(registry.active().description())
        .expect("valid");
    let corrupt = Arc::new(BootFile::read_from(&b"other"[..]).expect("memfd"));
    let error = Definition::assemble(bound, vec![corrupt]).expect_err("wrong digest");
    assert!(matches!(error, DefinitionError::BootFile(_)));
}

#[test]
fn qcow2_image_must_not_refer_to_another_file() {
    for (offset, byte, expected) in [(79, 0, true), (15, 1, false), (79, 4, false), (0, 0, false)] {
        let mut header = [0; 112];
        header[..8].copy_from_slice(b"QFI\xfb\0\0\0\x03");
        header[offset] = byte;
        let image = BootFile::read_from(&header[..]).expect("memfd");
        assert_eq!(image.is_standalone_qcow2(), expected, "offset {offset}");
    }
}

#[test]
fn qemu_restarts_only_for_a_new_definition() {
    let (_first, primary) = node("1", |_| ());
    let (_second, secondary) = node("2", |_| ());
    let now = Instant::now();
    let propose = |now| {
        let definition = transfer(&primary.active(), &secondary).expect("accepted");
        secondary.propose(definition, now)
    };
    assert_eq!(propose(now), Ok(true));
    let proposed = secondary.take_proposed().expect("proposed");
    secondary.reject(proposed, "no memory".to_owned(), now);
    assert_eq!(propose(now), Err("no memory".to_owned()));
    assert_eq!(propose(now + Duration::from_secs(30)), Ok(true));
    secondary.activate(secondary.take_proposed().expect("proposed"));
    assert_eq!(propose(now), Ok(false));
}

#[test]
fn the_features_of_a_xen_guest_apply_until_a_cold_boot() {
    let [(_first, primary), (_second, secondary)] = ["1", "1"].map(|release| node(release, |_| ()));
    let propose = |words: &[u32]| {
        let definition = transfer(&primary.active(), &secondary).expect("accepted");
        secondary.propose(definition.with_xen_features(words), Instant::now())
    };
    assert_eq!(propose(&[3]), Ok(true));
    secondary.activate(secondary.take_proposed().expect("proposed"));
    assert_eq!(secondary.active().machine().xen_features, [3]);
    assert_eq!([propose(&[3]), propose(&[7])], [Ok(false), Ok(true)]);
    // A peer takes the features from the fingerprint. Release 0.3.0 binds in the same way, and so ignores the key.
    let bound = primary
        .bind(secondary.active().description())
        .expect("accepted");
    assert!(bound.machine.get("xen_features").is_none());
    let cold = secondary.activate_configured().expect("boot files");
    assert!(cold.xen_features.is_empty());
}
