//! QEMU options that all virtio devices share.

use crate::spec::Virtio;

/// The transport properties of a virtio PCI device. QEMU would remove and recreate ioeventfds at every checkpoint, and KVM
/// waits for an SRCU grace period each time.
pub(super) fn transport(virtio: Virtio) -> String {
    let interfaces = match virtio {
        Virtio::Legacy => "disable-modern=on,disable-legacy=off",
        Virtio::Transitional => "disable-modern=off,disable-legacy=off",
        Virtio::Modern => "disable-modern=off,disable-legacy=on",
    };
    format!("{interfaces},ioeventfd=off")
}
