//! Ports of a Linux bridge, with VLANs and isolation. See bridge(8).

use std::io;

use super::links::{Link, Links};
use super::tool::{self, explain};
use crate::spec::{PortSettings, Vlan};
use crate::sys::interface::Tap;

pub(super) fn attach(tap: &Tap, bridge: &str, settings: &PortSettings) -> io::Result<()> {
    let name = tap.name();
    tap.join_bridge(bridge)?;
    if let Some(vlan) = &settings.vlan {
        let links = Links::read()?;
        let bridge = links.find(bridge).ok_or(io::ErrorKind::NotFound)?;
        require_filtering(bridge, settings)?;
        let commands = vlan_commands(name, vlan, bridge.default_vlan());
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
    if settings.vlan.is_none() || bridge.filters_vlans() {
        return Ok(());
    }
    let name = &bridge.ifname;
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
    port.has_flag("UP") && has_vlans && (!settings.isolated || port.port()["isolated"] == true)
}

fn vlan_commands(name: &str, vlan: &Vlan, default: Option<u64>) -> String {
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
