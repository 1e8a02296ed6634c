//! A snapshot of the host's network devices. See ip-link(8) and bridge(8).

use std::io;

use serde::Deserialize;
use serde_json::Value;

use super::tool;

/// One device, as `ip -json -details link show` prints it.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Link {
    pub ifname: String,
    pub mtu: u32,
    /// The bridge or bond that has this device as a port.
    pub master: Option<String>,
    /// The device below a VLAN or macvlan device, or the peer of a veth device. Absent if it is in another namespace.
    #[serde(rename = "link")]
    pub lower: Option<String>,
    flags: Vec<String>,
    linkinfo: Value,
}

impl Link {
    /// Empty for hardware.
    pub(super) fn kind(&self) -> &str {
        self.linkinfo["info_kind"].as_str().unwrap_or_default()
    }

    pub(super) fn has_flag(&self, flag: &str) -> bool {
        self.flags.iter().any(|one| one == flag)
    }

    pub(super) fn filters_vlans(&self) -> bool {
        self.linkinfo["info_data"]["vlan_filtering"] == 1
    }

    /// The VLAN that a bridge gives each new port.
    pub(super) fn default_vlan(&self) -> Option<u64> {
        (self.linkinfo["info_data"]["vlan_default_pvid"].as_u64()).filter(|&id| id != 0)
    }

    /// The settings of this device as a port of its master.
    pub(super) fn port(&self) -> &Value {
        &self.linkinfo["info_slave_data"]
    }

    /// The STP state of a bridge port that does not forward.
    pub(super) fn blocked_state(&self) -> Option<&str> {
        let is_bridge_port = self.linkinfo["info_slave_kind"] == "bridge";
        (self.port()["state"].as_str()).filter(|&state| is_bridge_port && state != "forwarding")
    }
}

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

/// The devices of this thread's network namespace. `/sys/class/net` may show another namespace.
#[derive(Debug)]
pub(super) struct Links {
    devices: Vec<Link>,
    vlans: Vec<PortVlans>,
}

impl Links {
    pub(super) fn read() -> io::Result<Self> {
        let mut links = Self::parse(&tool::run("ip -json -details link show")?, "[]")?;
        if links.devices.iter().any(Link::filters_vlans) {
            links.vlans =
                serde_json::from_str(&tool::run("bridge -json -compressvlans vlan show")?)?;
        }
        Ok(links)
    }

    pub(super) fn parse(devices: &str, vlans: &str) -> io::Result<Self> {
        Ok(Self {
            devices: serde_json::from_str(devices)?,
            vlans: serde_json::from_str(vlans)?,
        })
    }

    pub(super) fn find(&self, name: &str) -> Option<&Link> {
        self.devices.iter().find(|link| link.ifname == name)
    }

    pub(super) fn ports_of(&self, master: &Link) -> Vec<&Link> {
        let is_port = |link: &&Link| link.master.as_ref() == Some(&master.ifname);
        self.devices.iter().filter(is_port).collect()
    }

    pub(super) fn vlans_of(&self, port: &Link) -> &[VlanRange] {
        let found = self.vlans.iter().find(|one| one.ifname == port.ifname);
        found.map_or(&[], |one| &one.vlans)
    }

    pub(super) fn carries(&self, port: &Link, vlan: u16) -> bool {
        (self.vlans_of(port).iter()).any(|range| range.ids().contains(&vlan))
    }
}
