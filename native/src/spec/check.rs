//! Validates a specification.

use super::{LinkSettings, Peer, Spec, SpecError, UserLimits};
use crate::limits;

impl Spec {
    pub(super) fn check(&self) -> Result<(), SpecError> {
        let machine = &self.machine;
        if self.version != 1 {
            return reject(
                "version",
                self.version.to_string(),
                "this engine supports only version 1",
            );
        }
        if !(16..=limits::MEMORY_MAX_MIB).contains(&machine.memory_mib) {
            return reject(
                "machine.memory_mib",
                machine.memory_mib.to_string(),
                "must be between 16 and 1048576",
            );
        }
        if !(1..=64).contains(&machine.vcpus) {
            return reject(
                "machine.vcpus",
                machine.vcpus.to_string(),
                "must be between 1 and 64",
            );
        }
        let slots = machine.max_vcpus.unwrap_or(machine.vcpus);
        if slots < machine.vcpus {
            return reject(
                "machine.max_vcpus",
                slots.to_string(),
                "must be at least machine.vcpus",
            );
        }
        if let Some(topology) = machine.topology
            && topology.vcpus() != u64::from(slots)
        {
            return reject(
                "machine.topology",
                format!("{} CPUs", topology.vcpus()),
                "must match machine.max_vcpus, or machine.vcpus without it",
            );
        }
        machine.check_interfaces()?;
        machine.check_disks()?;
        machine.check_boot()?;
        machine.check_devices()?;
        machine.check_layout()?;
        machine.check_qemu_arguments()?;
        self.check_xen()?;
        for (field, text) in [
            ("machine.type", &machine.machine_type),
            ("machine.cpu", &machine.cpu),
        ] {
            let plain = |c: char| c.is_ascii_alphanumeric() || "-_.=,+".contains(c);
            if text.is_empty()
                || !text.chars().all(plain)
                || (field == "machine.type" && text.contains(','))
            {
                return reject(
                    field,
                    text.clone(),
                    "must consist of letters, digits and - _ . = +",
                );
            }
        }
        check_peers(&self.peers, &self.node)?;
        self.tuning.check()?;
        self.limits.check()
    }
}

impl LinkSettings {
    /// Validates the settings for the engine on `node`.
    pub(crate) fn check(&self, node: &str) -> Result<(), SpecError> {
        check_peers(&self.peers, node)
    }
}

/// Rejects duplicates, because a replica is identified by its node. The list is empty while no peer has a known address.
fn check_peers(peers: &[Peer], node: &str) -> Result<(), SpecError> {
    let reject = |value: String, expected| {
        Err(SpecError::Value {
            field: "peers",
            value,
            expected,
        })
    };
    if peers.len() > limits::PEERS_MAX {
        return reject(format!("{} nodes", peers.len()), "must be at most 31");
    }
    for (index, peer) in peers.iter().enumerate() {
        if peer.node == node || peers[..index].iter().any(|one| one.node == peer.node) {
            return reject(
                peer.node.clone(),
                "must list each peer once and exclude the local node",
            );
        }
        let address = peer.socket_address();
        if peers[..index]
            .iter()
            .any(|one| one.socket_address() == address)
        {
            return reject(address.to_string(), "each peer must have a unique address");
        }
    }
    Ok(())
}

impl UserLimits {
    pub(crate) fn check(&self) -> Result<(), SpecError> {
        for (field, value, range, expected) in [
            (
                "limits.max_epoch_age_ms",
                u64::from(self.max_epoch_age_ms),
                5..=10_000,
                "must be between 5 and 10000",
            ),
            (
                "limits.idle_epoch_age_ms",
                u64::from(self.idle_epoch_age_ms),
                0..=10_000,
                "must be between 0 and 10000",
            ),
            (
                "limits.max_epoch_bytes",
                self.max_epoch_bytes,
                1 << 20..=1 << 30,
                "must be between 1048576 and 1073741824",
            ),
            (
                "limits.hold_bytes",
                self.hold_bytes as u64,
                65_536..=limits::HOLD_MAX_BYTES as u64,
                "must be between 65536 and 268435456",
            ),
            (
                "limits.ack_timeout_ms",
                u64::from(self.ack_timeout_ms),
                100..=60_000,
                "must be between 100 and 60000",
            ),
            (
                "limits.time_catch_up_max_ms",
                u64::from(self.time_catch_up_max_ms),
                0..=86_400_000,
                "must be between 0 and 86400000",
            ),
            (
                "limits.wake_latency_us",
                u64::try_from(self.wake_latency_us).unwrap_or(u64::MAX),
                0..=2_000_000_000,
                "must be between 0 and 2000000000",
            ),
        ] {
            if !range.contains(&value) {
                return Err(SpecError::Value {
                    field,
                    value: value.to_string(),
                    expected,
                });
            }
        }
        Ok(())
    }
}

pub(super) fn reject(
    field: &'static str,
    value: String,
    expected: &'static str,
) -> Result<(), SpecError> {
    Err(SpecError::Value {
        field,
        value,
        expected,
    })
}
