//! Takes the follower through its rollbacks. No step waits for it.
//!
//! ```text
//!            restore RAM           restore RAM again,       the disk replicas
//!            and load              discard old output       have the checkpoint
//!  Stopped ─────────────► Loading ─────────────────► Loaded ──────────────────► Running
//!     ▲                      │ invalidated              │ invalidated              │ invalidated
//!     └──────────────────────┴──────────────────────────┴──────── Stopping ◄───────┘
//! ```

use std::io;

use crate::disk::Load;
use crate::guest::{Follower, GuestError, Vm};
use crate::role::replica::Replica;
use crate::support::fault::{Fault, is_injected};
use crate::support::page_set::PageSet;
use crate::wire::CompleteTransaction;

/// Pages that one step restores. More would delay an ack.
const RESTORE_TURN_PAGES: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Stopped,
    Loading,
    Loaded,
    Running,
    Stopping,
}

/// What the follower may do in this step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Stop, and keep the state. A promotion may need it.
    Keep,
    /// Stop. RAM may be restored ahead of the next rollback.
    Wait,
    /// Roll back to the replica, but do not run, because the disk replicas lack its last epoch.
    Load,
    /// Roll back to the replica and run.
    Run,
}

pub(super) struct Driver<V> {
    pub(super) vm: Box<dyn Follower<V>>,
    /// The most disk work in the primary's current epoch.
    pub(super) disk_limit: Load,
    stage: Stage,
    /// The last load was that of the present replica, and the follower has missed nothing since.
    is_current: bool,
    /// The pages that may differ from the replica, in addition to those that the follower has changed.
    stale: PageSet,
    /// Most of RAM has been copied once, so a rollback is short.
    is_filled: bool,
}

impl<V: Vm> Driver<V> {
    pub(super) fn new(vm: Box<dyn Follower<V>>, pages: usize) -> Self {
        let mut stale = PageSet::new(pages);
        stale.fill();
        Self {
            vm,
            disk_limit: Load::default(),
            stage: Stage::Stopped,
            is_current: false,
            stale,
            is_filled: false,
        }
    }

    pub(super) fn is_filled(&self) -> bool {
        self.is_filled
    }

    /// Whether the follower runs from the present replica. Only then does its output count.
    pub(super) fn is_following(&self) -> bool {
        self.is_current && self.stage == Stage::Running
    }

    /// Whether [`Self::advance`] has work for `goal` without an event.
    pub(super) fn is_busy(&self, goal: Goal) -> bool {
        self.stage == Stage::Stopped
            && match goal {
                Goal::Keep => false,
                Goal::Wait => self.stale.count() > RESTORE_TURN_PAGES,
                Goal::Load | Goal::Run => true,
            }
    }

    /// Makes the follower stop. It runs again only after a rollback.
    pub(super) fn invalidate(&mut self) {
        self.is_current = false;
    }

    /// Stops a follower that is ahead, and waits for that. The promotion may still be refused afterwards.
    pub(super) fn stop(&mut self) -> Result<(), GuestError> {
        self.stage = Stage::Stopped;
        self.vm.stop()
    }

    /// Records the pages that `transaction` changes in the replica (I5).
    pub(super) fn note_pages(&mut self, transaction: CompleteTransaction<'_>) {
        let index = |page: u64| usize::try_from(page).expect("checked against the guest's RAM");
        for run in transaction.runs() {
            let first = index(run.first_page);
            self.stale.insert(first..first + run.pages as usize);
        }
        for delta in transaction.deltas() {
            if !is_injected(Fault::SkipCheckpointPages) {
                self.stale.insert(index(delta.page)..index(delta.page) + 1);
            }
        }
    }

    /// Moves towards `goal` as far as possible. `guest` holds the replica's RAM, and `scratch` has room for a packet.
    pub(super) fn advance(
        &mut self,
        goal: Goal,
        (guest, replica): (&V, &Replica),
        scratch: &mut [u8],
    ) -> Result<(), GuestError> {
        let is_idle = self.vm.poll()?;
        match self.stage {
            Stage::Running if !self.is_current => {
                self.vm.request_stop()?;
                self.stage = Stage::Stopping;
            }
            Stage::Loading if is_idle && self.is_current => self.finish_load(guest, scratch)?,
            Stage::Stopping | Stage::Loading | Stage::Loaded if is_idle && !self.is_current => {
                self.stage = Stage::Stopped;
            }
            _ => {}
        }
        if self.is_busy(goal) {
            self.roll_back(goal, guest, replica)?;
        }
        self.is_filled |= self.stale.count() <= RESTORE_TURN_PAGES;
        if self.stage == Stage::Loaded && goal == Goal::Run && self.vm.open_disks(guest) {
            self.vm.resume()?;
            self.stage = Stage::Running;
        }
        Ok(())
    }

    /// Restores a part of RAM. Starts the load if that was the last part.
    fn roll_back(&mut self, goal: Goal, guest: &V, replica: &Replica) -> Result<(), GuestError> {
        if goal != Goal::Wait && self.stale.count() <= RESTORE_TURN_PAGES {
            self.collect_dirty()?;
        }
        self.restore(guest, RESTORE_TURN_PAGES);
        if goal != Goal::Wait && self.stale.is_empty() {
            let captured = (replica.captured).expect("a complete replica has a capture time");
            (self.vm).request_load(&replica.device_state, captured, self.disk_limit)?;
            (self.stage, self.is_current) = (Stage::Loading, true);
        }
        Ok(())
    }

    /// The reset before a load can write to RAM. The socket can still hold output of the abandoned execution.
    fn finish_load(&mut self, guest: &V, scratch: &mut [u8]) -> Result<(), GuestError> {
        self.collect_dirty()?;
        self.restore(guest, usize::MAX);
        while !is_injected(Fault::KeepFollowerOutput)
            && self.vm.receive(scratch).map_err(network_error)?.is_some()
        {}
        self.stage = Stage::Loaded;
        Ok(())
    }

    fn collect_dirty(&mut self) -> Result<(), GuestError> {
        if is_injected(Fault::SkipFollowerPages) {
            return Ok(());
        }
        self.vm.collect_dirty(&mut self.stale)
    }

    fn restore(&mut self, guest: &V, mut limit: usize) {
        let mut from = 0;
        while limit > 0
            && let Some(run) = self.stale.next_run(from, limit)
        {
            (from, limit) = (run.end, limit - run.len());
            self.stale.remove(run.clone());
            self.vm.restore(guest, run);
        }
    }
}

pub(super) fn network_error(source: io::Error) -> GuestError {
    let step = "using the follower's network socket";
    GuestError::Call { step, source }
}
