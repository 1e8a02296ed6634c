//! QEMU options that all virtio devices share.
//!
//! The devices have no ioeventfds, so each queue notification exits to user space. QEMU would remove and recreate them, and
//! virtio-blk's guest notifiers, at every pause. KVM waits for an SRCU grace period at each of these changes.
//!
//! With one emulated vCPU, ioeventfds would also let a disk queue stall. Under TCG, that guest's locked instructions are not
//! memory barriers for QEMU's other threads. `maxcpus=2` avoids the stall, but Linux then distrusts the TSC.

use crate::spec::Virtio;

/// The transport properties of a virtio PCI device.
pub(super) fn transport(virtio: Virtio) -> String {
    let interfaces = match virtio {
        Virtio::Legacy => "disable-modern=on,disable-legacy=off",
        Virtio::Transitional => "disable-modern=off,disable-legacy=off",
        Virtio::Modern => "disable-modern=off,disable-legacy=on",
    };
    format!("{interfaces},ioeventfd=off")
}
