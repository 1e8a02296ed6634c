//! Accepts a primary's connection, reads from it and handles disconnection.

use super::super::admission::{Admission, LocalIdentity, admit, mismatch};
use super::super::{Engine, PeerCaller, PeerLink, Ports};
use super::Secondary;
use crate::guest::Vm;
use crate::link::LinkError;
use crate::report;
use crate::wire::{ReplicaHeld, Welcome, negotiate};

/// An accepted connection from a primary.
pub(super) struct Connection<P: Ports> {
    pub(super) link: PeerLink<P>,
    /// The primary's generation.
    pub(super) generation: u64,
    pub(super) engine_id: uuid::Uuid,
    pub(super) node: String,
    /// The primary's kernel release.
    pub(super) kernel: Option<String>,
    /// The initial sync was rejected, so a disconnection is expected.
    pub(super) sync_rejected: bool,
}

impl<P: Ports> Secondary<P> {
    /// Accepts or refuses a primary. Returns the connection if QEMU must restart first.
    pub(super) fn handle_connection(
        &mut self,
        engine: &Engine<P>,
        caller: PeerCaller<P>,
    ) -> Option<PeerCaller<P>> {
        let local = LocalIdentity {
            node: &engine.spec.node,
            resource: &engine.spec.resource,
            vm_uuid: engine.spec.machine.uuid,
            fingerprint: &self.fingerprint,
            cpu: self.guest.cpu(),
        };
        match admit(
            &local,
            &self.replica,
            engine.outdated_through,
            &engine.accepted_generations,
            &caller.hello,
        ) {
            Err((code, message)) => {
                self.refusals.refuse(engine, caller, code, message);
            }
            Ok(admission) => {
                // The test restore would run the new executable, so the guest must run on it too. The update may also
                // resolve a mismatch.
                if admission != Admission::Continue
                    && engine.ports.is_executable_replaced(&self.guest)
                {
                    tracing::info!("restarting QEMU because its executable was updated");
                    return Some(caller);
                }
                let has_changed =
                    admission == Admission::Continue && self.has_prepared(&caller.hello);
                if !has_changed && let Some(message) = mismatch(&local, &caller.hello) {
                    return self.handle_mismatch(engine, caller, admission, message);
                }
                if self.link.is_some() {
                    self.lose_link(engine, &LinkError::Replaced);
                }
                if admission == Admission::Discard {
                    tracing::info!(
                        ours = self.replica.generation,
                        theirs = caller.hello.generation,
                        "the replica is outdated"
                    );
                    self.discard_replica();
                }
                self.connect(engine, caller, admission);
                if has_changed
                    && self.link.is_some()
                    && let Err(error) = self.commit_drive_change(engine)
                {
                    self.lose_link(engine, &error);
                }
            }
        }
        self.publish_status(engine);
        None
    }

    fn connect(&mut self, engine: &Engine<P>, caller: PeerCaller<P>, admission: Admission) {
        let replica = (admission == Admission::Continue).then_some(ReplicaHeld {
            generation: self.replica.generation,
            epoch: self.replica.epoch,
            primary_engine_id: self.replica.primary_engine_id,
        });
        let hello = caller.hello.clone();
        let is_same_build = self.fingerprint.is_same_build(&hello.fingerprint);
        let welcome = Welcome {
            protocol: negotiate(&hello).expect("admission has checked the protocol version"),
            node: engine.spec.node.clone(),
            engine_id: engine.id,
            replica,
            kernel: is_same_build.then(|| engine.kernel.clone()),
        };
        match caller.welcome(&welcome, engine.now()) {
            Ok(link) => {
                // The peer still runs the guest, so it holds no replica.
                self.replica_holder = None;
                self.close_disks();
                if admission == Admission::Continue {
                    self.assembly
                        .expect(self.replica.generation, self.replica.epoch + 1);
                }
                engine.publish_rdma(&link);
                engine.note_established(engine.link_revisions.configured);
                engine.publish_peer(true, Some(&hello.node), Some(hello.engine_id));
                tracing::info!(
                    node = hello.node,
                    generation = hello.generation,
                    ?admission,
                    protocol = welcome.protocol,
                    "the primary is connected"
                );
                self.link = Some(Connection {
                    link,
                    generation: hello.generation,
                    engine_id: hello.engine_id,
                    node: hello.node,
                    kernel: hello.kernel,
                    sync_rejected: false,
                });
                if admission == Admission::Continue {
                    self.resend_durable();
                }
            }
            Err(error) => tracing::warn!(
                node = hello.node,
                error = report::chain(&error),
                "failed to complete the handshake with the primary"
            ),
        }
    }

    pub(super) fn serve_link(&mut self, engine: &Engine<P>) {
        let result = self.handle_frames(engine);
        if let Err(error) = result {
            self.lose_link(engine, &error);
        }
    }

    /// Sends heartbeats and closes the link if the primary times out.
    pub(super) fn maintain_link(&mut self, engine: &Engine<P>) {
        let Some(Connection { link, .. }) = &mut self.link else {
            return;
        };
        let kept = link.keep_alive(engine.now());
        engine
            .shared_status
            .record_peer_activity(link.last_received_at());
        if let Err(error) = kept {
            self.lose_link(engine, &error);
        }
    }

    fn handle_frames(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let Some(connection) = self.link.as_mut() else {
            return Ok(());
        };
        connection.link.flush(&[])?;
        // Frames received before a disconnection are still valid, so handle them before reporting the error.
        let filled = connection.link.fill();
        if matches!(filled, Ok(true)) {
            self.ingress_buffer.record_traffic(engine.now());
        }
        while self.handle_frame(engine)? {}
        filled.map(|_| ())
    }

    pub(super) fn lose_link(&mut self, engine: &Engine<P>, why: &LinkError) {
        let Some(connection) = self.link.take() else {
            return;
        };
        // Discard a partial transaction or initial sync. A complete replica remains valid.
        self.assembly.abandon();
        if !self.replica.is_complete() {
            self.discard_replica();
        }
        self.interrupt_role_reversal(&connection.node);
        self.interrupt_drive_change();
        self.interrupt_follower();
        engine.publish_peer(false, None, None);
        if !connection.sync_rejected && !matches!(why, LinkError::Replaced) {
            engine.report_error(format!(
                "the link from {} was lost: {}",
                connection.node,
                report::chain(why)
            ));
        }
        self.publish_status(engine);
    }
}
