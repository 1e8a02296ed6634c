//! Starts and closes the failover journal of a guest's shared disks.

use std::path::Path;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use super::Disks;
use crate::disk::backend::lock::OtherHolders;
use crate::disk::backend::store::Store;
use crate::disk::frontend::chip;
use crate::disk::journal::{
    Journal, JournalError, JournalHandle, JournalSettings, JournaledDisk, merge,
};
use crate::disk::shared::Shared;
use crate::disk::writeback::apply::{Stores, replay_for_promotion};
use crate::disk::writeback::writes::Writes;

/// A journal and the thread that merges it.
#[derive(Debug)]
pub(super) struct Journaling {
    journal: Arc<Journal>,
    merge: JoinHandle<()>,
}

impl Disks {
    fn journaling(&self) -> MutexGuard<'_, Option<Journaling>> {
        let mut journaling = self
            .journaling
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        // Dropping a merged journal frees its memory.
        journaling.take_if(|one| one.merge.is_finished());
        journaling
    }

    /// Opens all disks. The caller closes them after a failure.
    pub(super) fn open_journaled(
        &self,
        last: &Writes,
        settings: &JournalSettings,
    ) -> Result<JournalHandle, JournalError> {
        self.store_received()?;
        let (stores, others) = (&self.shared.stores, OtherHolders::Gone);
        let numbers: Vec<_> = (0..stores.len())
            .filter(|number| stores[*number].is_shared())
            .collect();
        for store in stores {
            if !store.is_shared() {
                store.open(others)?;
            } else if let Some(why) = store.location().journal_obstacle() {
                return Err(unsupported(store, why));
            }
        }
        replay_for_promotion(stores, last, Stores::Copies)?;
        let readers = open_twins(&self.shared, &numbers, true, others)?;
        let journal = Arc::new(Journal::create(settings, readers, &numbers, last)?);
        self.await_merge(&journal, numbers.clone(), others)?;
        for (disk, number) in numbers.into_iter().enumerate() {
            let is_chip = self.chip(number).is_some();
            if is_chip && journal.delays_reads(disk) {
                return Err(unsupported(
                    &stores[number],
                    "the old primary may be changing it".into(),
                ));
            }
            let journal = Arc::clone(&journal);
            stores[number].open_on(Box::new(JournaledDisk {
                journal,
                disk,
                is_chip,
            }));
        }
        chip::load(&self.shared)?;
        Ok(JournalHandle::of(&journal))
    }

    pub(super) fn load_journal(&self, path: &Path) -> Result<JournalHandle, JournalError> {
        if let Some(one) = &*self.journaling() {
            return Ok(JournalHandle::of(&one.journal));
        }
        let Some((journal, numbers)) = Journal::load(path, &self.shared.stores)? else {
            return Ok(JournalHandle::default());
        };
        let journal = Arc::new(journal);
        // A cold boot respects the locks of other users.
        self.await_merge(&journal, numbers, OtherHolders::Live)?;
        Ok(JournalHandle::of(&journal))
    }

    /// Starts the thread that merges `journal` into the guest's disks `numbers`, once its handle permits that.
    fn await_merge(
        &self,
        journal: &Arc<Journal>,
        numbers: Vec<usize>,
        others: OtherHolders,
    ) -> Result<(), JournalError> {
        let (shared, theirs) = (Arc::clone(&self.shared), Arc::clone(journal));
        let run = move || {
            if merge(&theirs, || open_twins(&shared, &numbers, false, others)).is_some() {
                for (twin, number) in theirs.stores().iter().zip(numbers) {
                    shared.stores[number].take_backend_of(twin);
                }
                tracing::info!("merged the failover journal");
            }
        };
        let merge = thread::Builder::new()
            .name("disk-merge".to_owned())
            .spawn(run);
        *self.journaling() = Some(Journaling {
            journal: Arc::clone(journal),
            merge: merge.map_err(JournalError::Thread)?,
        });
        Ok(())
    }

    pub(super) fn is_journaling(&self) -> bool {
        self.journaling().is_some()
    }

    /// Ends the use of the journal. With `is_abandoned`, also deletes its file.
    pub(super) fn close_journal(&self, is_abandoned: bool) {
        let Some(Journaling { journal, merge }) = self.journaling().take() else {
            return;
        };
        journal.close();
        let _ = merge.join();
        if is_abandoned {
            journal.abandon();
        }
        // A backup may contain writes that the shared disks never receive.
        self.shared.lock().changes.clear();
    }
}

fn open_twins(
    shared: &Shared,
    numbers: &[usize],
    read_only: bool,
    others: OtherHolders,
) -> Result<Vec<Store>, JournalError> {
    let twins = (numbers.iter()).map(|number| shared.stores[*number].open_twin(read_only, others));
    let twins: Vec<Store> = twins.collect::<Result<_, _>>()?;
    twins.iter().try_for_each(Store::unlock)?;
    Ok(twins)
}

fn unsupported(store: &Store, why: String) -> JournalError {
    let store = store.name();
    JournalError::Unsupported { store, why }
}
