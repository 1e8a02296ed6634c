//! Hardware that the agent lays out and that needs no back end from the engine.

use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

use serde::Deserialize;

use crate::limits::{PROPERTIES_MAX, QEMU_ARGUMENT_MAX_BYTES};

/// Validated properties of a QEMU device or option.
///
/// They display as `,name=value` for each property. A value cannot introduce another property.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "BTreeMap<String, String>")]
pub struct Properties(BTreeMap<String, String>);

impl Properties {
    /// The value of the property `name`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The names of all properties.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

impl TryFrom<BTreeMap<String, String>> for Properties {
    type Error = String;

    fn try_from(properties: BTreeMap<String, String>) -> Result<Self, String> {
        if properties.len() > PROPERTIES_MAX {
            return Err(format!("more than {PROPERTIES_MAX} properties"));
        }
        for (name, value) in &properties {
            if !is_qemu_name(name) {
                return Err(format!("invalid property name {name:?}"));
            }
            if value.len() > QEMU_ARGUMENT_MAX_BYTES || value.contains(char::is_control) {
                return Err(format!(
                    "property {name} must be one line of at most {QEMU_ARGUMENT_MAX_BYTES} bytes"
                ));
            }
        }
        Ok(Self(properties))
    }
}

impl Display for Properties {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        for (name, value) in &self.0 {
            write!(formatter, ",{name}={}", value.replace(',', ",,"))?;
        }
        Ok(())
    }
}

/// Whether `text` is a valid driver or property name.
pub(super) fn is_qemu_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    (1..=64).contains(&text.len()) && text.chars().all(is_allowed)
}

/// The interfaces that a virtio PCI device offers to the guest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Virtio {
    /// Virtio 0.9 only. Its device state is 1 kB, against 45 kB with the modern interface, so the checkpoint pause is shorter.
    #[default]
    Legacy,
    /// Both interfaces.
    Transitional,
    /// Virtio 1.0 only. It needs no I/O ports.
    Modern,
}

/// A device without a back end, such as a bridge, a controller or a watchdog.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Device {
    /// QEMU's name for the device type.
    pub driver: String,
    /// Set for virtio PCI devices only.
    pub virtio: Option<Virtio>,
    /// Its id, address and settings.
    #[serde(default)]
    pub properties: Properties,
}

/// A machine-wide QEMU option.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MachineOption {
    /// Which option.
    pub name: OptionName,
    /// Its value.
    pub properties: Properties,
}

/// The QEMU options that the agent may set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OptionName {
    /// Machine properties, such as `smm`.
    Machine,
    /// A default for a device property.
    Global,
    /// Offset and tick policy of the real-time clock.
    Rtc,
    /// SMBIOS fields.
    Smbios,
    /// Boot menu settings.
    Boot,
    /// Actions for watchdog, panic and reboot events.
    Action,
}

impl OptionName {
    /// The option as it appears on QEMU's command line.
    pub fn flag(self) -> &'static str {
        match self {
            Self::Machine => "-machine",
            Self::Global => "-global",
            Self::Rtc => "-rtc",
            Self::Smbios => "-smbios",
            Self::Boot => "-boot",
            Self::Action => "-action",
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse(value: Value) -> Result<Properties, serde_json::Error> {
        serde_json::from_value(value)
    }

    #[test]
    fn a_value_cannot_add_a_property() {
        let properties = parse(json!({"vendor": "Acme, Inc.,file=x"})).expect("valid");
        assert_eq!(properties.to_string(), ",vendor=Acme,, Inc.,,file=x");
    }

    #[test]
    fn invalid_names_and_values_are_rejected() {
        for invalid in [
            json!({"a,b": "1"}),
            json!({"a=b": "1"}),
            json!({"": "1"}),
            json!({"a": "two\nlines"}),
            json!({"a": "x".repeat(QEMU_ARGUMENT_MAX_BYTES + 1)}),
        ] {
            assert!(parse(invalid.clone()).is_err(), "{invalid}");
        }
    }
}
