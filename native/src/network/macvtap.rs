//! Creates macvtap devices. See ip-link(8).

use std::fs;
use std::io;

use super::cleanup::Cleanup;
use super::tool::{self, explain};
use crate::spec::{Interface, Macvtap, MacvtapMode};
use crate::sys::interface::Tap;

/// Creates the device and leaves it down.
pub(super) fn create(
    interface: &Interface,
    Macvtap { device, mode }: &Macvtap,
    cleanup: &mut Cleanup,
) -> io::Result<Tap> {
    let name = &interface.tap;
    let address = format!("address {}", interface.mac);
    let (mode, address) = match mode {
        MacvtapMode::Vepa => ("vepa", &*address),
        MacvtapMode::Bridge => ("bridge", &*address),
        MacvtapMode::Private => ("private", &*address),
        // This mode receives all frames. An address would replace that of the host interface.
        MacvtapMode::Passthrough => ("passthru", ""),
    };
    let mtu = (interface.mtu).map_or_else(String::new, |mtu| format!("mtu {mtu}"));
    // Without allmulticast, the device drops the groups that only the guest has joined, such as those of IPv6.
    let options = format!("{address} {mtu} arp off allmulticast on");
    let step = format!("cannot create the macvtap device {name} on {device}");
    tool::run(&format!(
        "ip link add link {device} name {name} {options} type macvtap mode {mode}"
    ))
    .map_err(explain(step))?;
    cleanup.add(&format!("ip link delete dev {name}"))?;
    // The host would otherwise send IPv6 solicitations with the guest's addresses.
    match fs::write(format!("/proc/sys/net/ipv6/conf/{name}/disable_ipv6"), "1") {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(explain(format!("failed to disable IPv6 on {name}"))(error))
        }
        _ => Tap::open_macvtap(name),
    }
}
