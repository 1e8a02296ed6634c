//! Starts, merges and closes the failover journal of a guest's shared disks.

use std::path::Path;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use super::Disks;
use crate::disk::backend::lock::OtherHolders;
use crate::disk::backend::store::Store;
use crate::disk::frontend::chip;
use crate::disk::journal::{
    Journal, JournalError, JournalSettings, JournalStatus, JournaledDisk, merge,
};
use crate::disk::shared::Shared;
use crate::disk::writeback::apply::{Stores, replay_for_promotion};
use crate::disk::writeback::writes::Writes;

/// A journal in use.
#[derive(Debug)]
pub(super) struct Journaling {
    journal: Arc<Journal>,
    /// The guest's number of each disk of the journal.
    numbers: Vec<usize>,
    /// A cold boot respects the locks of other users.
    others: OtherHolders,
    merge: Option<JoinHandle<()>>,
}

impl Disks {
    fn journaling(&self) -> MutexGuard<'_, Option<Journaling>> {
        let mut journaling = self
            .journaling
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        // Dropping the journal frees its memory.
        journaling.take_if(|one| one.merge.as_ref().is_some_and(JoinHandle::is_finished));
        journaling
    }

    /// Opens all disks. The caller closes them after a failure.
    pub(super) fn open_journaled(
        &self,
        last: &Writes,
        settings: &JournalSettings,
    ) -> Result<(), JournalError> {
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
        *self.journaling() = Some(Journaling {
            journal: Arc::clone(&journal),
            numbers: numbers.clone(),
            others,
            merge: None,
        });
        for (disk, number) in numbers.into_iter().enumerate() {
            if journal.delays_reads(disk) && self.chip(number).is_some() {
                return Err(unsupported(
                    &stores[number],
                    "the old primary may be changing it".into(),
                ));
            }
            let journal = Arc::clone(&journal);
            stores[number].open_on(Box::new(JournaledDisk { journal, disk }));
        }
        Ok(chip::load(&self.shared)?)
    }

    pub(super) fn journal_status(&self) -> Option<JournalStatus> {
        Some(self.journaling().as_ref()?.journal.status())
    }

    pub(super) fn start_merge(&self, left_at: Option<&Path>) -> Result<(), JournalError> {
        let mut journaling = self.journaling();
        if let (None, Some(path)) = (&*journaling, left_at) {
            *journaling =
                Journal::load(path, &self.shared.stores)?.map(|(journal, numbers)| Journaling {
                    journal: Arc::new(journal),
                    numbers,
                    others: OtherHolders::Live,
                    merge: None,
                });
        }
        let Some(one) = journaling.as_mut().filter(|one| one.merge.is_none()) else {
            return Ok(());
        };
        let (shared, journal) = (Arc::clone(&self.shared), Arc::clone(&one.journal));
        let (numbers, others) = (one.numbers.clone(), one.others);
        tracing::info!(
            bytes = journal.status().bytes,
            "merging the failover journal"
        );
        let run = move || {
            if merge(&journal, || open_twins(&shared, &numbers, false, others)).is_some() {
                for (twin, number) in journal.stores().iter().zip(numbers) {
                    shared.stores[number].take_backend_of(twin);
                }
                tracing::info!("merged the failover journal");
            }
        };
        let spawned = thread::Builder::new()
            .name("disk-merge".to_owned())
            .spawn(run);
        // The supervisor repeats its command while the journal waits.
        one.merge =
            (spawned.inspect_err(|error| tracing::warn!(%error, "failed to start the merge"))).ok();
        Ok(())
    }

    /// Ends the use of the journal. With `is_abandoned`, also deletes its file.
    pub(super) fn close_journal(&self, is_abandoned: bool) {
        let Some(Journaling { journal, merge, .. }) = self.journaling().take() else {
            return;
        };
        journal.close();
        if let Some(merge) = merge {
            let _ = merge.join();
        }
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
    Ok(twins.collect::<Result<_, _>>()?)
}

fn unsupported(store: &Store, why: String) -> JournalError {
    let store = store.name();
    JournalError::Unsupported { store, why }
}
