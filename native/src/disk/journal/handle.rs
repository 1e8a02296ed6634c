//! The control thread's access to a journal. It must not depend on the data thread, which may be waiting in QEMU for a request
//! that the journal holds.

use std::sync::{Arc, Weak};

use serde::{Deserialize, Serialize};

use super::state::{Journal, Phase, State};

/// The phase of a journal, as the status shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum JournalState {
    /// The old primary is not known to be fenced.
    Waiting,
    /// The writes are on their way to the shared disks.
    Merging,
}

/// A journal that is not merged yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JournalStatus {
    /// The phase.
    pub state: JournalState,
    /// The size of the writes.
    pub bytes: u64,
    /// From this size on, the guest's writes wait for the fencing.
    pub limit_bytes: u64,
    /// The batches of writes whose merge has not begun.
    pub pending_batches: u64,
    /// The failure of an operation that is being retried.
    pub error: Option<String>,
}

/// Refers to a journal without keeping it open. The default refers to none.
#[derive(Debug, Clone, Default)]
pub struct JournalHandle(Weak<Journal>);

impl JournalHandle {
    pub(in crate::disk) fn of(journal: &Arc<Journal>) -> Self {
        Self(Arc::downgrade(journal))
    }

    /// Returns `None` once the journal is merged or closed.
    pub fn status(&self) -> Option<JournalStatus> {
        let journal = self.0.upgrade()?;
        let state = journal.lock();
        (state.phase != Phase::Closed).then(|| JournalStatus {
            state: match state.phase {
                Phase::Waiting => JournalState::Waiting,
                _ => JournalState::Merging,
            },
            bytes: state.log.bytes() as u64,
            limit_bytes: state.limit_bytes,
            pending_batches: state.log.closed.len() as u64,
            error: state.error.clone(),
        })
    }

    /// Raises the size limit. The file reserves no further space.
    pub fn raise_limit(&self, limit_bytes: u64) {
        self.change_limits(|state| {
            state.limit_bytes = state.limit_bytes.max(limit_bytes);
            state.max_bytes = state.max_bytes.max(limit_bytes.saturating_mul(2));
        });
    }

    /// Gives the guest half of the room that is left for the merge. It can neither pause nor shut down while a write waits.
    pub fn make_room(&self) {
        self.change_limits(|state| state.limit_bytes = state.limit_bytes.midpoint(state.max_bytes));
    }

    fn change_limits(&self, change: impl FnOnce(&mut State)) {
        if let Some(journal) = self.0.upgrade() {
            change(&mut journal.lock());
            journal.changed.notify_all();
        }
    }

    /// Starts the merge. No other host may write to the shared disks any more. Returns false unless the journal was waiting.
    pub fn start_merge(&self) -> bool {
        (self.0.upgrade()).is_some_and(|journal| journal.advance(Phase::Opening))
    }
}
