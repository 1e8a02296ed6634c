//! The bounds of what a specification may say.

use super::{Spec, SpecError, UserLimits};
use crate::limits;

impl Spec {
    pub(super) fn check(&self) -> Result<(), SpecError> {
        let machine = &self.machine;
        if self.version != 1 {
            return refuse(
                "version",
                self.version.to_string(),
                "this engine reads version 1",
            );
        }
        if !(16..=limits::MEMORY_MAX_MIB).contains(&machine.memory_mib) {
            return refuse(
                "machine.memory_mib",
                machine.memory_mib.to_string(),
                "16 to 1048576 are possible",
            );
        }
        if !(1..=64).contains(&machine.vcpus) {
            return refuse(
                "machine.vcpus",
                machine.vcpus.to_string(),
                "1 to 64 are possible",
            );
        }
        let slots = machine.max_vcpus.unwrap_or(machine.vcpus);
        if slots < machine.vcpus {
            return refuse(
                "machine.max_vcpus",
                slots.to_string(),
                "must be at least machine.vcpus",
            );
        }
        if let Some(topology) = machine.topology
            && topology.vcpus() != u64::from(slots)
        {
            return refuse(
                "machine.topology",
                format!("one of {} CPUs", topology.vcpus()),
                "must match machine.max_vcpus, or machine.vcpus without it",
            );
        }
        machine.check_interfaces()?;
        machine.check_disks()?;
        machine.check_boot()?;
        machine.check_devices()?;
        machine.check_layout()?;
        machine.check_qemu_arguments()?;
        for (field, text) in [
            ("machine.type", &machine.machine_type),
            ("machine.cpu", &machine.cpu),
        ] {
            let plain = |c: char| c.is_ascii_alphanumeric() || "-_.=,+".contains(c);
            if text.is_empty()
                || !text.chars().all(plain)
                || (field == "machine.type" && text.contains(','))
            {
                return refuse(
                    field,
                    text.clone(),
                    "a name of letters, digits, - _ . = + is expected",
                );
            }
        }
        let video = machine.video.as_ref().map(|video| &video.firmware);
        for path in [&machine.firmware, &self.preload].into_iter().chain(video) {
            if path.to_string_lossy().contains(',') {
                return refuse(
                    "a path",
                    path.display().to_string(),
                    "QEMU's options cannot hold a comma here",
                );
            }
        }
        self.check_peers()?;
        self.tuning.check()?;
        self.limits.check()
    }

    /// Some, and each of them once: a replica is told from another by the node that holds it.
    fn check_peers(&self) -> Result<(), SpecError> {
        let refuse = |value: String, expected| {
            Err(SpecError::Value {
                field: "peers",
                value,
                expected,
            })
        };
        let peers = &self.peers;
        if !(1..=limits::PEERS_MAX).contains(&peers.len()) {
            return refuse(format!("{} nodes", peers.len()), "1 to 31 are possible");
        }
        for (index, peer) in peers.iter().enumerate() {
            if peer.node == self.node || peers[..index].iter().any(|one| one.node == peer.node) {
                return refuse(peer.node.clone(), "every other node once is expected");
            }
            let address = peer.socket_address();
            if peers[..index]
                .iter()
                .any(|one| one.socket_address() == address)
            {
                return refuse(address.to_string(), "an address for each node is expected");
            }
        }
        Ok(())
    }
}

impl UserLimits {
    fn check(&self) -> Result<(), SpecError> {
        for (field, value, range, expected) in [
            (
                "limits.max_epoch_age_ms",
                u64::from(self.max_epoch_age_ms),
                5..=10_000,
                "5 to 10000 are possible",
            ),
            (
                "limits.max_epoch_bytes",
                self.max_epoch_bytes,
                1 << 20..=1 << 30,
                "1048576 to 1073741824 are possible",
            ),
            (
                "limits.hold_bytes",
                self.hold_bytes as u64,
                65_536..=limits::HOLD_MAX_BYTES as u64,
                "65536 to 268435456 are possible",
            ),
            (
                "limits.ack_timeout_ms",
                u64::from(self.ack_timeout_ms),
                100..=60_000,
                "100 to 60000 are possible",
            ),
            (
                "limits.time_catch_up_max_ms",
                u64::from(self.time_catch_up_max_ms),
                0..=86_400_000,
                "0 to 86400000 are possible",
            ),
            (
                "limits.wake_latency_us",
                u64::try_from(self.wake_latency_us).unwrap_or(u64::MAX),
                0..=2_000_000_000,
                "0 to 2000000000 are possible",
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

pub(super) fn refuse(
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
