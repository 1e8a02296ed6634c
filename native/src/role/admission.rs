//! Decides whether to accept the handshake of a primary. Performs no I/O.

use std::ops::RangeInclusive;

use uuid::Uuid;

use crate::guest::cpu::Cpu;
use crate::role::replica::{Replica, ReplicaState};
use crate::spec::Spec;
use crate::wire::{Fingerprint, Hello, RefuseCode, negotiate};

/// The local identity that a connecting primary must match.
#[derive(Debug)]
pub struct LocalIdentity<'a> {
    /// Name of this node.
    pub node: &'a str,
    /// Name of the resource.
    pub resource: &'a str,
    /// UUID of the guest.
    pub vm_uuid: Uuid,
    /// Properties of the local machine.
    pub fingerprint: &'a Fingerprint,
    /// The CPU that this host provides.
    pub cpu: Option<&'a Cpu>,
}

impl<'a> LocalIdentity<'a> {
    pub fn of(spec: &'a Spec, fingerprint: &'a Fingerprint, cpu: Option<&'a Cpu>) -> Self {
        Self {
            node: &spec.node,
            resource: &spec.resource,
            vm_uuid: spec.machine.uuid,
            fingerprint,
            cpu,
        }
    }
}

/// What happens to the local replica when a primary is accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    /// The replica belongs to this primary, and replication can continue from it.
    Continue,
    /// The replica cannot continue, usually because the primary has a newer generation.
    Discard,
    /// There is no complete replica.
    Fresh,
}

/// Checks that the peer has the same resource and VM, and a common protocol version.
///
/// # Errors
/// The refusal code and message.
pub fn identify(local: &LocalIdentity<'_>, hello: &Hello) -> Result<(), (RefuseCode, String)> {
    if hello.resource != local.resource {
        let message = format!(
            "this engine serves {}, not {}: check the sync ports",
            local.resource, hello.resource
        );
        return Err((RefuseCode::Resource, message));
    }
    if hello.vm_uuid != local.vm_uuid {
        let message = format!(
            "the VM's uuid is {} here and {} on {}",
            local.vm_uuid, hello.vm_uuid, hello.node
        );
        return Err((RefuseCode::Guest, message));
    }
    negotiate(hello).map_err(|error| (RefuseCode::Protocol, error.to_string()))?;
    Ok(())
}

/// Describes why the peer's guest cannot run on the local machine. Returns `None` if it can.
pub fn mismatch(local: &LocalIdentity<'_>, hello: &Hello) -> Option<String> {
    let difference = local
        .fingerprint
        .incompatibility(local.node, &hello.fingerprint, &hello.node)
        .or_else(|| {
            local
                .cpu?
                .difference(local.node, hello.cpu.as_ref()?, &hello.node)
        })?;
    Some(format!(
        "the machine configuration differs between the hosts: {difference}"
    ))
}

/// Checks the peer's identity and generation against the local replica.
///
/// # Errors
/// The refusal code and message.
pub fn admit(
    local: &LocalIdentity<'_>,
    replica: &Replica,
    outdated_through: u64,
    accepted: &RangeInclusive<u64>,
    hello: &Hello,
) -> Result<Admission, (RefuseCode, String)> {
    identify(local, hello)?;
    if hello.generation <= outdated_through {
        let message = format!(
            "generation {outdated_through} is marked outdated on this node; {} must start a newer generation",
            hello.node
        );
        return Err((RefuseCode::Generation, message));
    }
    if !accepted.contains(&hello.generation) {
        let message = format!(
            "{} keeps its disks, because they may have diverged at a forced boot or belong to another VM: see kemari status {}",
            local.node, local.resource
        );
        return Err((RefuseCode::Generation, message));
    }
    if !replica.is_complete() {
        return Ok(Admission::Fresh);
    }
    if hello.generation < replica.generation {
        let message = format!(
            "the replica has generation {}, which is newer than the primary's ({})",
            replica.generation, hello.generation
        );
        return Err((RefuseCode::Generation, message));
    }
    if hello.generation > replica.generation {
        return Ok(Admission::Discard);
    }
    if replica.state == ReplicaState::HandedOver {
        let message = format!(
            "generation {} has been handed over to this host",
            replica.generation
        );
        return Err((RefuseCode::Role, message));
    }
    if replica.primary_engine_id != hello.engine_id {
        let message = format!(
            "the replica of generation {} was created by a different engine instance",
            replica.generation
        );
        return Err((RefuseCode::Generation, message));
    }
    Ok(Admission::Continue)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::HelloRole;
    use crate::wire::limits::PROTOCOL_MIN;

    fn hello(generation: u64, engine: u128) -> Hello {
        Hello {
            protocol: PROTOCOL_MIN,
            protocol_max: None,
            resource: "vm1".to_owned(),
            vm_uuid: Uuid::from_u128(1),
            node: "n1".to_owned(),
            engine_id: Uuid::from_u128(engine),
            engine_version: "0.1.0".to_owned(),
            role: HelloRole::Primary,
            generation,
            acked_epoch: 0,
            fingerprint: Fingerprint::default(),
            kernel: None,
            cpu: None,
        }
    }

    fn replica(state: ReplicaState, generation: u64, engine: u128) -> Replica {
        Replica {
            state,
            generation,
            primary_engine_id: Uuid::from_u128(engine),
            ..Replica::default()
        }
    }

    fn decide(replica: &Replica, hello: &Hello) -> Result<Admission, RefuseCode> {
        let none = Fingerprint::default();
        let local = LocalIdentity {
            node: "n2",
            resource: "vm1",
            vm_uuid: Uuid::from_u128(1),
            fingerprint: &none,
            cpu: None,
        };
        admit(&local, replica, 2, &(2..=9), hello).map_err(|(code, _)| code)
    }

    #[test]
    fn admission_depends_on_replica_state_generation_and_engine() {
        use ReplicaState::{Empty, HandedOver, InSync, Receiving};
        for (state, ours, engine, expected) in [
            (Empty, 0, 0, Ok(Admission::Fresh)),
            (Receiving, 5, 9, Ok(Admission::Fresh)),
            (InSync, 5, 7, Ok(Admission::Continue)),
            (InSync, 5, 8, Err(RefuseCode::Generation)),
            (InSync, 4, 7, Ok(Admission::Discard)),
            (InSync, 4, 8, Ok(Admission::Discard)),
            (InSync, 6, 7, Err(RefuseCode::Generation)),
            (HandedOver, 5, 7, Err(RefuseCode::Role)),
            (HandedOver, 4, 8, Ok(Admission::Discard)),
        ] {
            assert_eq!(
                decide(&replica(state, ours, engine), &hello(5, 7)),
                expected,
                "{state:?} {ours} {engine}"
            );
        }
    }

    #[test]
    fn outdated_and_unaccepted_generations_are_refused() {
        for (generation, expected) in [
            (1, Err(RefuseCode::Generation)),
            (2, Err(RefuseCode::Generation)),
            (3, Ok(Admission::Fresh)),
            (9, Ok(Admission::Fresh)),
            (10, Err(RefuseCode::Generation)),
        ] {
            let empty = replica(ReplicaState::Empty, 0, 0);
            assert_eq!(decide(&empty, &hello(generation, 7)), expected);
        }
    }

    #[test]
    fn a_primary_before_release_0_8_0_cannot_discard_or_fill_a_replica() {
        for protocol_max in [None, Some(12), Some(15)] {
            let old = Hello {
                protocol: 11,
                protocol_max,
                ..hello(5, 7)
            };
            for state in [ReplicaState::Empty, ReplicaState::InSync] {
                let decision = decide(&replica(state, 4, 7), &old);
                assert_eq!(decision, Err(RefuseCode::Protocol), "{protocol_max:?}");
            }
        }
    }

    #[test]
    fn identity_is_checked_before_the_generation() {
        let ours = replica(ReplicaState::InSync, 1, 7);
        let stranger = |change: fn(&mut Hello)| {
            let mut hello = hello(9, 7);
            change(&mut hello);
            decide(&ours, &hello)
        };
        assert_eq!(
            stranger(|h| h.resource = "vm2".to_owned()),
            Err(RefuseCode::Resource)
        );
        assert_eq!(
            stranger(|h| h.vm_uuid = Uuid::from_u128(2)),
            Err(RefuseCode::Guest)
        );
        assert_eq!(stranger(|h| h.protocol = 99), Err(RefuseCode::Protocol));
    }
}
