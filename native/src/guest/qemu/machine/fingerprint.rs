//! The machine fingerprint. It covers the specification, QEMU and the boot files. Keys and values are part of the handshake
//! and must not change. `wire/fingerprint/compare.rs` selects the parts that must match on both hosts.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_64;

use crate::disk::identity_of;
use crate::guest::accel::Accel;
use crate::guest::qemu::command::{self, Descriptors, DiskEnd, Purpose};
use crate::guest::qemu::machine::identity::Identity;
use crate::guest::qemu::machine::medium;
use crate::limits::INTERFACES_MAX;
use crate::spec::{DiskSource, DriveAction, DriveChange, Interface, Machine};
use crate::wire::Fingerprint;
use crate::wire::limits::MAX_FINGERPRINT;

/// Maximum value length in bytes. A longer value becomes a prefix and a digest.
const VALUE_MAX_BYTES: usize = 256;

const ARGUMENTS: &str = "QEMU's arguments";

/// Computes the fingerprint of `machine` on the QEMU that `identity` describes.
///
/// # Errors
/// Fails if a boot file is unreadable, a disk is missing, or the fingerprint exceeds [`MAX_FINGERPRINT`].
pub fn of(
    machine: &Machine,
    resource: &str,
    accel: Accel,
    identity: &Identity,
) -> io::Result<Fingerprint> {
    let mut print = Fingerprint::default();
    let mut value = |name: &str, value: &str| {
        print.values.insert(name.to_owned(), shortened(value));
    };
    value("QEMU version", &identity.version);
    value("QEMU build", &identity.build);
    value("machine type", &machine.machine_type);
    value("accelerator", accel.name());
    value("CPU model", &machine.cpu);
    value("vCPUs", &machine.vcpus.to_string());
    value("memory (MiB)", &machine.memory_mib.to_string());
    value("kernel command line", &machine.cmdline);
    value("firmware", &digest(&machine.firmware)?);
    for (name, file) in [("kernel", &machine.kernel), ("initrd", &machine.initrd)] {
        if let Some(file) = file {
            value(name, &digest(file)?);
        }
    }
    let of_each = |text: fn(&Interface) -> String| {
        let text: Vec<String> = machine.interfaces.iter().map(text).collect();
        text.join(", ")
    };
    value("MAC address", &of_each(|one| one.mac.to_lowercase()));
    value(
        "network device",
        &of_each(|one| one.model.name().to_owned()),
    );
    if !identity.disk_bytes.is_empty() {
        value(Fingerprint::DISK_SIZES, &sizes(&identity.disk_bytes));
    }
    // Only writable shared disks need the same storage identity. Read-only and replicated disks may be per-host copies.
    let copies = machine.disks.iter().zip(1..);
    let copies = copies.filter(|(disk, _)| disk.marks.is_some());
    let copies: Vec<String> = copies.map(|(_, number)| number.to_string()).collect();
    if !copies.is_empty() {
        value("disks of which each host has a copy", &copies.join(", "));
    }
    let written = machine.disks.iter();
    let written = written.filter(|disk| !disk.read_only && disk.marks.is_none());
    let stores = written.map(|disk| match &disk.source {
        DiskSource::Local { path } => identity_of(path),
        remote => Ok(remote.to_string()),
    });
    let stores = stores.collect::<io::Result<Vec<_>>>()?;
    if !stores.is_empty() {
        value(Fingerprint::STORES, &stores.join(", "));
    }
    for (index, cdrom) in machine.cdroms.iter().enumerate() {
        if let Some(path) = &cdrom.medium {
            value(&medium_key(index), &medium::describe(path)?);
        }
    }
    if let Some(video) = &machine.video {
        value("display's firmware", &digest(&video.firmware)?);
    }
    if let Some(action) = machine.on_watchdog {
        value("watchdog action", &format!("{action:?}"));
    }
    if let Some(action) = machine.on_crash {
        value("crash action", &format!("{action:?}"));
    }
    if !machine.qemu_arguments.is_empty() {
        // The options below are compared as a set. For extra arguments, order and repetition matter too.
        value("QEMU's further arguments", &words(&machine.qemu_arguments));
    }
    for (name, elements) in [
        ("CPU features", &identity.cpu_features),
        ("CPU bits", &identity.cpu_bits),
        ("devices", &identity.devices),
        (
            ARGUMENTS,
            &arguments(machine, resource, accel, &identity.disk_bytes),
        ),
    ] {
        let elements = elements.iter().map(|element| shortened(element)).collect();
        print.sets.insert(name.to_owned(), elements);
    }
    print.extended.clone_from(&identity.extended);
    let bytes = serde_json::to_vec(&print)?.len();
    if bytes > MAX_FINGERPRINT {
        let message = format!(
            "the machine fingerprint has {bytes} bytes, but the handshake allows at most {MAX_FINGERPRINT}"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(print)
}

/// Returns `current` as it is after `change`. `machine` already has the change. Performs no I/O.
pub fn after(
    current: &Fingerprint,
    change: &DriveChange,
    machine: &Machine,
    resource: &str,
    accel: Accel,
) -> Fingerprint {
    let (mut print, key) = (current.clone(), medium_key(change.index));
    match &change.action {
        DriveAction::Resize { .. } => {
            let sizes = shortened(&sizes(&machine.disk_bytes));
            print
                .values
                .insert(Fingerprint::DISK_SIZES.to_owned(), sizes)
        }
        DriveAction::Insert { digest, .. } => print.values.insert(key, shortened(digest)),
        DriveAction::Eject | DriveAction::Withdraw => print.values.remove(&key),
    };
    let arguments = arguments(machine, resource, accel, &machine.disk_bytes);
    let arguments = arguments.iter().map(|argument| shortened(argument));
    print.sets.insert(ARGUMENTS.to_owned(), arguments.collect());
    print
}

fn sizes(disk_bytes: &[u64]) -> String {
    let sizes: Vec<String> = disk_bytes.iter().map(u64::to_string).collect();
    sizes.join(", ")
}

fn medium_key(index: usize) -> String {
    format!("{}{}", Fingerprint::MEDIUM, index + 1)
}

fn digest(path: &Path) -> io::Result<String> {
    let content = fs::read(path)
        .map_err(|e| io::Error::new(e.kind(), format!("cannot read {}: {e}", path.display())))?;
    Ok(format!("{:016x}", xxh3_64(&content)))
}

fn shortened(value: &str) -> String {
    if value.len() <= VALUE_MAX_BYTES {
        return value.to_owned();
    }
    let mut end = VALUE_MAX_BYTES / 2;
    while !value.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}… ({:016x})", &value[..end], xxh3_64(value.as_bytes()))
}

/// Joins arguments with quoting, so that different lists give different strings.
fn words(words: &[String]) -> String {
    let text: Vec<String> = words
        .iter()
        .map(|word| {
            if word.contains([' ', '"']) {
                format!("{word:?}")
            } else {
                word.clone()
            }
        })
        .collect();
    text.join(" ")
}

/// Spells an option as earlier releases did, because their engines compare it. The guest cannot see these differences.
fn released_spelling(option: String) -> String {
    match option.split_once(' ') {
        Some(("-sandbox", command::SANDBOX)) => {
            "-sandbox on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"
                .to_owned()
        }
        Some(("-name", _)) => format!("{option},debug-threads=on"),
        Some(("-qmp", device)) => format!("-mon {},mode=control", device.replace(':', "=")),
        _ => option,
    }
}

/// Returns QEMU's options without host-specific details: paths, descriptor numbers and `-incoming`. File contents and extra
/// arguments are compared separately.
fn arguments(
    machine: &Machine,
    resource: &str,
    accel: Accel,
    disk_bytes: &[u64],
) -> BTreeSet<String> {
    let mut machine = machine.clone();
    machine.firmware = PathBuf::from("firmware");
    machine.kernel = machine.kernel.map(|_| PathBuf::from("kernel"));
    machine.initrd = machine.initrd.map(|_| PathBuf::from("initrd"));
    machine.console_log = PathBuf::from("console");
    machine.qemu_arguments.clear();
    for path in machine
        .cdroms
        .iter_mut()
        .filter_map(|one| one.medium.as_mut())
    {
        *path = PathBuf::from("medium");
    }
    if let Some(video) = &mut machine.video {
        video.firmware = PathBuf::from("video");
    }
    let disks: Vec<DiskEnd> = disk_bytes
        .iter()
        .map(|&bytes| DiskEnd { socket: 0, bytes })
        .collect();
    let descriptors = Descriptors {
        ram: 0,
        nets: &[0; INTERFACES_MAX],
        disks: &disks,
        agent: Some(0),
        general: 0,
        run_control: 0,
        incoming: 0,
    };
    let list = command::arguments(&machine, resource, accel, descriptors, Purpose::Boot);
    let words = list.iter().map(|word| word.to_string_lossy());
    let mut paired = BTreeSet::new();
    let mut option = String::new();
    for word in words {
        if word.starts_with('-') {
            paired.insert(std::mem::replace(&mut option, word.into_owned()));
        } else {
            option.push(' ');
            option.push_str(&word);
        }
    }
    paired.insert(option);
    paired.remove("");
    paired.into_iter().map(released_spelling).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::guest::qemu::machine::identity::Answers;
    use crate::limits::{QEMU_ARGUMENT_MAX_BYTES, QEMU_ARGUMENTS_MAX};

    fn machine(folder: &Path) -> Machine {
        let spec: crate::spec::Spec = serde_json::from_str(include_str!(
            "../../../../../test/contract/spec/engine.json"
        ))
        .expect("golden");
        let mut machine = spec.machine;
        let file = |name: &str| {
            let path = folder.join(name);
            fs::write(&path, name).expect("write");
            path
        };
        machine.firmware = file("firmware");
        (machine.kernel, machine.initrd) = (Some(file("kernel")), Some(file("initrd")));
        machine
    }

    fn identity() -> Identity {
        let set = |elements: &[&str]| elements.iter().map(|e| (*e).to_owned()).collect();
        Identity {
            version: "7.2.22 (Debian)".to_owned(),
            build: "d9541fd6".to_owned(),
            cpu_features: set(&["sse2", "level=13"]),
            cpu_bits: set(&["CPUID.01H:ECX[0]"]),
            devices: set(&["virtio-net-pci at 02.0 (00c0ffee)"]),
            ..Identity::default()
        }
    }

    #[test]
    fn each_machine_difference_is_reported() {
        let folder = tempfile::tempdir().expect("folder");
        let machine = machine(folder.path());
        let print = |machine: &Machine, accel, identity: &Identity| {
            of(machine, "vm1", accel, identity).expect("fingerprint")
        };
        let one = print(&machine, Accel::Tcg, &identity());
        let text = |other: &Fingerprint| one.difference("n1", other, "n2").unwrap_or_default();
        let changed = |change: fn(&mut Machine)| {
            let mut other = machine.clone();
            change(&mut other);
            text(&print(&other, Accel::Tcg, &identity()))
        };
        assert_eq!(changed(|_| ()), "");
        assert_eq!(
            changed(|m| m.cpu = "max".to_owned()),
            "CPU model: \"qemu64,svm=off,vmx=off\" on n1, \"max\" on n2; also different: QEMU's arguments"
        );
        assert_eq!(
            changed(|m| m.memory_mib = 512),
            "memory (MiB): \"256\" on n1, \"512\" on n2; also different: QEMU's arguments"
        );
        assert_eq!(
            changed(|m| m.interfaces[0].mac = "52:54:00:6B:00:02".to_owned()),
            "MAC address: \"52:54:00:6b:00:01\" on n1, \"52:54:00:6b:00:02\" on n2; also different: QEMU's arguments"
        );
        let kvm = print(&machine, Accel::Kvm, &identity());
        assert_eq!(
            changed(|m| m.qemu_arguments = vec!["-rtc".to_owned(), "base=utc".to_owned()]),
            "QEMU's further arguments: nothing on n1, \"-rtc base=utc\" on n2"
        );
        assert!(text(&kvm).starts_with("accelerator: \"tcg\" on n1, \"kvm\" on n2"));
        let with = |change: fn(&mut Identity)| {
            let mut other = identity();
            change(&mut other);
            text(&print(&machine, Accel::Tcg, &other))
        };
        assert!(with(|i| i.build = "0".to_owned()).starts_with("QEMU build: \"d9541fd6\" on n1"));
        assert!(with(|i| i.version = "10.0.0".to_owned()).starts_with("QEMU version"));
        let disk = |i: &mut Identity| i.disk_bytes.push(512);
        assert_eq!(
            with(disk),
            "sizes of the disks (bytes): nothing on n1, \"512\" on n2"
        );
        let less = |i: &mut Identity| drop(i.cpu_features.pop_first());
        assert_eq!(with(less), "CPU features: only n1 has level=13");
        let more = |i: &mut Identity| i.devices.extend(["VGA at 03.0 (0)".to_owned()]);
        assert_eq!(with(more), "devices: only n2 has VGA at 03.0 (0)");
    }

    #[test]
    fn different_qemu_versions_compare_the_msr_flags_that_both_know() {
        let folder = tempfile::tempdir().expect("folder");
        let machine = machine(folder.path());
        let print = |major: u32, props: Value| {
            let answers = Answers {
                version: json!({"qemu": {"major": major, "minor": 0, "micro": 0}}),
                expansion: json!({"model": {"props": props}}),
                ..Answers::default()
            };
            let identity = Identity::read(&answers, String::new());
            of(&machine, "vm1", Accel::Kvm, &identity).expect("fingerprint")
        };
        let old = print(
            8,
            json!({"mds-no": true, "rsba": false, "x-internal": true}),
        );
        let compare = |props| old.incompatibility("n1", &print(10, props), "n2");
        let equal = json!({"mds-no": true, "rsba": false, "rfds-no": true, "x-internal": false});
        assert_eq!(compare(equal), None);
        assert_eq!(
            compare(json!({"mds-no": false, "rsba": true})).expect("a difference"),
            "CPU feature mds-no: \"present\" on n1, \"absent\" on n2; also different: CPU feature rsba"
        );
    }

    #[test]
    fn order_and_repetition_of_extra_arguments_matter() {
        let folder = tempfile::tempdir().expect("folder");
        let mut machine = machine(folder.path());
        let mut print = |words: &[&str]| {
            machine.qemu_arguments = words.iter().map(|&word| word.to_owned()).collect();
            of(&machine, "vm1", Accel::Tcg, &identity()).expect("fingerprint")
        };
        let pair = print(&["-device", "usb-kbd", "-device", "usb-tablet"]);
        let turned = print(&["-device", "usb-tablet", "-device", "usb-kbd"]);
        let spaced = print(&["-device", "usb-kbd -device usb-tablet"]);
        let thrice = print(&[
            "-device",
            "usb-kbd",
            "-device",
            "usb-kbd",
            "-device",
            "usb-tablet",
        ]);
        for other in [turned, spaced, thrice] {
            let text = pair.difference("n1", &other, "n2");
            assert!(
                text.as_ref().is_some_and(
                    |text| text.starts_with("QEMU's further arguments: \"-device usb-kbd")
                ),
                "{text:?}"
            );
        }
    }

    #[test]
    fn file_contents_matter_but_paths_and_descriptors_do_not() {
        let (here, there) = (
            tempfile::tempdir().expect("folder"),
            tempfile::tempdir().expect("folder"),
        );
        let (one, other) = (machine(here.path()), machine(there.path()));
        let print =
            |machine: &Machine| of(machine, "vm1", Accel::Tcg, &identity()).expect("fingerprint");
        assert_eq!(print(&one), print(&other));
        let kernel = there.path().join("kernel");
        fs::write(&kernel, "another").expect("write");
        let text = print(&one).difference("n1", &print(&other), "n2");
        assert!(text.is_some_and(|text| text.starts_with("kernel: ") && !text.contains("also")));
        fs::remove_file(&kernel).expect("remove");
        let missing = of(&other, "vm1", Accel::Tcg, &identity()).expect_err("missing");
        assert!(missing.to_string().contains("kernel"), "{missing}");
    }

    #[test]
    fn arguments_are_compared_option_by_option() {
        let folder = tempfile::tempdir().expect("folder");
        let arguments = arguments(&machine(folder.path()), "vm1", Accel::Tcg, &[]);
        for option in [
            "-S",
            "-only-migratable",
            "-m 256M",
            "-kernel kernel",
            "-global migration.send-configuration=off",
        ] {
            assert!(arguments.contains(option), "{option} in {arguments:?}");
        }
    }

    #[test]
    fn host_options_keep_the_spelling_of_earlier_releases() {
        let folder = tempfile::tempdir().expect("folder");
        let arguments = arguments(&machine(folder.path()), "vm1", Accel::Tcg, &[]);
        let prefixes = ["-mon ", "-name ", "-qmp ", "-sandbox "];
        let mut found: Vec<_> = arguments.iter().collect();
        found.retain(|option| prefixes.iter().any(|prefix| option.starts_with(prefix)));
        let released = [
            "-mon chardev=orders,mode=control",
            "-mon chardev=talk,mode=control",
            "-name guest=vm1,debug-threads=on",
            "-sandbox on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny",
        ];
        assert_eq!(found, released);
    }

    #[test]
    fn largest_machine_fits_in_the_handshake() {
        let folder = tempfile::tempdir().expect("folder");
        let mut machine = machine(folder.path());
        machine.cmdline = "ä".repeat(100_000);
        machine.qemu_arguments = (0..QEMU_ARGUMENTS_MAX)
            .map(|number| format!("-{number}{}", "x".repeat(QEMU_ARGUMENT_MAX_BYTES)))
            .collect();
        let long = |count: usize, name: &str| (0..count).map(|n| format!("{name}{n}")).collect();
        let all = Identity {
            version: "v".repeat(100_000),
            // More than any CPU and any machine has.
            cpu_features: long(600, "vmx-entry-load-perf-global-ctrl"),
            cpu_bits: long(800, "CPUID.80000001H.1:ECX[31]"),
            devices: long(128, "pcie-pci-bridge at 00.0 (00c0ffee)"),
            ..identity()
        };
        let print = of(&machine, "vm1", Accel::Tcg, &all).expect("fingerprint");
        assert!(print.values["kernel command line"].len() < 2 * VALUE_MAX_BYTES);
        let too_much = Identity {
            devices: long(2000, "pcie-pci-bridge at 00.0 (00c0ffee)"),
            ..identity()
        };
        let refused = of(&machine, "vm1", Accel::Tcg, &too_much).expect_err("too long");
        assert!(refused.to_string().contains("at most 61440"), "{refused}");
    }
}
