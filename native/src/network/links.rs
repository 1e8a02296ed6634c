//! A snapshot of the host's network devices. See bridge(8).

use std::io;

use serde::Deserialize;

use super::tool::{self, explain};
use crate::sys::link_list;
pub(super) use crate::sys::link_list::Link;

/// The VLANs of one bridge port, as `bridge -json vlan show` prints them.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PortVlans {
    ifname: String,
    vlans: Vec<VlanRange>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct VlanRange {
    vlan: u16,
    #[serde(rename = "vlanEnd")]
    end: u16,
    flags: Vec<String>,
}

impl VlanRange {
    pub(super) fn ids(&self) -> std::ops::RangeInclusive<u16> {
        self.vlan..=self.end.max(self.vlan)
    }

    pub(super) fn is_native(&self) -> bool {
        self.flags.iter().any(|flag| flag == "PVID")
    }
}

/// The devices of this thread's network namespace.
#[derive(Debug)]
pub(super) struct Links {
    devices: Vec<Link>,
    vlans: Vec<PortVlans>,
}

impl Links {
    pub(super) fn read() -> io::Result<Self> {
        let devices = devices()?;
        if devices.iter().all(|link| link.vlan_filter.is_none()) {
            return Self::new(devices, "[]");
        }
        tool::run("bridge -json -compressvlans vlan show")
            .and_then(|vlans| Self::new(devices, &vlans))
            .map_err(explain("failed to list the VLANs".to_owned()))
    }

    pub(super) fn new(devices: Vec<Link>, vlans: &str) -> io::Result<Self> {
        let vlans = serde_json::from_str(vlans)?;
        Ok(Self { devices, vlans })
    }

    pub(super) fn find(&self, name: &str) -> Option<&Link> {
        self.devices.iter().find(|link| link.name == name)
    }

    /// Resolves [`Link::master`] or [`Link::lower`].
    pub(super) fn at(&self, index: Option<u32>) -> Option<&Link> {
        self.devices.iter().find(|link| Some(link.index) == index)
    }

    pub(super) fn ports_of(&self, master: &Link) -> Vec<&Link> {
        let is_port = |link: &&Link| link.master == Some(master.index);
        self.devices.iter().filter(is_port).collect()
    }

    pub(super) fn has_lacp(&self) -> bool {
        self.devices.iter().any(|link| link.lacp_partner.is_some())
    }

    pub(super) fn vlans_of(&self, port: &Link) -> &[VlanRange] {
        let found = self.vlans.iter().find(|one| one.ifname == port.name);
        found.map_or(&[], |one| &one.vlans)
    }

    pub(super) fn carries(&self, port: &Link, vlan: u16) -> bool {
        (self.vlans_of(port).iter()).any(|range| range.ids().contains(&vlan))
    }
}

/// The devices without their VLANs.
pub(super) fn devices() -> io::Result<Vec<Link>> {
    link_list::list().map_err(explain("failed to list the network devices".to_owned()))
}
