//! A host or its disk alone returns from a snapshot. Clocks step, and files lose their times.
//!
//! The disk model checks the sync points, the list of boots and the sample. This model only assumes their result. A host knows
//! that it is behind its peer if the two have replicated since the snapshot. It knows that its disk alone has gone back once its
//! engine has started.

use super::Cluster;
use super::action::Action;
use super::guard::Guard;
use super::state::{Cib, Engine, Host, Node, State, era_of, other};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Snapshot {
    node: Node,
    host: Host,
    cib: Cib,
}

/// Whether the disk matches the records of its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DiskState {
    Intact,
    /// The disk has gone back, and no engine has started since.
    Unnoticed,
    /// `is_rolled_back` in `DISK.marks`.
    RolledBack,
}

impl Host {
    /// A guest that runs on a copy that is behind writes data that the peer lacks.
    pub fn note_run(&mut self) {
        self.has_run_since |= self.is_behind;
        self.has_unique_data |= self.is_behind;
    }

    /// A resync or `kemari invalidate` leaves one history.
    pub fn forget_rollback(&mut self) {
        (self.is_behind, self.has_run_since) = (false, false);
    }
}

impl Cluster {
    pub fn is_replicating(state: &State) -> bool {
        state.connected
            && (state.hosts.iter()).any(|host| matches!(host.engine, Engine::InSync { .. }))
    }

    pub fn take_snapshot(state: &mut State, node: Node) {
        state.snapshot = Some(Snapshot {
            node,
            host: state.hosts[node],
            cib: state.cib[node],
        });
    }

    /// A running guest writes at once, which is the worst case.
    pub fn age_snapshot(state: &mut State) {
        let is_replicating = Self::is_replicating(state);
        let has_written = state.hosts.iter().any(|host| host.engine.releases());
        if let Some(Snapshot { host, .. }) = &mut state.snapshot {
            host.is_behind |= is_replicating;
            host.current &= !has_written;
        }
    }

    /// The peer must have a current copy. No protocol keeps the writes if the operator destroys the only one.
    pub fn rollback_of(state: &State, node: Node) -> Option<Action> {
        let is_possible = state.snapshot.is_some_and(|snapshot| snapshot.node == node)
            && !state.hosts[node].powered
            && state.hosts[other(node)].current;
        is_possible.then_some(Action::RollBack { node })
    }

    pub fn roll_back(state: &mut State, node: Node) -> Option<()> {
        let Snapshot { host: old, cib, .. } = state.snapshot.take()?;
        state.hosts[node] = Host {
            persisted: old.persisted,
            forced_boot: old.forced_boot,
            current: old.current,
            is_behind: old.is_behind,
            ..state.hosts[node]
        };
        state.cib[node].epoch = 0;
        state.cib[node].constraint = cib.constraint.map(|mut constraint| {
            constraint.nonce_is_current = false;
            constraint
        });
        Some(())
    }

    /// This can destroy the only current copy. Neither node may then boot the guest without the operator.
    pub fn disk_rollback_of(state: &State, node: Node) -> Option<Action> {
        let has_changed = |snapshot: Snapshot| snapshot.node == node && !snapshot.host.current;
        let is_possible = state.snapshot.is_some_and(has_changed) && !state.hosts[node].powered;
        is_possible.then_some(Action::RollBackDisk { node })
    }

    pub fn roll_back_disk(state: &mut State, node: Node) -> Option<()> {
        state.snapshot.take()?;
        let host = &mut state.hosts[node];
        (host.current, host.disk) = (false, DiskState::Unnoticed);
        Some(())
    }

    pub fn compare_sample(&self, host: &mut Host) {
        if host.disk == DiskState::Unnoticed && self.has_guard(Guard::SampleAtStart) {
            host.disk = DiskState::RolledBack;
        }
    }

    /// Whether `node` sees that its copy has gone back in time.
    pub fn sees_rollback(&self, state: &State, node: Node) -> bool {
        let is_rolled_back = state.hosts[node].disk == DiskState::RolledBack
            && self.has_guard(Guard::RolledBackDoesNotBoot);
        is_rolled_back || self.is_seen_behind(state, node)
    }

    /// Whether `node` is behind, but seems to have run the guest since.
    pub fn needs_choice(&self, state: &State, node: Node) -> bool {
        let host = &state.hosts[node];
        let has_run_since = if self.has_guard(Guard::BootsShowRun) {
            host.has_run_since
        } else {
            let is_point_ahead =
                state.has_clock_stepped && !self.has_guard(Guard::PointsAreCounters);
            (host.has_run_since || host.has_lost_file_times) && !is_point_ahead
        };
        self.has_guard(Guard::ChoiceAfterLoneBoot)
            && self.is_seen_behind(state, node)
            && has_run_since
    }

    /// Whether both nodes see that the peer of `node` has later writes.
    fn is_seen_behind(&self, state: &State, node: Node) -> bool {
        let era = |node: Node| era_of(state.hosts[node].persisted.generation);
        self.has_guard(Guard::BehindDoesNotBoot)
            && state.are_members()
            && state.hosts[node].is_behind
            && era(node) == era(other(node))
    }

    /// The operator chooses the newer copy if its node cannot boot by itself.
    pub fn rollback_remedy(&self, state: &State, node: Node) -> Option<Action> {
        let is_due = Self::are_at_rest(state)
            && self.sees_rollback(state, other(node))
            && !self.may_start_cold(state, node);
        is_due.then_some(Action::ForceBoot { node })
    }
}
