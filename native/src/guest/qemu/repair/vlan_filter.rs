//! Keeps the VLANs of a virtio interface working across the load of a device state.
//!
//! QEMU 7.2 restores the VLAN filter and then applies the negotiated features. With `VIRTIO_NET_F_CTRL_VLAN`, that empties the
//! filter, and the guest receives no tagged frames. Without the feature, the filter passes all VLANs. This module therefore
//! removes the feature from the saved state. The device still offers it and still executes its commands. The guest may receive
//! frames of VLANs that it has not registered, and discards them as it does on a NIC without a filter.
//!
//! ```text
//! "/virtio-net" instance version │ PCI version, configuration, IRQs │ MSI-X table, pending bits, vector
//! status ISR queue │ features │ length, virtio configuration │ queue count … │ subsection with 64-bit features
//! ```
//!
//! Source: QEMU `hw/virtio/virtio.c` (`virtio_save`), `hw/virtio/virtio-pci.c`, `hw/pci/msix.c` and `hw/net/virtio-net.c`.

use std::borrow::Cow;

use super::{end_of, word};

/// This release empties the filter only when the feature changes, which a load does not do.
const UNAFFECTED_MAJOR_VERSION: u32 = 10;
/// The end of the section's name, instance 0 and version 11.
const SECTION: &[u8] = b"/virtio-net\0\0\0\0\0\0\0\x0b";
/// The name and version 1. The subsection is missing if the device offers no feature above bit 31.
const WIDE_FEATURES: &[u8] = b"virtio/64bit_features\0\0\0\x01";
/// Bit 19 of a big-endian word: the byte and its mask.
const CTRL_VLAN: (usize, u8) = (1, 0x08);
/// Receive, transmit and control.
const QUEUES: usize = 3;
const PCI_CONFIGURATION_BYTES: [usize; 2] = [256, 4096];
const PCI_CAPABILITIES_AT: usize = 0x34;
const PCI_CAPABILITY_MSIX: u8 = 0x11;

/// The state to load into the QEMU with this version.
pub(super) fn bypass<'a>(qemu_version: &str, state: &'a [u8]) -> Cow<'a, [u8]> {
    let mut result = Cow::Borrowed(state);
    let major = qemu_version.split('.').next().unwrap_or_default();
    if major.parse().unwrap_or(0) >= UNAFFECTED_MAJOR_VERSION {
        return result;
    }
    let (byte, mask) = CTRL_VLAN;
    let mut from = 0;
    while let Some(section) = end_of(SECTION, state, from) {
        from = section;
        let mut sizes = PCI_CONFIGURATION_BYTES.into_iter();
        let Some(low) = sizes.find_map(|bytes| features_at(state, section, bytes)) else {
            continue;
        };
        if state[low + byte] & mask == 0 {
            continue;
        }
        result.to_mut()[low + byte] &= !mask;
        // The subsection of a later device has other features.
        let wide = end_of(WIDE_FEATURES, state, low).map(|at| at + 4);
        if let Some(wide) = wide.filter(|&at| word(state, at) == word(state, low)) {
            result.to_mut()[wide + byte] &= !mask;
        }
    }
    result
}

/// The position of the low feature word, if the fields after it confirm this size of the PCI configuration.
fn features_at(state: &[u8], section: usize, configuration_bytes: usize) -> Option<usize> {
    let configuration = state.get(section + 4..)?.get(..configuration_bytes)?;
    let msix_bytes =
        msix_vectors(configuration).map_or(0, |count| count * 16 + count.div_ceil(8) + 2);
    let at = section + 4 + configuration_bytes + 16 + msix_bytes + 4;
    let length = word(state, at + 4).filter(|length| (6..=64).contains(length))?;
    (word(state, at + 8 + length)? == QUEUES).then_some(at)
}

fn msix_vectors(configuration: &[u8]) -> Option<usize> {
    let pointer = |at: usize| Some(usize::from(*configuration.get(at)?)).filter(|&next| next != 0);
    let capabilities = std::iter::successors(pointer(PCI_CAPABILITIES_AT), |at| pointer(at + 1));
    let at = (capabilities.take(64)).find(|&at| configuration[at] == PCI_CAPABILITY_MSIX)?;
    let control = u16::from_le_bytes(*configuration.get(at + 2..)?.first_chunk()?);
    Some(usize::from(control & 0x7ff) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nic(configuration_bytes: usize, vectors: u8, features: u32, is_wide: bool) -> Vec<u8> {
        let mut configuration = vec![0; configuration_bytes];
        let mut msix = Vec::new();
        if vectors > 0 {
            configuration[PCI_CAPABILITIES_AT] = 0x40;
            configuration[0x40..0x42].copy_from_slice(&[9, 0x98]);
            configuration[0x98..0x9c].copy_from_slice(&[PCI_CAPABILITY_MSIX, 0, vectors - 1, 0x80]);
            msix = vec![0xff; usize::from(vectors) * 16 + 3];
        }
        let low = features.to_be_bytes();
        let pci = [SECTION, &[0, 0, 0, 2], &configuration, &[0; 16], &msix].concat();
        let virtio = [
            &[7, 0, 0, 2][..],
            &low,
            &[0, 0, 0, 8],
            &[0x52; 8],
            &[0, 0, 0, 3],
        ]
        .concat();
        let wide = [WIDE_FEATURES, &[0, 0, 1, 1], &low].concat();
        [pci, virtio, if is_wide { wide } else { Vec::new() }].concat()
    }

    #[test]
    fn only_the_feature_of_each_nic_changes() {
        let disk = [WIDE_FEATURES, &[0, 0, 0, 1, 0, 0x08, 0, 0]].concat();
        let state = |features| {
            let nics = [nic(256, 4, features, true), nic(4096, 3, features, true)];
            [nics.concat(), nic(256, 0, features, false), disk.clone()].concat()
        };
        assert_eq!(
            bypass("7.2.22 (Debian)", &state(0x30bf_ffa7)),
            state(0x30b7_ffa7)
        );
        assert!(matches!(
            bypass("7.2.22", &state(0x30b7_ffa7)),
            Cow::Borrowed(_)
        ));
        assert!(matches!(
            bypass("10.0.13", &state(0x30bf_ffa7)),
            Cow::Borrowed(_)
        ));
    }

    #[test]
    fn a_state_with_another_layout_is_left_alone() {
        let state = nic(256, 4, u32::MAX, false);
        for length in 0..state.len() {
            assert_eq!(bypass("7.2.0", &state[..length]), &state[..length]);
        }
        let other = nic(512, 4, u32::MAX, true);
        assert_eq!(bypass("7.2.0", &other), other);
    }
}
