//! Writes a journal to the shared disks, while the guest may still add to it.

use std::sync::{Arc, PoisonError};

use super::error::JournalError;
use super::file;
use super::record::Record;
use super::state::{Journal, Phase};
use crate::disk::backend::store::Store;
use crate::disk::writeback::apply::{Stores, apply, replay_for_promotion};
use crate::disk::writeback::writes::Writes;

/// Waits for the permission to merge `journal`, then merges and deletes it. `open` opens the disks for writing. Failures are
/// retried. Returns `None` if the journal was closed first.
pub fn merge(journal: &Journal, open: impl Fn() -> Result<Vec<Store>, JournalError>) -> Option<()> {
    let state = journal.wait_while(|state| state.phase == Phase::Waiting);
    if state.phase == Phase::Closed {
        return None;
    }
    tracing::info!(bytes = state.log.bytes(), "merging the failover journal");
    drop(state);
    let mut stores = journal
        .stores
        .write()
        .unwrap_or_else(PoisonError::into_inner);
    // A storage server may limit its clients, and a reader's metadata is about to become stale.
    stores.clear();
    *stores = journal.retry(&open)?;
    drop(stores);
    journal.advance(Phase::Merging);

    // The old primary, or a merge before a crash, has written a part of the first batch.
    let mut is_partly_written = true;
    let mut interrupted = journal.lock().log.begun.clone();
    while let Some(batch) = interrupted.take().or_else(|| begin_next(journal)) {
        journal.retry(|| journal.sync())?;
        journal.retry(|| {
            let stores = journal.stores();
            if std::mem::replace(&mut is_partly_written, true) {
                Ok(replay_for_promotion(&stores, &batch, Stores::Shared)?)
            } else {
                Ok(apply(&stores, &batch, Stores::Shared)?)
            }
        })?;
        is_partly_written = false;
        journal.lock().credit += 1;
        journal.changed.notify_all();
    }
    if journal.lock().phase == Phase::Closed {
        return None;
    }
    // A journal that returned after a crash would overwrite the writes that follow.
    journal.retry(|| file::delete(&journal.path))?;
    journal.advance(Phase::Merged);
    Some(())
}

/// Records that the merge of the next batch begins. Blocks the guest's writes when it reaches the open batch.
fn begin_next(journal: &Journal) -> Option<Arc<Writes>> {
    let mut state = journal.lock();
    if state.log.closed.is_empty() && state.phase == Phase::Merging {
        state.phase = Phase::Finishing;
        state.append(Record::Cut);
    }
    if state.log.closed.is_empty() || state.phase == Phase::Closed {
        return None;
    }
    state.append(Record::Merging);
    state.log.begun.clone()
}
