//! Validates the port settings. Their text becomes arguments of the network tools and part of nftables scripts.

use super::check::reject;
use super::check_devices::parse_mac;
use super::{Interface, PortSettings, SpecError};
use crate::limits::TRUNK_VLANS_MAX;

const FIELD: &str = "machine.interfaces: port";

impl Interface {
    pub(super) fn check_port(&self) -> Result<(), SpecError> {
        let port = &self.port;
        if *port == PortSettings::default() {
            return Ok(());
        }
        let device = port.macvtap.as_ref().map(|macvtap| &macvtap.device);
        let profile = (port.openvswitch.as_ref()).and_then(|ids| ids.profile_id.as_ref());
        let names = [Some(&self.tap), self.bridge.as_ref(), device, profile];
        if let Some(name) = names.into_iter().flatten().find(|name| !is_word(name)) {
            return reject(FIELD, name.clone(), "use only letters, digits and _.-");
        }
        let needs_bridge = port.openvswitch.is_some() || port.vlan.is_some() || port.isolated;
        if self.bridge.is_none() && needs_bridge {
            return reject(FIELD, self.tap.clone(), "needs a bridge");
        }
        if self.bridge.is_some() && device.is_some() {
            return reject(FIELD, self.tap.clone(), "macvtap excludes a bridge");
        }
        if let Some(vlan) = &port.vlan {
            let ids: Vec<u16> = vlan.tagged.iter().copied().chain(vlan.native).collect();
            let are_valid = !ids.is_empty() && ids.iter().all(|id| (1..=4094).contains(id));
            if !are_valid || vlan.tagged.len() > TRUNK_VLANS_MAX {
                let rule = "needs 1 to 256 VLAN ids from 1 to 4094";
                return reject(FIELD, self.tap.clone(), rule);
            }
        }
        let mut addresses =
            (port.filter.iter()).flat_map(|filter| filter.mac.iter().chain(&filter.gateway_mac));
        match addresses.find(|address| parse_mac(address).is_none()) {
            Some(address) => reject(FIELD, address.clone(), "must be a MAC address"),
            None => Ok(()),
        }
    }
}

fn is_word(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}
