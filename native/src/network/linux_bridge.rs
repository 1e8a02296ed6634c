//! Ports of a Linux bridge, with VLANs and isolation. See bridge(8).

use std::io;

use super::links::{self, Link, Links};
use super::tool::{self, explain};
use crate::spec::{PortSettings, Vlan};
use crate::sys::interface::Tap;

pub(super) fn attach(tap: &Tap, bridge: &str, settings: &PortSettings) -> io::Result<()> {
    let name = tap.name();
    tap.join_bridge(bridge)?;
    if let Some(vlan) = &settings.vlan {
        let mut devices = links::devices()?.into_iter();
        let bridge = (devices.find(|link| link.name == bridge)).ok_or(io::ErrorKind::NotFound)?;
        require_filtering(&bridge, settings)?;
        let default = bridge.vlan_filter.and_then(|filter| filter.default_vlan);
        let commands = vlan_commands(name, vlan, default);
        tool::run_with_input("bridge -batch -", &commands)
            .map_err(explain(format!("failed to set the VLANs of {name}")))?;
    }
    if settings.isolated {
        tool::run(&format!("bridge link set dev {name} isolated on"))
            .map_err(explain(format!("failed to isolate {name}")))?;
    }
    Ok(())
}

pub(super) fn detach(name: &str) -> io::Result<()> {
    tool::run(&format!("ip link set dev {name} nomaster"))
        .map(drop)
        .map_err(explain(format!("failed to remove {name} from its bridge")))
}

/// A bridge without VLAN filtering would accept the port's VLANs and ignore them. Turning it on could disconnect the host.
pub(super) fn require_filtering(bridge: &Link, settings: &PortSettings) -> io::Result<()> {
    if settings.vlan.is_none() || bridge.vlan_filter.is_some() {
        return Ok(());
    }
    let name = &bridge.name;
    Err(io::Error::other(format!(
        "{name} ignores VLANs; run: ip link set {name} type bridge vlan_filtering 1"
    )))
}

/// Whether the port is up and has its isolation and its VLANs. The operator may have added further VLANs.
pub(super) fn has_settings(links: &Links, port: &Link, settings: &PortSettings) -> bool {
    let has_vlans = settings.vlan.as_ref().is_none_or(|vlan| {
        let native = links.vlans_of(port).iter().find(|range| range.is_native());
        native.map(|range| *range.ids().start()) == vlan.native
            && vlan.tagged.iter().all(|&id| links.carries(port, id))
    });
    let is_isolated = port.bridge_port.is_some_and(|port| port.is_isolated);
    port.is_up && has_vlans && (!settings.isolated || is_isolated)
}

fn vlan_commands(name: &str, vlan: &Vlan, default: Option<u32>) -> String {
    let leave = default.map(|id| format!("vlan del dev {name} vid {id}\n"));
    let tagged = (vlan.tagged.iter()).map(|id| format!("vlan add dev {name} vid {id}\n"));
    let native = vlan.native.map(|id| {
        let egress = if vlan.tagged.contains(&id) {
            ""
        } else {
            " untagged"
        };
        format!("vlan add dev {name} vid {id} pvid{egress}\n")
    });
    leave.into_iter().chain(tagged).chain(native).collect()
}
