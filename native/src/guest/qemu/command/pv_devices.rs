//! QEMU options for the PV devices of a Xen guest. QEMU is their back end, so their output passes through the engine like that
//! of emulated devices. The kernel's netback and blkback would bypass output commit, and would keep serving a domain whose
//! engine has died.

use crate::spec::{Disk, Interface};

/// The device through which PV drivers unplug the emulated devices. It has the same slot as under xl.
pub(super) const PLATFORM: &str = "xen-platform,addr=0x2";

/// A PV NIC on the back end with the prefix `backend`.
pub(super) fn nic(number: usize, backend: &str, interface: &Interface) -> String {
    let mac = &interface.mac;
    format!("xen-net-device,netdev={backend}{number},idx={number},mac={mac}")
}

/// The PV twin of an emulated NIC, and a hub that connects both to the back end `tapNUMBER`. The emulated NIC uses the port
/// `netNUMBER`.
pub(super) fn twin_nic(number: usize, interface: &Interface) -> [(&'static str, String); 4] {
    let port = |id: &str| format!("hubport,id={id}{number},hubid={number}");
    [
        ("-netdev", format!("{},netdev=tap{number}", port("uplink"))),
        ("-netdev", port("net")),
        ("-netdev", port("twin")),
        ("-device", nic(number, "twin", interface)),
    ]
}

/// A PV disk on the block node `node`.
pub(super) fn disk(node: &str, disk: &Disk) -> String {
    let name = disk.xen_name().expect("the specification was validated");
    format!("xen-disk,drive={node},vdev={name}")
}
