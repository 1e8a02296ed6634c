//! Starts and stops the sender and the receiver of replicated disks.

use std::io;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use super::Disks;
use crate::disk::backend::read_errors::ReadFailures;
use crate::disk::backend::store::Store;
use crate::disk::backend::store_error::StoreError;
use crate::disk::backend::writeback_error::WritebackError;
use crate::disk::frontend::bulk_log::DiskRead;
use crate::disk::replication::bitmap::Bitmap;
use crate::disk::replication::copies::{
    DiskReplicas, Identity, ReadDone, ReplicaBitmap, Rest, Stored,
};
use crate::disk::replication::reading::Readers;
use crate::disk::replication::receiving::Receiver;
use crate::disk::replication::recorder::record_pending;
use crate::disk::replication::sending::{Sender, marked};
use crate::disk::replication::sync_points::PointExchange;
use crate::disk::writeback::writes::Writes;
use crate::limits::{COPY_STUCK_AFTER, DISK_IO_TIMEOUT};

/// The sender and receiver state of disk replication.
#[derive(Debug, Default)]
pub(super) struct Replication {
    sending: Option<Sender>,
    /// A reader thread that is stopping. The next reader joins it, so a hung disk does not block the caller.
    former: Option<JoinHandle<()>>,
    receiving: Option<Receiver>,
    readers: Option<Readers>,
    /// The error from starting a sender or receiver.
    failure: Option<io::Error>,
}

impl Disks {
    /// Secondary: opens the disk replicas in the background, as the next received write would.
    pub fn open_replicas(&self) {
        self.receiving(Receiver::open);
    }

    fn bitmap_of(&self, disk: u8) -> Option<&Bitmap> {
        self.shared.stores.get(usize::from(disk))?.marks()
    }

    fn replication(&self) -> MutexGuard<'_, Replication> {
        self.replication
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Calls `give` with the receiver, which is started if necessary.
    fn receiving(&self, give: impl FnOnce(&Receiver)) {
        let replication = &mut *self.replication();
        if let Some(former) = &replication.receiving
            && former.is_closed()
        {
            if !former.has_ended() {
                let message = "an earlier write to a local disk replica is still blocked";
                replication.failure = Some(io::Error::new(io::ErrorKind::TimedOut, message));
                return;
            }
            replication.receiving = None;
        }
        if replication.receiving.is_none() {
            match Receiver::start(&self.shared) {
                Ok(receiving) => replication.receiving = Some(receiving),
                Err(error) => replication.failure = Some(error),
            }
        }
        if let Some(receiving) = &replication.receiving {
            give(receiving);
        }
    }

    /// Stops the receiver. A hung receiver is retained so that later writers wait for it.
    pub(super) fn finish_receiving(&self, timeout: Duration) -> Result<(), WritebackError> {
        let replication = &mut *self.replication();
        replication.readers = None;
        let Some(receiving) = &mut replication.receiving else {
            return Ok(());
        };
        let closed = receiving.close(timeout);
        if closed.is_err() {
            // The disk replicas may lack writes that a backup contains.
            self.shared.lock().changes.clear();
        }
        if receiving.has_ended() {
            replication.receiving = None;
        }
        closed
    }

    /// Stores all received data. Failed writes are kept for a retry, because this may be the only copy of the guest.
    pub(super) fn store_received(&self) -> Result<(), WritebackError> {
        let no_copy = |source| {
            let store = "a disk replica".to_owned();
            WritebackError::Io { store, source }
        };
        let replication = &mut *self.replication();
        replication.readers = None;
        // Some received data was dropped.
        if let Some(error) = &replication.failure {
            return Err(no_copy(io::Error::new(error.kind(), error.to_string())));
        }
        if let Some(receiving) = &mut replication.receiving {
            receiving.retry().map_err(no_copy)?;
            receiving.close(DISK_IO_TIMEOUT)?;
            replication.receiving = None;
        }
        Ok(())
    }
}

impl DiskReplicas for Disks {
    fn copies(&self) -> usize {
        marked(&self.shared.stores).count()
    }

    fn record_boot(&self) -> Result<(), StoreError> {
        for store in &self.shared.stores {
            let recorded = store.marks().map_or(Ok(()), Bitmap::record_boot);
            recorded.map_err(|error| StoreError::Open {
                store: store.name(),
                source: io::Error::other(error),
            })?;
        }
        Ok(())
    }

    fn marks(&self) -> Vec<ReplicaBitmap> {
        // The dirty bitmaps cover any write that failed.
        let _ = self.finish_receiving(COPY_STUCK_AFTER);
        self.replication().failure = None;
        self.shared.stores.iter().for_each(Store::mark_failed_reads);
        let stores = self.shared.stores.iter().zip(0..);
        let copies = stores.filter_map(|(store, disk)| Some((store, store.marks()?, disk)));
        copies
            .map(|(store, marks, disk)| ReplicaBitmap {
                // The bits come first, because a point that is recorded meanwhile removes some.
                marks: marks.to_bytes_for(store.bytes()),
                copy: Identity {
                    disk,
                    id: marks.copy().id,
                    points: marks.points(),
                    has_boots: true,
                },
            })
            .collect()
    }

    fn send(&self, theirs: Vec<ReplicaBitmap>) {
        let replication = &mut *self.replication();
        let former = replication.former.take();
        match Sender::start(&self.shared, theirs, former) {
            Ok(sending) => replication.sending = Some(sending),
            Err(error) => replication.failure = Some(error),
        }
    }

    fn begun(&self) -> Option<Vec<Identity>> {
        self.replication().sending.as_ref()?.begun()
    }

    fn next(&self) -> Option<Arc<Writes>> {
        self.replication().sending.as_ref()?.next()
    }

    fn rest(&self, most: Duration) -> io::Result<Rest> {
        match &self.replication().sending {
            Some(sending) => sending.rest(most),
            None => Ok(Rest::Nothing),
        }
    }

    fn unsent_bytes(&self) -> Option<u64> {
        match &self.replication().sending {
            Some(sending) => sending.unsent_bytes(),
            None => (self.copies() == 0).then_some(0),
        }
    }

    fn unconfirmed_bytes(&self) -> u64 {
        (self.replication().sending.as_ref()).map_or(0, Sender::unconfirmed_bytes)
    }

    fn unreadable(&self) -> Option<io::Error> {
        let replication = &mut *self.replication();
        let failure = replication.failure.take();
        failure.or_else(|| replication.sending.as_ref()?.failure())
    }

    fn confirm(&self) {
        if let Some(sending) = &self.replication().sending {
            sending.confirm();
        }
    }

    fn end_sending(&self) {
        let replication = &mut *self.replication();
        if let Some(sending) = replication.sending.take() {
            replication.former = Some(sending.end());
        }
        replication.failure = None;
    }

    fn mark_clean(&self) {
        marked(&self.shared.stores).for_each(Bitmap::mark_clean);
    }

    fn advance_points(&self) -> bool {
        let mut has_advanced = false;
        for marks in marked(&self.shared.stores) {
            has_advanced |= marks.with_exchange(PointExchange::advance);
        }
        if has_advanced {
            record_pending(&self.shared);
        }
        has_advanced
    }

    fn take_unsent_point(&self) -> Option<(u8, u64)> {
        let mut stores = self.shared.stores.iter().zip(0..);
        stores.find_map(|(store, disk)| {
            Some((
                disk,
                store.marks()?.with_exchange(PointExchange::take_unsent)?,
            ))
        })
    }

    fn note_point_answer(&self, disk: u8, point: u64) {
        if let Some(marks) = self.bitmap_of(disk) {
            marks.with_exchange(|exchange| exchange.note_answer(point));
        }
    }

    fn accept_point(&self, disk: u8, point: u64) {
        let marks = self.bitmap_of(disk);
        if marks.is_some_and(|marks| marks.with_exchange(|exchange| exchange.accept(point))) {
            record_pending(&self.shared);
        }
    }

    fn receive(&self, copies: Vec<Identity>) {
        self.receiving(|receiving| receiving.receive(copies));
    }

    fn queue_batch(&self, parts: Writes) {
        self.receiving(|receiving| receiving.queue_batch(parts));
    }

    fn queue_epoch(&self, epoch: u64, writes: &Arc<Writes>) {
        let writes = Arc::clone(writes);
        self.receiving(|receiving| receiving.queue_epoch(epoch, writes));
    }

    fn queue_read(&self, read: DiskRead, done: ReadDone) {
        let readers = &mut self.replication().readers;
        readers
            .get_or_insert_with(|| Readers::start(&self.shared))
            .queue(read, done);
    }

    fn take_read_failures(&self) -> ReadFailures {
        let mut failures = ReadFailures::default();
        let readers = &mut self.replication().readers;
        if (readers.as_mut()).is_some_and(|readers| readers.take_stall(DISK_IO_TIMEOUT)) {
            let seconds = DISK_IO_TIMEOUT.as_secs();
            failures.count = 1;
            failures.message = Some(format!(
                "a read of a replicated disk has stalled for {seconds} s"
            ));
        }
        for store in &self.shared.stores {
            store.report_read_errors(&mut failures);
        }
        failures
    }

    fn stored(&self) -> Result<Stored, WritebackError> {
        let replication = &mut *self.replication();
        if let Some(source) = replication.failure.take() {
            let store = "a disk replica".to_owned();
            return Err(WritebackError::Io { store, source });
        }
        match &replication.receiving {
            Some(receiving) => receiving.stored(),
            None => Ok(Stored::default()),
        }
    }
}
