//! The start and the end of a link.

use super::machine::handle_mismatch;
use super::{Connection, Engine, Fatal, Ports, Secondary};
use crate::guest::{Devices, Start, Vm};
use crate::link::LinkError;
use crate::role::PeerCaller;
use crate::role::admission::{Admission, LocalIdentity, admit, mismatch};
use crate::support::report;
use crate::wire::{Welcome, negotiate};

impl<P: Ports> Secondary<P> {
    /// Starts QEMU in incoming mode and handles the pending connection, if there is one.
    ///
    /// # Errors
    /// If QEMU fails to start.
    pub fn start(engine: &Engine<P>, caller: Option<PeerCaller<P>>) -> Result<Self, Fatal> {
        Self::with_guest(engine, engine.start_guest(Start::Incoming)?, caller)
    }

    /// Like [`Self::new`], and handles the pending connection, if there is one.
    ///
    /// # Errors
    /// If the files that the guest boots from cannot be read.
    pub fn with_guest(
        engine: &Engine<P>,
        guest: P::Vm,
        caller: Option<PeerCaller<P>>,
    ) -> Result<Self, Fatal> {
        let mut secondary = Self::new(engine, guest)?;
        if let Some(caller) = caller {
            // If QEMU must restart once more, the connection closes and the primary redials.
            drop(secondary.handle_connection(engine, caller));
        }
        Ok(secondary)
    }

    /// Accepts or refuses a primary. Returns the connection if QEMU must restart first.
    pub(super) fn handle_connection(
        &mut self,
        engine: &Engine<P>,
        caller: PeerCaller<P>,
    ) -> Option<PeerCaller<P>> {
        let local = LocalIdentity::of(&engine.spec, &self.fingerprint, self.guest.cpu());
        let admitted = admit(
            &local,
            &self.replica,
            engine.outdated_through,
            &engine.accepted_generations,
            &caller.hello,
        );
        let (generation, now) = (caller.hello.generation, engine.now());
        let revise = |admission| match self.resync_request {
            Some(request) => request.admit(admission, generation, now),
            None => Ok(admission),
        };
        match admitted.and_then(revise) {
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
                let has_changed = admission == Admission::Continue
                    && self.drive_changes.has_prepared(&caller.hello);
                if !has_changed && let Some(message) = mismatch(&local, &caller.hello) {
                    let (own, refusals) = (&self.fingerprint, &mut self.refusals);
                    return handle_mismatch(engine, own, refusals, caller, admission, message);
                }
                self.close_link(engine, Some(&LinkError::Replaced));
                if admission == Admission::Discard {
                    tracing::info!(
                        ours = self.replica.generation,
                        theirs = caller.hello.generation,
                        "the replica is outdated"
                    );
                    self.outdate_replica();
                }
                self.connect(engine, caller, admission);
                if has_changed && self.peer.is_connected() {
                    let committed = self.commit_drive_change(engine);
                    self.settle(engine, committed);
                }
            }
        }
        self.publish_status(engine);
        None
    }

    fn connect(&mut self, engine: &Engine<P>, caller: PeerCaller<P>, admission: Admission) {
        let base = self.replica.held();
        let hello = caller.hello.clone();
        let is_same_build = self.fingerprint.is_same_build(&hello.fingerprint);
        let welcome = Welcome {
            protocol: negotiate(&hello).expect("admission has checked the protocol version"),
            node: engine.spec.node.clone(),
            engine_id: engine.id,
            replica: base.filter(|_| admission == Admission::Continue),
            base,
            kernel: is_same_build.then(|| engine.kernel.clone()),
        };
        match caller.welcome(&welcome, engine.now()) {
            Ok(link) => {
                // The peer still runs the guest, so it holds no replica.
                self.role_reversal.holder = None;
                self.resync_request = None;
                self.disks.close(self.guest.disks());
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
                self.peer.connection = Some(Connection {
                    link,
                    generation: hello.generation,
                    engine_id: hello.engine_id,
                    node: hello.node,
                    kernel: hello.kernel,
                    sync_rejected: false,
                    is_silent: false,
                });
                if admission == Admission::Continue {
                    (self.disks).repeat_report(self.replica.generation, &mut self.peer);
                }
            }
            Err(error) => tracing::warn!(
                node = hello.node,
                error = report::chain(&error),
                "failed to complete the handshake with the primary"
            ),
        }
    }

    /// Closes the link if the `outcome` of a part's work is a failure.
    pub(super) fn settle(&mut self, engine: &Engine<P>, outcome: Result<(), LinkError>) {
        if let Err(error) = outcome {
            self.close_link(engine, Some(&error));
        }
    }

    /// Ends the link and the operations in progress. Nothing else does while this role lasts. A promotion gives no reason `why`.
    pub(super) fn close_link(&mut self, engine: &Engine<P>, why: Option<&LinkError>) {
        let Some(connection) = self.peer.connection.take() else {
            return;
        };
        // Discard a partial transaction or initial sync. A complete replica remains valid.
        self.assembly.abandon();
        self.references.lose_link();
        if !self.replica.is_complete() {
            self.discard_replica();
        }
        (self.role_reversal).lose_link(&self.replica, &connection.node);
        (self.drive_changes).lose_link(&mut self.guest, &mut self.assembly);
        self.comparison.interrupt();
        engine.publish_peer(false, None, None);
        let Some(why) = why else {
            return;
        };
        if !connection.sync_rejected && !matches!(why, LinkError::Replaced) {
            let (node, why) = (&connection.node, report::chain(why));
            engine.report_replication_error(format!("the link from {node} was lost: {why}"));
        }
        self.publish_status(engine);
    }
}
