//! Ports of an Open vSwitch bridge. See ovs-vsctl(8) and ovs-vswitchd.conf.db(5).

use std::io;
use std::thread::{self, JoinHandle};

use super::links::{Link, Links};
use super::tool::{self, explain};
use super::uplink::{self, Reach};
use crate::spec::{Interface, OpenVswitch, Vlan};

/// Without a timeout, ovs-vsctl waits for a stopped daemon forever.
const VSCTL: &str = "ovs-vsctl --timeout=10";
/// A query needs only the database. The engine's exit waits for it.
const QUERY: &str = "ovs-vsctl --timeout=2";

pub(super) fn attach(interface: &Interface, bridge: &str, ids: &OpenVswitch) -> io::Result<()> {
    let (name, settings) = (&interface.tap, &interface.port);
    let step = || explain(format!("cannot add {name} to Open vSwitch bridge {bridge}"));
    let parent = parent_of(bridge).map_err(step())?;
    let datapath = tool::run(&format!("{VSCTL} get Bridge {parent} datapath_type"));
    // That datapath reads frames from a packet socket, before nftables sees them.
    if datapath.map_err(step())? == "netdev" {
        if settings.filter.is_some() {
            return Err(io::Error::other(format!(
                "{bridge} bypasses <filterref>; use a bridge without datapath_type=netdev"
            )));
        }
        if settings.outbound.is_some() {
            tracing::warn!(
                bridge,
                "the userspace datapath bypasses the outbound rate limit"
            );
        }
    }
    let vlan = settings
        .vlan
        .as_ref()
        .map_or_else(String::new, vlan_columns);
    let profile = (ids.profile_id.as_ref())
        .map_or_else(String::new, |id| format!("external_ids:port-profile={id}"));
    // The database outlives a power failure, so it may still have the port. Open vSwitch's service removes transient ports.
    tool::run(&format!(
        "{VSCTL} -- --if-exists del-port {name} \
         -- add-port {bridge} {name} {vlan} protected={} other_config:transient=true \
         -- set Interface {name} external_ids:attached-mac=\"{}\" {profile}",
        settings.isolated, interface.mac
    ))
    .map_err(step())?;
    // ovs-vsctl succeeds even if the daemon cannot use the device.
    let problem = tool::run(&format!("{VSCTL} get Interface {name} error")).map_err(step())?;
    match &*problem {
        "[]" => Ok(()),
        _ => Err(step()(io::Error::other(problem))),
    }
}

/// The command that removes a port.
pub(super) fn removal(name: &str) -> String {
    format!("ovs-vsctl --timeout=2 --no-wait --if-exists del-port {name}")
}

/// The interfaces that a bridge connects.
#[derive(Debug, Default)]
pub(super) struct Members {
    /// Whether the guest's port is one of them.
    pub has_port: bool,
    /// The kernel's devices in its parent, in the port's fake bridge, and in the bridges that patch ports lead to. A bond
    /// contributes its members.
    devices: Vec<String>,
    /// A tunnel or a DPDK port exists. Its state is unknown.
    has_other_uplink: bool,
}

impl Members {
    pub(super) fn reach(&self, links: &Links, bridge: &str) -> Reach {
        let ports: Vec<&Link> = self
            .devices
            .iter()
            .filter_map(|name| links.find(name))
            .collect();
        match uplink::of_ports(links, bridge, &ports) {
            Reach::Isolated(_) if self.has_other_uplink => Reach::Up,
            reach => reach,
        }
    }
}

/// Returns `None` if the bridge does not exist.
pub(super) fn members(interface: &Interface, bridge: &str) -> io::Result<Option<Members>> {
    let list = |command: &str| {
        let text = tool::run(&format!("{QUERY} {command}"))?;
        io::Result::Ok(text.lines().map(str::to_owned).collect::<Vec<_>>())
    };
    if !list("list-br")?.iter().any(|name| name == bridge) {
        return Ok(None);
    }
    let mut members = Members::default();
    let table = list("--format=csv --data=bare --no-headings --columns=name,type list Interface")?;
    let mut bridges = list(&format!("br-to-parent {bridge}"))?;
    let tap = &interface.tap;
    if table.iter().any(|row| row.split(',').next() == Some(tap)) {
        // ovs-vsctl lists a port only under the fake bridge that has its tag, if one exists.
        let listed = list(&format!("iface-to-br {tap}"))?.concat();
        members.has_port = listed == bridge
            || (interface.port.vlan.is_some()
                && list(&format!("br-to-parent {listed}"))? == bridges);
        bridges.extend(Some(listed).filter(|listed| !bridges.contains(listed)));
    }
    let mut visited = 0;
    while let Some(next) = bridges.get(visited) {
        visited += 1;
        for name in list(&format!("list-ifaces {next}"))? {
            let mut rows = table.iter().filter_map(|row| row.split_once(','));
            match rows.find(|row| row.0 == name).map_or("", |row| row.1) {
                "" | "system" => members.devices.push(name),
                "patch" => {
                    // A patch port without a peer leads nowhere.
                    let far =
                        list(&format!("get Interface {name} options:peer")).and_then(|peer| {
                            list(&format!("iface-to-br {}", peer.concat().trim_matches('"')))
                        });
                    let far = far.unwrap_or_default().pop();
                    bridges.extend(far.filter(|far| !bridges.contains(far)));
                }
                "internal" | "tap" => {}
                _ => members.has_other_uplink = true,
            }
        }
    }
    Ok(Some(members))
}

/// A bridge for one VLAN is only a port of its parent. Any other bridge is its own parent.
fn parent_of(bridge: &str) -> io::Result<String> {
    tool::run(&format!("{VSCTL} br-to-parent {bridge}"))
}

fn vlan_columns(Vlan { tagged, native }: &Vlan) -> String {
    let trunks: Vec<String> = tagged.iter().map(u16::to_string).collect();
    let trunks = trunks.join(",");
    match native {
        None => format!("vlan_mode=trunk trunks={trunks}"),
        Some(id) if tagged.is_empty() => format!("vlan_mode=access tag={id}"),
        Some(id) if tagged.contains(id) => {
            format!("vlan_mode=native-tagged tag={id} trunks={trunks}")
        }
        Some(id) => format!("vlan_mode=native-untagged tag={id} trunks={trunks}"),
    }
}

/// Starts to flush the addresses that `bridge` has learned.
///
/// # Errors
/// If no thread can be created. A later failure is logged.
pub fn flush_fdb(bridge: &str) -> io::Result<()> {
    let bridge = bridge.to_owned();
    let flush = move || {
        tool::run(&format!(
            "ovs-appctl --timeout=2 fdb/flush {}",
            parent_of(&bridge)?
        ))
    };
    run_in_background(flush, None).map(drop)
}

/// The `iface-id` of a port. A controller such as OVN sends the guest's traffic to the host that shows it, so only an active
/// port does.
#[derive(Debug)]
pub(super) struct Binding {
    claim: String,
    release: String,
    last: Option<JoinHandle<()>>,
}

impl Binding {
    pub(super) fn of(interface: &Interface) -> Option<Self> {
        let (name, id) = (
            &interface.tap,
            interface.port.openvswitch.as_ref()?.interface_id?,
        );
        Some(Self {
            claim: format!(
                "{VSCTL} set Interface {name} external_ids:iface-id=\"{id}\" external_ids:iface-status=active"
            ),
            release: format!("{VSCTL} remove Interface {name} external_ids iface-id iface-status"),
            last: None,
        })
    }

    /// Does not wait for the database. The changes take effect in order.
    pub(super) fn set(&mut self, is_active: bool) {
        let command = if is_active {
            &self.claim
        } else {
            &self.release
        }
        .clone();
        match run_in_background(move || tool::run(&command), self.last.take()) {
            Ok(thread) => self.last = Some(thread),
            Err(error) => tracing::warn!(%error, "failed to start ovs-vsctl"),
        }
    }
}

fn run_in_background(
    work: impl FnOnce() -> io::Result<String> + Send + 'static,
    after: Option<JoinHandle<()>>,
) -> io::Result<JoinHandle<()>> {
    let builder = thread::Builder::new().name("openvswitch".to_owned());
    builder.spawn(move || {
        let _ = after.map(JoinHandle::join);
        if let Err(error) = work() {
            tracing::warn!(%error, "an Open vSwitch command failed");
        }
    })
}
