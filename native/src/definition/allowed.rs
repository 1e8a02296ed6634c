//! Restricts a peer's devices and options to those that the agent generates from a domain XML. Many other QEMU properties
//! name a host file. `test/contract/definition.test.ts` checks `allowed.json` against the agent's output.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

use super::DefinitionError;
use crate::spec::{Machine, OptionName, Properties};

#[derive(Deserialize)]
struct Allowed {
    drivers: Vec<String>,
    device_properties: Vec<String>,
    /// The device properties that `-global` may set.
    globals: Vec<String>,
    /// The properties of each option.
    options: BTreeMap<String, Vec<String>>,
}

static ALLOWED: LazyLock<Allowed> = LazyLock::new(|| {
    serde_json::from_str(include_str!("allowed.json")).expect("allowed.json is valid")
});

pub(super) fn check(machine: &Machine) -> Result<(), DefinitionError> {
    for device in &machine.devices {
        require("the device", &device.driver, &ALLOWED.drivers)?;
    }
    for name in device_properties(machine).flat_map(Properties::names) {
        require("the device property", name, &ALLOWED.device_properties)?;
    }
    for option in &machine.options {
        let flag = option.name.flag();
        let allowed = ALLOWED.options.get(flag).map_or(&[][..], Vec::as_slice);
        for name in option.properties.names() {
            require(&format!("the {flag} property"), name, allowed)?;
        }
        if option.name == OptionName::Global {
            let name = option.properties.get("property").unwrap_or_default();
            require("the global property", name, &ALLOWED.globals)?;
        }
    }
    Ok(())
}

fn device_properties(machine: &Machine) -> impl Iterator<Item = &Properties> {
    (machine.devices.iter().map(|one| &one.properties))
        .chain(machine.interfaces.iter().map(|one| &one.properties))
        .chain(machine.disks.iter().map(|one| &one.properties))
        .chain(machine.cdroms.iter().map(|one| &one.properties))
        .chain(machine.rng.iter().map(|one| &one.properties))
        .chain(machine.video.iter().map(|one| &one.properties))
        .chain(machine.guest_agent.iter().map(|one| &one.properties))
}

fn require(kind: &str, name: &str, allowed: &[String]) -> Result<(), DefinitionError> {
    if allowed.iter().any(|one| one == name) {
        return Ok(());
    }
    Err(DefinitionError::Forbidden(format!("{kind} {name:?}")))
}
