//! Dials the secondary when there is no link, or when the established link uses old settings.
//!
//! In the second case, the old link stays in use until the secondary accepts the new one. Both sides then handle the
//! replacement like a reconnection, so the replica is kept.

use std::time::Duration;

use super::Peer;
use super::ack_timeout::AckTimeout;
use super::delay::DelayMeter;
use super::dial_errors::DialErrors;
use crate::control::messages::Subsystem;
use crate::guest::Vm;
use crate::limits::{RELINK_PAUSE, WRONG_PEER_BACKOFF};
use crate::link::{Dial, DialError};
use crate::role::primary::{Engine, Execution, OutputCommit, PeerLink, Ports};
use crate::support::fault::{Fault, is_injected};
use crate::support::report::{self, Cause, ReasonCode};
use crate::wire::limits::{OLDEST_PEER_RELEASE, PROTOCOL_MAX, PROTOCOL_MIN};
use crate::wire::{Hello, HelloRole, RefuseCode, Welcome};

/// A connection that the secondary has accepted.
pub struct Accepted<P: Ports> {
    link: PeerLink<P>,
    welcome: Welcome,
    /// The revision of the link settings with which it was dialed.
    revision: u64,
}

impl<P: Ports> Peer<P> {
    /// Whether a connection attempt is in progress.
    pub fn is_dialing(&self) -> bool {
        self.dialing.is_some()
    }

    /// Discards the result of the connection attempt in progress.
    pub fn abandon_dial(&mut self) {
        self.dialing = None;
    }

    /// Suspends dialing. Only a solo primary moves on to another peer.
    pub fn back_off(&mut self, engine: &Engine<P>, output: &OutputCommit, time: Duration) {
        let solo = may_dial_others(output);
        (self.reconnect).back_off(engine.now() + time, &engine.spec.peers, solo);
    }

    /// Whether there is no link, and every eligible peer has been dialed without success.
    pub fn is_unreachable(&self, engine: &Engine<P>, output: &OutputCommit) -> bool {
        let solo = may_dial_others(output);
        self.link.is_none() && self.reconnect.attempts_exhausted(&engine.spec.peers, solo)
    }

    pub fn dial_if_due(
        &mut self,
        engine: &mut Engine<P>,
        guest: &Execution<P>,
        output: &OutputCommit,
        may_replace_link: bool,
    ) {
        let is_linked = self.link.is_some();
        let is_due = if is_linked {
            engine.link_revisions.is_link_stale()
                && may_replace_link
                && self.relink_after.is_none_or(|after| engine.now() >= after)
        } else {
            wants_link(output) && !self.reconnect.must_wait(engine.now())
        };
        if !is_due || engine.dialer.is_busy() || self.probe.is_some() {
            return;
        }
        let solo = !is_linked && may_dial_others(output);
        if let Some(peer) = self.reconnect.select(&engine.spec.peers, solo) {
            if self.avoidance.bars(&peer.node, solo, engine.now()) {
                return self.reconnect.failed(&engine.spec.peers, solo);
            }
            self.dialing = Some((engine.link_revisions.configured, engine.now()));
            let hello = hello(engine, guest, output);
            engine.dialer.dial(&engine.spec, &peer, hello);
        }
    }

    /// Returns the new connection if the attempt in progress has succeeded.
    pub fn take_dial_result(
        &mut self,
        engine: &mut Engine<P>,
        output: &OutputCommit,
    ) -> Option<Accepted<P>> {
        if !engine.dialer.is_busy() {
            return None;
        }
        let result = engine.dialer.result()?;
        // Discard an attempt that this engine began before it last became primary.
        let (revision, began) = self.dialing.take()?;
        let code = result.as_ref().err().and_then(DialError::reason_code);
        let cause = code.map(|code| code.on(self.name()));
        let message = match result {
            Err(error) => explain(self.name(), &error),
            // The mode may have changed since dialing started.
            Ok(_) if !wants_link(output) => return None,
            Ok((link, welcome)) => match self.problem_with(&welcome) {
                None if output.is_solo() && self.avoided().any(|node| node == self.name()) => {
                    self.begin_probe(link, began);
                    return None;
                }
                None => {
                    return Some(Accepted {
                        link,
                        welcome,
                        revision,
                    });
                }
                Some(problem) if self.link.is_some() => problem,
                Some(problem) => {
                    let cause = ReasonCode::WrongPeer.on(self.name());
                    engine.report(Subsystem::Replication, problem, Some(cause));
                    // An immediate retry would reach the same node.
                    self.back_off(engine, output, WRONG_PEER_BACKOFF);
                    return None;
                }
            },
        };
        self.note_dial_failure(engine, output, message, cause);
        None
    }

    /// Starts to use a new connection. The previous link must be closed.
    pub fn connect(&mut self, engine: &Engine<P>, accepted: Accepted<P>) -> Welcome {
        let welcome = accepted.welcome;
        let has_new_settings = engine.link_revisions.established.get() != accepted.revision;
        if has_new_settings {
            (engine.shared_status).update(|status| status.clear_error(Subsystem::Replication));
        }
        engine.note_established(accepted.revision);
        self.reconnect.connected();
        self.kernel.clone_from(&welcome.kernel);
        self.dial_errors = DialErrors::default();
        self.changes_sent = 0;
        self.addresses_sent = None;
        engine.publish_rdma(&accepted.link);
        self.link = Some(accepted.link.with_protocol(welcome.protocol));
        self.ack_timeout = AckTimeout::default();
        self.avoidance.end(Some(&welcome.node));
        if std::mem::replace(&mut self.measured, welcome.node.clone()) != welcome.node
            || has_new_settings
        {
            self.delay = DelayMeter::default();
        }
        engine.publish_peer(true, Some(&welcome.node), Some(welcome.engine_id));
        welcome
    }

    fn problem_with(&self, welcome: &Welcome) -> Option<String> {
        let (expected, Welcome { node, protocol, .. }) = (self.name(), welcome);
        if node != expected {
            return Some(format!(
                "dialed {expected} but reached {node}; check the sync addresses"
            ));
        }
        (!(PROTOCOL_MIN..=PROTOCOL_MAX).contains(protocol))
            .then(|| format!("{expected} selected unsupported protocol version {protocol}"))
    }

    fn note_dial_failure(
        &mut self,
        engine: &Engine<P>,
        output: &OutputCommit,
        mut message: String,
        cause: Option<Cause>,
    ) {
        let now = engine.now();
        if self.link.is_some() {
            message.insert_str(0, "the link keeps its previous settings: ");
            self.relink_after = Some(now + RELINK_PAUSE);
        } else {
            let solo = may_dial_others(output);
            (self.avoidance).record_probe(self.reconnect.node(), false, now);
            if !self.base.is_some_and(|base| base.is_awaited(now)) {
                self.reconnect.failed(&engine.spec.peers, solo);
            }
        }
        if self.dial_errors.note(&message, now) {
            engine.report(Subsystem::Replication, message, cause);
        }
    }
}

fn wants_link(output: &OutputCommit) -> bool {
    output.is_solo() || output.is_replicated()
}

/// Whether other peers may be dialed. This requires that no replica of this generation can exist.
fn may_dial_others(output: &OutputCommit) -> bool {
    output.is_solo() || is_injected(Fault::DialOtherPeers)
}

fn hello<P: Ports>(engine: &Engine<P>, guest: &Execution<P>, output: &OutputCommit) -> Hello {
    Hello {
        protocol: PROTOCOL_MIN,
        protocol_max: Some(PROTOCOL_MAX),
        resource: engine.spec.resource.clone(),
        vm_uuid: engine.spec.machine.uuid,
        node: engine.spec.node.clone(),
        engine_id: engine.id,
        engine_version: env!("CARGO_PKG_VERSION").to_owned(),
        role: HelloRole::Primary,
        generation: guest.generation(),
        acked_epoch: output.acked_epoch(),
        fingerprint: guest.fingerprint.clone(),
        kernel: Some(engine.kernel.clone()),
        cpu: guest.vm.cpu().map(|cpu| cpu.properties().clone()),
    }
}

fn explain(node: &str, error: &DialError) -> String {
    let why = report::chain(error);
    match error {
        // A refusal does not name the release of its sender.
        DialError::Refused { refuse, .. } if refuse.code == RefuseCode::Protocol => format!(
            "{node} runs an incompatible Kemari release: if it is older than {OLDEST_PEER_RELEASE}, upgrade {node} to {OLDEST_PEER_RELEASE} first, or disable the VM during the upgrade ({why})"
        ),
        _ => format!("failed to connect to {node}: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Refuse;

    #[test]
    fn only_a_refused_protocol_version_asks_for_an_upgrade() {
        let explained = |code| {
            let message = String::new();
            let error = DialError::Refused {
                address: ([10, 0, 0, 2], 7900).into(),
                refuse: Refuse { code, message },
            };
            explain("n2", &error)
        };
        let step = "upgrade n2 to 0.8.0 first, or disable the VM";
        assert!(explained(RefuseCode::Protocol).contains(step));
        assert!(explained(RefuseCode::Busy).starts_with("failed to connect to n2"));
    }
}
