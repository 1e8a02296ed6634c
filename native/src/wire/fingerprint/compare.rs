//! Decides whether a guest can move between two machines. Only what the guest can see must match.
//!
//! A fingerprint also describes the QEMU build and host-side arguments, which decide whether a role reversal is possible.
//! This module removes those parts before the comparison. The test restore then decides whether the device state loads.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fingerprint, different};

/// Options that configure a back end or the QEMU process. The fingerprint has separate digests of the boot files.
const HOST_OPTIONS: [&str; 17] = [
    "-accel",
    "-add-fd",
    "-blockdev",
    "-chardev",
    "-display",
    "-drive",
    "-initrd",
    "-kernel",
    "-mon",
    "-name",
    "-netdev",
    "-object",
    "-overcommit",
    "-run-with",
    "-sandbox",
    "-serial",
    "-vnc",
];

/// Properties of a device or of `-rtc` that change neither the hardware nor its saved state.
const HOST_PROPERTIES: [&str; 3] = ["ioeventfd=", "romfile=", "driftfix="];

/// The devices that have a disk or a medium.
const DRIVES: [&str; 5] = [
    "virtio-blk-device",
    "scsi-hd",
    "scsi-cd",
    "ide-hd",
    "ide-cd",
];

/// The properties of a CPU model that every QEMU version reports.
const CPU_IDENTITY: [&str; 5] = ["vendor=", "family=", "model=", "stepping=", "model-id="];

/// HTT and `CmpLegacy`. QEMU derives both from the CPU topology. QEMU 10 lists them in the feature words, but 7.2 does not.
const TOPOLOGY_BITS: [&str; 2] = ["CPUID.01H:EDX[28]", "CPUID.80000001H:ECX[1]"];

impl Fingerprint {
    /// Describes the guest-visible differences between two nodes' machines. Returns `None` if there are none.
    pub fn incompatibility(&self, node: &str, theirs: &Self, their_node: &str) -> Option<String> {
        (self.visible(theirs)).difference(node, &theirs.visible(self), their_node)
    }

    /// Whether the most significant guest-visible difference concerns something other than the CPU.
    pub fn differs_beyond_cpu(&self, other: &Self) -> bool {
        let ours = self.visible(other);
        let theirs = other.visible(self);
        let mut names = different(&ours.values, &theirs.values);
        names.extend(different(&ours.sets, &theirs.sets));
        names.first().is_some_and(|name| !name.starts_with("CPU "))
    }

    /// Whether both machines run the same QEMU build with the same arguments. A test restore in one direction then covers
    /// the other direction too.
    pub fn is_same_build(&self, other: &Self) -> bool {
        self.values == other.values && self.sets_without_drives() == other.sets_without_drives()
    }

    /// Names the properties that differ between two QEMUs of one node, for an error message.
    pub fn changes_from(&self, other: &Self) -> String {
        let sets = (self.sets_without_drives(), other.sets_without_drives());
        let mut names = different(&self.values, &other.values);
        names.extend(different(&sets.0, &sets.1));
        names.extend(different(&self.extended, &other.extended));
        names.join(", ")
    }

    /// Omits the digests of the drives, which reflect the size and the medium at QEMU's start. The arguments cover the drives.
    fn sets_without_drives(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut sets = self.sets.clone();
        if let Some(devices) = sets.get_mut("devices") {
            devices.retain(|device| !DRIVES.iter().any(|drive| device.contains(drive)));
        }
        sets
    }

    /// Returns the guest-visible properties that can be compared with `other`.
    fn visible(&self, other: &Self) -> Self {
        let mut values = self.values.clone();
        values.remove("QEMU version");
        values.remove("QEMU build");
        let extended = self.extended.iter();
        let extended = extended.filter(|(name, _)| other.extended.contains_key(*name));
        values.extend(extended.map(|(name, value)| (name.clone(), value.clone())));

        let is_same_version = self.qemu_version() == other.qemu_version();
        let sets = self.sets.iter().map(|(name, elements)| {
            let elements = elements.iter();
            let elements: BTreeSet<String> = elements
                .filter_map(|element| visible_element(name, element, is_same_version))
                .collect();
            (name.clone(), elements)
        });
        Self {
            values,
            sets: sets.collect(),
            ..Self::default()
        }
    }

    /// QEMU's version without the package version.
    fn qemu_version(&self) -> Option<&str> {
        self.values.get("QEMU version")?.split(' ').next()
    }
}

fn visible_element(set: &str, element: &str, is_same_version: bool) -> Option<String> {
    let is_visible = match set {
        "QEMU's arguments" => return visible_option(element),
        "devices" => return visible_device(element, is_same_version),
        // Each QEMU version adds internal properties. The CPUID bits and `extended` cover the feature flags.
        "CPU features" => is_same_version || starts_with_any(element, &CPU_IDENTITY),
        "CPU bits" => !TOPOLOGY_BITS.contains(&element),
        _ => true,
    };
    is_visible.then(|| element.to_owned())
}

fn visible_option(option: &str) -> Option<String> {
    let (name, value) = option.split_once(' ')?;
    if HOST_OPTIONS.contains(&name) || option.starts_with("-global migration.") {
        return None;
    }
    if name != "-device" && name != "-rtc" {
        return Some(option.to_owned());
    }
    let properties = value.split(',');
    let properties: Vec<&str> = properties
        .filter(|property| !starts_with_any(property, &HOST_PROPERTIES))
        .collect();
    (!properties.is_empty()).then(|| format!("{name} {}", properties.join(",")))
}

/// Removes the digest of the properties, which includes host-side ones. Across QEMU versions only devices with a bus address
/// count, because QEMU reorganizes the devices that are built into the chipset.
fn visible_device(device: &str, is_same_version: bool) -> Option<String> {
    let name = device.rsplit_once(" (").map_or(device, |(name, _)| name);
    // The count covers only devices with equal digests.
    let name = name.split_once(" x ").map_or(name, |(_, name)| name);
    (is_same_version || name.contains(" at ")).then(|| name.to_owned())
}

fn starts_with_any(text: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| text.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// A machine in which each pair of `changes` has been replaced.
    fn machine(changes: &[(&str, &str)]) -> Fingerprint {
        let text = json!({
            "values": {"QEMU version": "7.2.22 Debian u1", "QEMU build": "aa", "firmware": "f1"},
            "sets": {
                "CPU features": ["family=15", "sse2"],
                "CPU bits": ["CPUID.01H:EDX[26]"],
                "devices": ["2 x ps2 (01)", "virtio-net-pci at 02.0 (02)"],
                "QEMU's arguments": [
                    "-S",
                    "-chardev socket,id=talk,fd=0",
                    "-device virtio-net-pci,romfile=,ioeventfd=on,mac=1",
                    "-rtc base=utc",
                ],
            },
            "extended": {"RAM blocks": "ram=1"},
        });
        let text = (changes.iter()).fold(text.to_string(), |text, (from, to)| {
            assert!(text.contains(from), "{from}");
            text.replace(from, to)
        });
        serde_json::from_str(&text).expect("a fingerprint")
    }

    const QEMU_10: (&str, &str) = ("7.2.22", "10.0.2");

    #[test]
    fn builds_and_host_side_settings_may_differ() {
        for changes in [
            &[("u1", "u2"), ("\"aa", "\"bb")][..],
            &[("ioeventfd=on", "ioeventfd=off"), ("(02)", "(03)")],
            &[("id=talk,fd=0", "id=qmp")],
            &[("-S", "-rtc driftfix=slew"), ("utc", "utc,driftfix=slew")],
            &[
                QEMU_10,
                ("\"sse2\"", "\"sse2\",\"legacy-multi-node\""),
                ("[26]\"", "[26]\",\"CPUID.01H:EDX[28]\""),
                ("ps2", "ps2-kbd"),
            ],
        ] {
            let (ours, theirs) = (machine(&[]), machine(changes));
            assert_eq!(ours.incompatibility("n1", &theirs, "n2"), None);
            assert!(!ours.is_same_build(&theirs), "{changes:?}");
        }
    }

    #[test]
    fn a_difference_of_the_cpu_is_told_from_its_causes() {
        let differs = |changes: &[(&str, &str)]| machine(&[]).differs_beyond_cpu(&machine(changes));
        assert!(!differs(&[("sse2", "avx"), ("u1", "u2")]));
        assert!(!differs(&[("[26]", "[25]")]));
        assert!(differs(&[("sse2", "avx"), ("f1", "f2")]));
        assert!(differs(&[("ps2", "usb-kbd")]));
    }

    #[test]
    fn guest_visible_differences_are_named() {
        for (changes, expected) in [
            (&[("f1", "f2")][..], "firmware: \"f1\" on n1, \"f2\" on n2"),
            (&[("sse2", "avx")], "CPU features: only n1 has sse2"),
            (&[("ps2", "usb-kbd")], "devices: only n1 has ps2"),
            (
                &[QEMU_10, ("=15", "=6")],
                "CPU features: only n1 has family",
            ),
            (&[QEMU_10, ("[26]", "[25]")], "CPU bits: only n1 has CPUID"),
            (&[QEMU_10, ("02.0", "03.0")], "devices: only n1 has virtio"),
            (&[QEMU_10, ("mac=1", "mac=2")], "QEMU's arguments: only n1"),
            (
                &[QEMU_10, ("utc", "localtime")],
                "QEMU's arguments: only n1",
            ),
            (
                &[QEMU_10, ("ram=1", "ram=2")],
                "RAM blocks: \"ram=1\" on n1",
            ),
        ] {
            let found = machine(&[]).incompatibility("n1", &machine(changes), "n2");
            assert!(
                found
                    .as_ref()
                    .is_some_and(|text| text.starts_with(expected)),
                "{changes:?}: {found:?}"
            );
        }
    }

    #[test]
    fn extended_properties_that_one_peer_lacks_are_ignored() {
        let (ours, older) = (machine(&[]), machine(&[("extended", "unknown")]));
        assert_eq!(ours.incompatibility("n1", &older, "n2"), None);
        assert_eq!(older.incompatibility("n2", &ours, "n1"), None);
        assert!(ours.is_same_build(&older));
    }
}
