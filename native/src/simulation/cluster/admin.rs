//! Random administrator actions and invalid commands.

use super::{Cluster, hot_promote};
use crate::checkpoint::{Commit, Flush, SyncMode, TuningChange};
use crate::control::{Command, State};
use crate::spec::{LinkSettings, UserLimits};

impl Cluster {
    /// Issues a random command, as an administrator or a degraded cluster might.
    pub(in crate::simulation) fn random_command(&mut self) {
        if self.world.one_in(2) && self.take_over() {
            return;
        }
        if let Some(owner) = self
            .owner
            .filter(|_| self.is_demoting() && self.world.one_in(4))
        {
            // Stop the switchover target, which may or may not have received the guest yet.
            return if self.has_outdate_notice() {
                self.enter_solo(owner, self.generation + 1, None);
            } else {
                self.order(self.another(owner), Command::Stop {});
            };
        }
        if self.is_waiting() {
            return;
        }
        let Some(owner) = self.owner else {
            return self.maybe_recover();
        };
        if self.state(owner) == Some(State::Frozen) && self.world.one_in(4) {
            return self.run_unprotected(owner);
        }
        let other = self.another(owner);
        match self.world.below(18) {
            0..=2 => {
                let timeout_ms = [0, 40, 2000, 20_000][self.world.below(4)];
                self.demote(owner, timeout_ms);
            }
            // A secondary that stops cleanly sends an outdate notice.
            3 => self.order(other, Command::Stop {}),
            4 => {
                self.order(owner, Command::Stop {});
            }
            5..=7 if self.outdated == Some(owner) => {
                self.outdated = None;
                self.enter_solo(owner, self.generation + 1, None);
            }
            8..=9 => self.configure(owner),
            // The engine must reject commands that are invalid in its state.
            10 => self.enter_solo(owner, self.generation + 1, None),
            14 => self.enter_solo(owner, 0, None),
            11 if self.state(other) == Some(State::Empty) && self.is_disconnected(other) => {
                self.order(other, hot_promote(self.generation, None));
                // If the engine accepts the command, the oracle detects a second guest.
                self.pending.clear();
            }
            16 if self.state(other) == Some(State::InSync) => {
                self.order(other, hot_promote(self.generation + 1, Some(0)));
                self.pending.clear();
            }
            12 => self.demote(other, 0),
            17 => self.order(owner, Command::AvoidPeer {}),
            15 => {
                // Terminate the guest as unhealthy, or run a health check.
                let commands = [Command::EndGuest {}, Command::CheckGuest {}];
                let order = commands[self.world.below(2)].clone();
                if let (Command::EndGuest {}, Some(timeline)) = (&order, self.timeline(owner)) {
                    self.world.oracle.borrow_mut().offer_end(timeline);
                }
                self.order(owner, order);
            }
            13 if self.state(owner) == Some(State::Frozen) => {
                // The peer wins the fencing race.
                self.crash(owner);
            }
            _ => self.maybe_recover(),
        }
    }

    /// Changes the guest's medium. The cluster does not wait for the reply, because an operator sends this command.
    pub(in crate::simulation) fn change_medium(&mut self) {
        let Some(engine) = self.owner.and_then(|owner| self.nodes[owner].as_ref()) else {
            return;
        };
        let number = self.world.below(4);
        let command = Command::ChangeMedium {
            name: "sda".to_owned(),
            path: (number > 0).then(|| format!("/{number}.iso").into()),
            force: false,
        };
        self.commands += 1;
        (self.world).trace(|| format!("n{} ← {command:?}", engine.number));
        engine.order(self.commands, command);
    }

    /// Ends every avoidance. The simulated hosts stall too often to pass a series of probes.
    pub(in crate::simulation) fn accept_peers(&mut self) {
        if let Some(owner) = self.owner {
            self.order(owner, Command::AcceptPeers {});
        }
    }

    fn maybe_recover(&mut self) {
        if !self.world.one_in(3) {
            self.recover();
        }
    }

    fn is_disconnected(&self, node: usize) -> bool {
        let engine = self.nodes[node].as_ref();
        engine.is_some_and(|engine| !engine.is_connected_secondary())
    }

    fn configure(&mut self, node: usize) {
        let mut tuning = self.world.with_rng(|rng| TuningChange {
            commit: Some([Commit::Pipelined, Commit::Sync][rng.usize(0..2)]),
            sync_mode: Some(
                [SyncMode::Event, SyncMode::Interval, SyncMode::Adaptive][rng.usize(0..3)],
            ),
            freeze_timeout_ms: Some([0, 1, 300, 5000][rng.usize(0..4)]),
            flush: Some([Flush::Strict, Flush::Memory][rng.usize(0..2)]),
            references: Some(!self.commands.is_multiple_of(4)),
            ..TuningChange::default()
        });
        if self.world.compare.is_some() {
            tuning.flush = None;
            if !self.world.one_in(5) {
                tuning.sync_mode = Some(SyncMode::Compare);
            }
            self.order(self.another(node), Command::Configure { tuning });
        }
        self.order(node, Command::Configure { tuning });
        self.reconfigure(self.world.below(self.world.nodes));
    }

    /// Resizes the output buffer and makes the primary replace its link.
    fn reconfigure(&mut self, node: usize) {
        let Some(spec) = self.nodes[node].as_ref().map(|node| node.spec().clone()) else {
            return;
        };
        let limits = UserLimits {
            hold_bytes: [65_536, 1 << 20][self.world.below(2)],
            ..spec.limits
        };
        self.order(node, Command::SetLimits { limits });
        let link = LinkSettings {
            listen: spec.listen,
            peers: spec.peers,
            transport: spec.transport,
            rdma: spec.rdma,
            key_replaced: true,
        };
        self.order(node, Command::SetLink { link });
    }
}
