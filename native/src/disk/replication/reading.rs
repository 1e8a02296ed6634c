//! Reads from the secondary's disk replicas in the background, for the window of references.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use super::copies::ReadDone;
use crate::disk::backend::activity::Activity;
use crate::disk::backend::buffer::Buffer;
use crate::disk::frontend::bulk_log::DiskRead;
use crate::disk::shared::Shared;
use crate::limits::DISK_WRITERS;
use crate::sys::affinity;

/// The reader threads. They end once this is dropped, and start no further read. Nothing waits for them.
#[derive(Debug)]
pub struct Readers {
    queue: mpsc::Sender<(DiskRead, ReadDone)>,
    is_stopped: Arc<AtomicBool>,
    /// Separate from that of the backends, in which a completed read would hide a hung write.
    activity: Arc<Activity>,
    is_stall_reported: bool,
}

impl Readers {
    /// Starts as many threads as write an epoch.
    pub fn start(disks: &Arc<Shared>) -> Self {
        let (queue, reads) = mpsc::channel::<(DiskRead, ReadDone)>();
        let (reads, is_stopped) = (Arc::new(Mutex::new(reads)), Arc::<AtomicBool>::default());
        let activity = Arc::<Activity>::default();
        for _ in 0..DISK_WRITERS {
            let activity = activity.clone();
            let (reads, is_stopped, disks) = (reads.clone(), is_stopped.clone(), disks.clone());
            let next = move || reads.lock().unwrap_or_else(PoisonError::into_inner).recv();
            let builder = thread::Builder::new().name("disk-reads".to_owned());
            // Without any thread, each read fails.
            let _ = builder.spawn(move || {
                affinity::leave_isolation();
                while let Ok((request, done)) = next()
                    && !is_stopped.load(Ordering::Relaxed)
                {
                    done(activity.count(|| read(&disks, &request)));
                    disks.wake.signal();
                }
            });
        }
        Self {
            queue,
            is_stopped,
            activity,
            is_stall_reported: false,
        }
    }

    /// Returns true once for each stall that lasts for `timeout`.
    pub fn take_stall(&mut self, timeout: Duration) -> bool {
        let is_stalled = self.activity.stalled_for() >= timeout;
        !std::mem::replace(&mut self.is_stall_reported, is_stalled) && is_stalled
    }

    /// See [`crate::disk::DiskReplicas::queue_read`].
    pub fn queue(&self, request: DiskRead, done: ReadDone) {
        if let Err(mpsc::SendError((_, done))) = self.queue.send((request, done)) {
            done(None);
        }
    }
}

impl Drop for Readers {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

fn read(disks: &Shared, DiskRead { disk, range }: &DiskRead) -> Option<Bytes> {
    let store = disks.stores.get(*disk)?;
    if store.marks().is_none() || range.end > store.bytes() {
        return None;
    }
    let mut buffer = Buffer::for_write(usize::try_from(range.end - range.start).ok()?);
    // The store records an error of the disk.
    store.read_in_background(range.start, &mut buffer).ok()?;
    Some(Bytes::from_owner(buffer))
}
