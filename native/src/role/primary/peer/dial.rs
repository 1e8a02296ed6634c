//! Dials the secondary when there is no link, or when the established link uses old settings.
//!
//! In the second case, the old link stays in use until the secondary accepts the new one. Both sides then handle the
//! replacement like a reconnection, so the replica is kept.

use crate::control::State;
use crate::guest::Vm;
use crate::limits::{RELINK_PAUSE, WRONG_PEER_BACKOFF};
use crate::link::{Dial, DialError};
use crate::report;
use crate::role::primary::{Engine, Failure, Mode, Ports, Primary};
use crate::spec::Machine;
use crate::wire::limits::{PROTOCOL_MAX, PROTOCOL_MIN, PROTOCOL_TPM};
use crate::wire::{Hello, HelloRole, RefuseCode, Welcome};

impl<P: Ports> Primary<P> {
    pub(super) fn dial_if_due(&mut self, engine: &mut Engine<P>) {
        let is_linked = self.peer.link.is_some();
        let is_due = if is_linked {
            engine.link_revisions.is_link_stale() && self.may_replace_link(engine)
        } else {
            self.wants_link() && !self.peer.reconnect.must_wait(engine.now())
        };
        if !is_due || engine.dialer.is_busy() {
            return;
        }
        let solo = !is_linked && self.may_dial_others();
        if let Some(peer) = self.peer.reconnect.select(&engine.spec.peers, solo) {
            self.peer.dialing = Some(engine.link_revisions.configured);
            let hello = self.hello(engine);
            engine.dialer.dial(&engine.spec, &peer, hello);
        }
    }

    fn wants_link(&self) -> bool {
        matches!(self.output.mode(), Mode::Solo(_) | Mode::Replicated)
    }

    /// A replacement would restart an initial sync, and disturb a switchover or a shutdown.
    fn may_replace_link(&self, engine: &Engine<P>) -> bool {
        self.state().1 == State::Protected
            && self.initial_sync.is_none()
            && self.demotion.is_none()
            && !self.lifecycle.is_halted()
            && !self.lifecycle.is_shutting_down()
            && (self.peer.relink_after).is_none_or(|after| engine.now() >= after)
    }

    fn hello(&self, engine: &Engine<P>) -> Hello {
        Hello {
            protocol: oldest_protocol(&engine.spec.machine),
            protocol_max: Some(PROTOCOL_MAX),
            resource: engine.spec.resource.clone(),
            vm_uuid: engine.spec.machine.uuid,
            node: engine.spec.node.clone(),
            engine_id: engine.id,
            engine_version: env!("CARGO_PKG_VERSION").to_owned(),
            role: HelloRole::Primary,
            generation: self.generation,
            acked_epoch: self.output.acked_epoch(),
            fingerprint: self.fingerprint.clone(),
            kernel: Some(engine.kernel.clone()),
            cpu: self.guest.cpu().map(|cpu| cpu.properties().clone()),
        }
    }

    pub(super) fn take_dial_result(&mut self, engine: &mut Engine<P>) -> Result<(), Failure> {
        if !engine.dialer.is_busy() {
            return Ok(());
        }
        let Some(result) = engine.dialer.result() else {
            return Ok(());
        };
        // Discard an attempt that this engine began before it last became primary.
        let Some(revision) = self.peer.dialing.take() else {
            return Ok(());
        };
        let (link, welcome) = match result {
            Ok(connected) => connected,
            Err(error) => {
                let message = explain(self.peer_name(), &error, &engine.spec.machine);
                self.note_dial_failure(engine, message);
                return Ok(());
            }
        };
        // The mode may have changed since dialing started.
        if !self.wants_link() {
            return Ok(());
        }
        if let Some(problem) = self.problem_with(&welcome) {
            if self.peer.link.is_some() {
                self.note_dial_failure(engine, problem);
                return Ok(());
            }
            engine.report_error(problem);
            // An immediate retry would reach the same node.
            let (until, solo) = (engine.now() + WRONG_PEER_BACKOFF, self.may_dial_others());
            self.peer.back_off(until, &engine.spec.peers, solo);
            return Ok(());
        }
        self.close_link(engine, None);
        if engine.link_revisions.established.get() != revision {
            engine
                .shared_status
                .update(|status| status.last_error = None);
        }
        engine.note_established(revision);
        self.on_connected(engine, link, &welcome)
    }

    fn problem_with(&self, welcome: &Welcome) -> Option<String> {
        let (expected, Welcome { node, protocol, .. }) = (self.peer_name(), welcome);
        if node != expected {
            return Some(format!(
                "dialed {expected} but reached {node}; check the sync addresses"
            ));
        }
        (!(PROTOCOL_MIN..=PROTOCOL_MAX).contains(protocol))
            .then(|| format!("{expected} selected unsupported protocol version {protocol}"))
    }

    fn note_dial_failure(&mut self, engine: &Engine<P>, mut message: String) {
        let now = engine.now();
        if self.peer.link.is_some() {
            message.insert_str(0, "the link keeps its previous settings: ");
            self.peer.relink_after = Some(now + RELINK_PAUSE);
        } else {
            let solo = self.may_dial_others();
            self.peer.reconnect.failed(&engine.spec.peers, solo);
        }
        if self.peer.dial_errors.note(&message, now) {
            engine.report_error(message);
        }
    }
}

fn oldest_protocol(machine: &Machine) -> u16 {
    if machine.has_tpm() {
        PROTOCOL_TPM
    } else {
        PROTOCOL_MIN
    }
}

fn explain(node: &str, error: &DialError, machine: &Machine) -> String {
    let why = report::chain(error);
    match error {
        DialError::Refused { refuse, .. }
            if refuse.code == RefuseCode::Protocol && machine.has_tpm() =>
        {
            format!(
                "{node} cannot hold a replica of a guest with a TPM: install this Kemari release there ({why})"
            )
        }
        _ => format!("failed to connect to {node}: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::wire::Refuse;

    #[test]
    fn only_a_guest_with_a_tpm_excludes_an_older_peer() {
        let spec = include_str!("../../../../../test/contract/spec/engine.json");
        let mut spec: Value = serde_json::from_str(spec).expect("golden");
        let error = DialError::Refused {
            address: ([10, 0, 0, 2], 7900).into(),
            refuse: Refuse {
                code: RefuseCode::Protocol,
                message: String::new(),
            },
        };
        for (bus, protocol, message) in [
            ("pflash", PROTOCOL_MIN, "failed to connect to n2"),
            (
                "tpm-tis",
                13,
                "n2 cannot hold a replica of a guest with a TPM",
            ),
        ] {
            let source = json!({"kind": "local", "path": "/a"});
            let disk = json!({"source": source, "format": "raw", "read_only": false, "bus": bus});
            spec["machine"]["disks"] = json!([disk]);
            let machine = serde_json::from_value(spec["machine"].clone()).expect("a machine");
            assert_eq!(oldest_protocol(&machine), protocol);
            assert!(explain("n2", &error, &machine).starts_with(message));
        }
    }
}
