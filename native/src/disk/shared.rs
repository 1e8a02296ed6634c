//! What is shared by all who have to do with a guest's disks: those who serve them, who makes its checkpoints, and who carries out.

use std::collections::BTreeSet;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::backlog::Backlog;
use super::carry_out::LostWrite;
use super::flash::FlashImage;
use super::store::Store;
use crate::limits::STORE_AGAIN_AFTER;
use crate::wake::Wake;

/// What a guest's writes wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// Nothing but the store.
    Through,
    /// The ack of their epoch.
    Held,
}

/// What the guest notices of a store that fails.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// What it makes of that is its own matter.
    #[error("the guest was told that {store} cannot be {what}")]
    Told {
        /// What is below its disk.
        store: String,
        /// `read` or `written`.
        what: &'static str,
        /// What the store says.
        #[source]
        source: io::Error,
    },
    /// It waits until there is some.
    #[error("the guest waits for room on {store}")]
    NoRoom {
        /// What is below its disk.
        store: String,
        /// What the store says.
        #[source]
        source: io::Error,
    },
}

/// Where everything stands.
#[derive(Debug)]
pub struct State {
    /// What writes wait for.
    pub mode: Mode,
    /// What waits.
    pub backlog: Backlog,
    /// The UEFI variables, if the guest has any.
    pub flash: Option<FlashImage>,
    /// Bytes that may wait while the guest runs.
    pub bound_bytes: usize,
    /// QEMU waits for all answers: nobody is held up.
    pub is_drained: bool,
    /// Nor while the guest is to power itself off.
    pub is_unbounded: bool,
    /// Requests on their way to a store.
    pub through: usize,
    /// When a store has refused last what is tried again until it takes it.
    pub refused_at: Option<Instant>,
    /// Why what is due was not carried out when that was tried last.
    pub lost: Option<LostWrite>,
    /// The last one that nobody has been told of.
    pub refused: Option<Refused>,
    /// Disks that have lost what was not flushed, which the guest has not heard: QEMU flushes whenever it stops the guest, and does not
    /// look what comes of it, and so does who reads for another host.
    pub unsaid: BTreeSet<usize>,
    /// The disks are gone: nobody waits any more.
    pub has_ended: bool,
}

impl State {
    /// Returns the write buffer after adding the pending changes of the UEFI variables to it.
    pub fn complete_backlog(&mut self) -> &mut Backlog {
        if let Some(flash) = &mut self.flash {
            flash.move_changes_to(&mut self.backlog);
        }
        &mut self.backlog
    }

    /// Whether a change has to wait.
    pub fn holds_up(&self) -> bool {
        match self.mode {
            Mode::Held => self.is_full() && !self.is_drained && !self.is_unbounded,
            Mode::Through => self.is_behind(),
        }
    }

    /// Whether the guest waits for what was held before.
    pub fn is_behind(&self) -> bool {
        self.mode == Mode::Through && self.backlog.next().is_some()
    }

    /// Whether the stores answer, and refuse what the guest waits for. One that hangs since does not.
    pub fn is_refused(&self) -> bool {
        (self.refused_at).is_some_and(|at| at.elapsed() < 3 * STORE_AGAIN_AFTER)
    }

    /// Whether as much waits as may.
    fn is_full(&self) -> bool {
        self.backlog.charged() >= self.bound_bytes
    }

    /// Whether the running epoch has so much that the guest would soon be held up.
    pub fn wants_checkpoint(&self) -> bool {
        self.mode == Mode::Held && self.backlog.charged_to_epoch() >= self.bound_bytes / 4
    }
}

/// The state and the stores. Whoever changes the state says so by `changed`.
#[derive(Debug)]
pub struct Shared {
    /// By the numbers of their disks.
    pub stores: Vec<Store>,
    state: Mutex<State>,
    /// Whether they are still there is to be looked at.
    in_doubt: AtomicBool,
    pub changed: Condvar,
    /// Rung when something has been carried out, or is lost, or when a checkpoint is wanted.
    pub wake: Wake,
}

impl Shared {
    /// Disks that write straight to their `stores`; see [`super::Disks::new`].
    pub fn new(stores: Vec<Store>, bound_bytes: usize, wake: Wake) -> Self {
        Self {
            state: Mutex::new(State {
                mode: Mode::Through,
                backlog: Backlog::new(stores.len()),
                flash: None,
                bound_bytes,
                is_drained: false,
                is_unbounded: false,
                through: 0,
                refused_at: None,
                lost: None,
                refused: None,
                unsaid: BTreeSet::new(),
                has_ended: false,
            }),
            stores,
            in_doubt: AtomicBool::new(false),
            changed: Condvar::new(),
            wake,
        }
    }

    /// The stores are to be looked at, or have been.
    pub fn doubt(&self, is_in_doubt: bool) {
        // Whoever waits has seen the one or the other.
        let state = self.lock();
        self.in_doubt.store(is_in_doubt, Ordering::Relaxed);
        drop(state);
        self.changed.notify_all();
    }

    /// Whether they are to be looked at.
    pub fn is_in_doubt(&self) -> bool {
        self.in_doubt.load(Ordering::Relaxed)
    }

    /// What a panic has left is looked at by nobody: the engine ends.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// So long, or until the disks are gone.
    pub fn wait_for(&self, time: Duration) {
        let waits = |state: &mut State| !state.has_ended;
        drop(self.changed.wait_timeout_while(self.lock(), time, waits));
    }

    /// Once `condition` does not hold any more, or the disks are gone.
    pub fn wait_while(&self, condition: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let waits = |state: &mut State| !state.has_ended && condition(state);
        let waited = self.changed.wait_while(self.lock(), waits);
        waited.unwrap_or_else(PoisonError::into_inner)
    }
}
