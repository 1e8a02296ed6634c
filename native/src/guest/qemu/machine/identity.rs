//! Queries QEMU once at startup for its version, CPU and devices. The command line alone does not determine them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::guest::accel::Accel;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::machine::executable;
use crate::guest::qemu::machine::ram_blocks;
use crate::guest::qemu::monitor::Monitor;
use crate::guest::qemu::qmp::QmpError;
use crate::spec::Machine;

/// Properties that identify a CPU instance and do not describe its features.
const CPU_INSTANCE_PROPERTIES: [&str; 9] = [
    "apic-id",
    "cluster-id",
    "core-id",
    "die-id",
    "memory",
    "module-id",
    "node-id",
    "socket-id",
    "thread-id",
];

/// The feature flags that a guest reads from an MSR, such as `IA32_ARCH_CAPABILITIES`. The flags that declare a CPU immune to a
/// vulnerability are not listed, because they all end in `-no`. The VMX flags do not matter, because nesting is off.
const MSR_FLAGS: [&str; 8] = [
    "fb-clear",
    "full-width-write",
    "ibrs-all",
    "rfds-clear",
    "rsba",
    "skip-l1dfl-vmentry",
    "split-lock-detect",
    "tsx-ctrl",
];

/// A QEMU and its machine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Identity {
    /// The QEMU version and package version.
    pub version: String,
    /// The build id.
    pub build: String,
    /// The expanded CPU model: enabled flags and property values.
    pub cpu_features: BTreeSet<String>,
    /// The guest-visible CPUID bits, after the accelerator has removed unsupported features.
    pub cpu_bits: BTreeSet<String>,
    /// The machine's devices, with a digest of each one's properties.
    pub devices: BTreeSet<String>,
    /// Disk sizes in configuration order, supplied by the engine.
    pub disk_bytes: Vec<u64>,
    /// Further guest-visible properties, for [`crate::wire::Fingerprint::extended`].
    pub extended: BTreeMap<String, String>,
}

impl Identity {
    /// Queries a newly started QEMU.
    ///
    /// # Errors
    /// [`GuestError::MachineAlias`] if the machine type is a version-dependent alias. Also fails if a query fails.
    pub fn ask(
        monitor: &mut Monitor,
        pid: u32,
        machine: &Machine,
        accel: Accel,
    ) -> Result<Self, GuestError> {
        let machines = monitor.execute("query-machines", &Value::Null)?;
        if let Some(name) = resolve_alias(&machines, &machine.machine_type) {
            return Err(GuestError::MachineAlias {
                alias: machine.machine_type.clone(),
                name,
            });
        }
        let model =
            json!({"type": "full", "model": {"name": model_name(&accel.cpu(&machine.cpu))}});
        let expansion = monitor.execute("query-cpu-model-expansion", &model)?;
        let answers = Answers {
            expansion,
            tree: hmp(monitor, "info qtree")?,
            version: monitor.execute("query-version", &Value::Null)?,
            words: feature_words(monitor)?,
        };
        let build = executable::build_of(pid).map_err(call("reading QEMU's build id"))?;
        let mut identity = Self::read(&answers, build);
        (identity.extended).insert("RAM blocks".to_owned(), memory_layout(monitor)?);
        Ok(identity)
    }

    /// Parses QEMU's replies. Malformed values count as absent.
    pub fn read(answers: &Answers, build: String) -> Self {
        Self {
            version: version(&answers.version),
            build,
            cpu_features: features(&answers.expansion["model"]["props"]),
            cpu_bits: bits(&answers.words),
            devices: devices(answers.tree.as_str().unwrap_or_default()),
            disk_bytes: Vec::new(),
            extended: msr_flags(&answers.expansion["model"]["props"]),
        }
    }
}

/// QEMU's raw replies to the identity queries.
#[derive(Debug, Clone, Default)]
pub struct Answers {
    /// The reply to `query-version`.
    pub version: Value,
    /// The reply to `query-cpu-model-expansion`.
    pub expansion: Value,
    /// The first CPU's property `feature-words`; null if there is none.
    pub words: Value,
    /// The reply to the HMP command `info qtree`.
    pub tree: Value,
}

/// Runs an HMP command. HMP returns its own errors as text, so a refusal means that QEMU was built without HMP.
pub(crate) fn hmp(monitor: &mut Monitor, line: &str) -> Result<Value, QmpError> {
    let mut reply = monitor.execute("human-monitor-command", &json!({ "command-line": line }));
    if let Err(QmpError::Refused { description, .. }) = &mut reply {
        description.push_str("; install a QEMU that is built with the human monitor (HMP)");
    }
    reply
}

/// Lists the name and the maximum size of each RAM block.
fn memory_layout(monitor: &mut Monitor) -> Result<String, GuestError> {
    let list = hmp(monitor, "info ramblock")?;
    let blocks = ram_blocks::parse(list.as_str().unwrap_or_default())?.into_iter();
    let mut blocks: Vec<String> = blocks
        .map(|block| format!("{} {} KiB", block.name, block.bytes >> 10))
        .collect();
    blocks.sort();
    Ok(blocks.join(", "))
}

fn version(answer: &Value) -> String {
    let number = &answer["qemu"];
    let package = answer["package"].as_str().unwrap_or_default();
    let text = format!(
        "{}.{}.{} {package}",
        number["major"], number["minor"], number["micro"]
    );
    text.trim().to_owned()
}

/// Resolves `name` with the reply to `query-machines`. Returns `None` if it is not an alias.
pub fn resolve_alias(machines: &Value, name: &str) -> Option<String> {
    let found = machines
        .as_array()?
        .iter()
        .find(|machine| machine["alias"] == name)?;
    Some(found["name"].as_str()?.to_owned())
}

/// Returns the model in a `-cpu` argument, without feature overrides.
fn model_name(cpu: &str) -> &str {
    cpu.split(',').next().unwrap_or(cpu)
}

/// Returns the enabled flags and property values. Normalises names, because QEMU reports many flags in several spellings.
fn features(properties: &Value) -> BTreeSet<String> {
    let entries = properties.as_object().into_iter().flatten();
    entries
        .filter(|(name, _)| !CPU_INSTANCE_PROPERTIES.contains(&name.as_str()))
        .filter_map(|(name, value)| {
            let name = name.replace(['_', '.'], "-");
            match value {
                Value::Bool(false) | Value::Null => None,
                Value::Bool(true) => Some(name),
                Value::String(text) => Some(format!("{name}={text}")),
                other => Some(format!("{name}={other}")),
            }
        })
        .collect()
}

/// Returns the state of each flag in an MSR, which the feature words omit. Each flag has its own key, so that different QEMU
/// versions compare the flags that both know.
fn msr_flags(properties: &Value) -> BTreeMap<String, String> {
    let entries = properties.as_object().into_iter().flatten();
    entries
        .filter(|(name, _)| name.ends_with("-no") || MSR_FLAGS.contains(&name.as_str()))
        .filter_map(|(name, value)| {
            let state = if value.as_bool()? {
                "present"
            } else {
                "absent"
            };
            Some((format!("CPU feature {name}"), state.to_owned()))
        })
        .collect()
}

/// Queries the first CPU's feature words. If this QEMU lacks the property, both hosts report no bits.
fn feature_words(monitor: &mut Monitor) -> Result<Value, QmpError> {
    let cpus = monitor.execute("query-cpus-fast", &Value::Null)?;
    let words = json!({"path": cpus[0]["qom-path"], "property": "feature-words"});
    match monitor.execute("qom-get", &words) {
        Err(QmpError::Refused { .. }) => Ok(Value::Null),
        answer => answer,
    }
}

/// Names each set bit in the notation of QEMU's warnings.
fn bits(words: &Value) -> BTreeSet<String> {
    let mut named = BTreeSet::new();
    for word in words.as_array().into_iter().flatten() {
        let number = |key: &str| word[key].as_u64().unwrap_or_default();
        let (leaf, subleaf) = (number("cpuid-input-eax"), number("cpuid-input-ecx"));
        let register = word["cpuid-register"].as_str().unwrap_or_default();
        let subleaf = if subleaf == 0 {
            String::new()
        } else {
            format!(".{subleaf}")
        };
        let set = (0..u64::BITS).filter(|bit| number("features") >> bit & 1 == 1);
        named.extend(set.map(|bit| format!("CPUID.{leaf:02X}H{subleaf}:{register}[{bit}]")));
    }
    named
}

/// Parses `info qtree` into devices, each with its PCI address and a digest of its properties. Identical devices get a
/// count.
fn devices(tree: &str) -> BTreeSet<String> {
    let mut counted: BTreeMap<String, usize> = BTreeMap::new();
    let mut lines = tree.lines().map(str::trim).peekable();
    while let Some(line) = lines.next() {
        let Some(device) = line.strip_prefix("dev: ") else {
            continue;
        };
        let name = device.split(',').next().unwrap_or(device);
        let (mut address, mut properties) = (String::new(), String::new());
        while let Some(line) = lines.next_if(|line| !is_next(line)) {
            // Skip the other lines, which show firmware-assigned addresses and connections.
            if let Some((property, value)) = line.split_once(" = ") {
                if property == "addr" {
                    address = format!(" at {value}");
                }
                // The path names a descriptor of this engine. The fingerprint has a digest of the file's contents.
                if property == "romfile" && value.starts_with("\"/proc/") {
                    continue;
                }
                properties.push_str(line);
                properties.push('\n');
            }
        }
        let digest = xxhash_rust::xxh3::xxh3_64(properties.as_bytes()) >> 32;
        *counted
            .entry(format!("{name}{address} ({digest:08x})"))
            .or_default() += 1;
    }
    counted
        .into_iter()
        .map(|(device, count)| match count {
            1 => device,
            count => format!("{count} x {device}"),
        })
        .collect()
}

fn is_next(line: &str) -> bool {
    line.starts_with("dev: ") || line.starts_with("bus: ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(elements: &[&str]) -> BTreeSet<String> {
        elements
            .iter()
            .map(|element| (*element).to_owned())
            .collect()
    }

    #[test]
    fn machine_type_aliases_are_resolved() {
        let machines = json!([
            {"name": "pc-i440fx-7.2", "alias": "pc", "is-default": true},
            {"name": "pc-q35-7.2", "alias": "q35"},
            {"name": "isapc"}]);
        for (name, behind) in [
            ("pc", Some("pc-i440fx-7.2")),
            ("q35", Some("pc-q35-7.2")),
            ("pc-i440fx-7.2", None),
            ("isapc", None),
            ("nothing", None),
        ] {
            assert_eq!(resolve_alias(&machines, name).as_deref(), behind, "{name}");
        }
        assert_eq!(resolve_alias(&Value::Null, "pc"), None);
    }

    #[test]
    fn cpu_feature_names_are_normalised() {
        let expansion = json!({"sse4.1": true, "sse4-1": true, "sse4_1": true, "avx": false, "family": 15,
            "vendor": "AuthenticAMD", "apic-id": 4_294_967_295_u32, "memory": "/machine/x", "level": 13});
        assert_eq!(
            features(&expansion),
            set(&["sse4-1", "family=15", "vendor=AuthenticAMD", "level=13"])
        );
        assert_eq!(features(&Value::Null), set(&[]));
        assert_eq!(model_name("qemu64,svm=off"), "qemu64");
        assert_eq!(model_name("max"), "max");
    }

    #[test]
    fn cpuid_bits_use_qemu_notation() {
        let words = json!([
            {"cpuid-register": "EAX", "cpuid-input-ecx": 1, "cpuid-input-eax": 13, "features": 5},
            {"cpuid-register": "EDX", "cpuid-input-eax": 2_147_483_649_u32, "features": 0},
            {"cpuid-register": "ECX", "cpuid-input-eax": 1, "features": 2_147_483_649_u32}]);
        assert_eq!(
            bits(&words),
            set(&[
                "CPUID.0DH.1:EAX[0]",
                "CPUID.0DH.1:EAX[2]",
                "CPUID.01H:ECX[0]",
                "CPUID.01H:ECX[31]"
            ])
        );
    }

    #[test]
    fn device_identity_covers_address_and_properties_but_not_runtime_state() {
        let tree = "bus: main-system-bus\r\n  type System\r\n  dev: i440FX-pcihost, id \"\"\r\n    x-fix = true\r\n    bus: pci.0\r\n      type PCI\r\n      dev: virtio-net-pci, id \"\"\r\n        addr = 02.0\r\n        vectors = 4 (0x4)\r\n        bar 0: i/o at 0xffffffffffffffff [0x1e]\r\n        bus: virtio-bus\r\n          dev: virtio-net-device, id \"\"\r\n            mac = \"52:54:00:6b:00:01\"\r\n  dev: ps2, id \"\"\r\n    gpio-out \"\" 1\r\n  dev: ps2, id \"\"\r\n";
        let found = devices(tree);
        let starts: Vec<&str> = found
            .iter()
            .map(|device| device.split(" (").next().unwrap_or_default())
            .collect();
        assert_eq!(
            starts,
            [
                "2 x ps2",
                "i440FX-pcihost",
                "virtio-net-device",
                "virtio-net-pci at 02.0"
            ]
        );
        let moved = tree.replace("0xffffffffffffffff", "0x000000000000c000");
        assert_eq!(devices(&moved), found);
        for (from, to) in [
            ("vectors = 4 (0x4)", "vectors = 3 (0x3)"),
            ("02.0", "03.0"),
            ("00:01", "00:02"),
        ] {
            let changed = devices(&tree.replace(from, to));
            assert_eq!(changed.difference(&found).count(), 1, "{to}: {changed:?}");
        }
    }

    #[test]
    fn descriptor_path_of_a_rom_does_not_change_a_device() {
        let vga = |path: &str| devices(&format!("dev: VGA, id \"\"\n  romfile = \"{path}\"\n"));
        assert_eq!(vga("/proc/71/fd/5"), vga("/proc/9000/fd/6"));
        assert_ne!(vga("/proc/71/fd/5"), vga(""));
    }
}
