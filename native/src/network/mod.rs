//! Connects the guest's interfaces to the host's network, with iproute2, ovs-vsctl and nftables.
//!
//! ```text
//! create the device, down ─► filter, rate limits ─► bridge, VLANs, isolation ─► up ─► standby ◄─► active
//! ```
//!
//! No frame passes before all settings are in place, because the device is down until then. The engine sets its ports up at
//! startup in either role, so a promotion does not wait for a tool. A port is active while the guest runs on this node.
//! A [`Watch`] repeats these steps when the host's network loses a port or its settings.

mod addresses;
mod announcement;
mod attachment;
mod cleanup;
mod filter;
mod links;
mod linux_bridge;
mod macvtap;
mod nftables;
mod openvswitch;
mod port;
mod rate_limit;
mod tool;
mod uplink;
mod watch;

use std::io;
use std::path::Path;

pub use self::addresses::SourceAddress;
pub use self::cleanup::Cleanup;
pub use self::openvswitch::flush_fdb as flush_openvswitch_fdb;
pub use self::port::Port;
pub use self::watch::{PortState, PortStatus, Report, Watch};
use crate::spec::Interface;
use crate::support::interfaces::Interfaces;

/// Opens one port for each interface, in standby. Keep the [`Cleanup`] for as long as the ports are in use.
///
/// # Errors
/// An error that names the failed step, the interface and the remedy. The completed steps are undone.
pub fn open(
    interfaces: &[Interface],
    runtime_dir: &Path,
) -> io::Result<(Interfaces<Port>, Cleanup)> {
    let mut cleanup = Cleanup::recover(runtime_dir)?;
    let ports = (interfaces.iter())
        .map(|interface| Port::open(interface, &mut cleanup))
        .collect::<io::Result<Vec<Port>>>()?;
    Ok((Interfaces::new(ports)?, cleanup))
}
