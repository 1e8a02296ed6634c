//! Ports of a Linux bridge, with VLANs and isolation. See bridge(8).

use std::io;

use serde_json::Value;

use super::tool::{self, explain};
use crate::spec::{PortSettings, Vlan};
use crate::sys::interface::Tap;

pub(super) fn attach(tap: &Tap, bridge: &str, settings: &PortSettings) -> io::Result<()> {
    let name = tap.name();
    tap.join_bridge(bridge)?;
    if let Some(vlan) = &settings.vlan {
        let commands = vlan_commands(name, vlan, default_vlan(bridge)?);
        tool::run_with_input("bridge -batch -", &commands)
            .map_err(explain(format!("failed to set the VLANs of {name}")))?;
    }
    if settings.isolated {
        tool::run(&format!("bridge link set dev {name} isolated on"))
            .map_err(explain(format!("failed to isolate {name}")))?;
    }
    Ok(())
}

/// The VLAN that the bridge gives each new port. A bridge without VLAN filtering would accept the settings and ignore them.
fn default_vlan(bridge: &str) -> io::Result<Option<u64>> {
    let text = tool::run(&format!("ip -json -details link show dev {bridge}"))?;
    let links: Value = serde_json::from_str(&text)?;
    let details = &links[0]["linkinfo"]["info_data"];
    if details["vlan_filtering"] != 1 {
        return Err(io::Error::other(format!(
            "{bridge} ignores VLANs; run: ip link set {bridge} type bridge vlan_filtering 1"
        )));
    }
    Ok(details["vlan_default_pvid"].as_u64().filter(|&id| id != 0))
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
