//! The thread that resolves QEMU's page faults. QEMU cannot stop a vCPU that is blocked in a fault. This thread must
//! therefore be separate from the thread that pauses the guest, and must not wait for that pause.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::TrackerError;
use super::ram_lock::{Cooled, RamLock};
use crate::support::wake::Wake;

/// Cooling chunks may use at most 1/N of a CPU.
const COOLING_SHARE: u32 = 4;
/// If no chunk is idle, the next attempt follows after this many collections. A chunk needs many more to become idle.
const IDLE_RETRY_COLLECTIONS: u32 = 10;
/// The bounds of that delay.
const IDLE_RETRY_MIN: Duration = Duration::from_millis(50);
const IDLE_RETRY_MAX: Duration = Duration::from_secs(1);
/// Retry delay if a capture prevents cooling. Most captures are shorter.
const AFTER_CAPTURE: Duration = Duration::from_millis(2);

/// Owns the thread and stops it on drop.
#[derive(Debug)]
pub(super) struct FaultHandler {
    stop: Wake,
    thread: Option<JoinHandle<()>>,
}

impl FaultHandler {
    /// Starts the thread of the page-table tracker. `faults` is readable while a write fault is pending.
    pub(super) fn start(ram_lock: Arc<RamLock>, faults: OwnedFd) -> io::Result<Self> {
        Self::spawn(move |stop| run(&ram_lock, &faults, stop))
    }

    /// Starts a thread that runs `handle`, which must return when its argument is signalled.
    pub(super) fn spawn(handle: impl FnOnce(&Wake) + Send + 'static) -> io::Result<Self> {
        let stop = Wake::new()?;
        let stop_signal = stop.clone();
        let thread = thread::Builder::new()
            .name("first-writes".to_owned())
            .spawn(move || {
                // Each fault blocks a vCPU, so raise the priority. A failure only adds scheduling latency.
                let _ = rustix::process::nice(-10);
                handle(&stop_signal);
            })?;
        Ok(Self {
            stop,
            thread: Some(thread),
        })
    }
}

impl Drop for FaultHandler {
    fn drop(&mut self) {
        self.stop.signal();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn run(ram_lock: &RamLock, faults: &OwnedFd, stop: &Wake) {
    let mut next_cooling = Instant::now();
    loop {
        let left = next_cooling.saturating_duration_since(Instant::now());
        match wait(faults, stop, Some(left)) {
            Ok(Ready::Stop) => return,
            Ok(Ready::Faults) => ram_lock.handle_faults(),
            Ok(Ready::Nothing) => {}
            Err(error) => ram_lock.lock().fail(TrackerError::call("poll")(error)),
        }
        if ram_lock.lock().has_failed() {
            return;
        }
        let began = Instant::now();
        if began < next_cooling {
            continue;
        }
        let rest = match ram_lock.cool() {
            Cooled::Some => began.elapsed() * (COOLING_SHARE - 1),
            Cooled::Nothing => (ram_lock.lock().collection_interval(began)
                * IDLE_RETRY_COLLECTIONS)
                .clamp(IDLE_RETRY_MIN, IDLE_RETRY_MAX),
            Cooled::NotNow => AFTER_CAPTURE,
        };
        next_cooling = Instant::now() + rest;
    }
}

pub(super) enum Ready {
    Faults,
    Stop,
    Nothing,
}

pub(super) fn wait(
    faults: &impl AsFd,
    stop: &Wake,
    longest: Option<Duration>,
) -> io::Result<Ready> {
    let mut polled = [
        PollFd::from_borrowed_fd(faults.as_fd(), PollFlags::IN),
        PollFd::new(stop, PollFlags::IN),
    ];
    let longest = (longest.map(Timespec::try_from).transpose()).map_err(io::Error::other)?;
    match poll(&mut polled, longest.as_ref()) {
        Ok(0) | Err(rustix::io::Errno::INTR) => Ok(Ready::Nothing),
        Ok(_) if !polled[1].revents().is_empty() => Ok(Ready::Stop),
        Ok(_) if polled[0].revents().contains(PollFlags::IN) => Ok(Ready::Faults),
        Ok(_) => Err(io::Error::other("the userfaultfd is unusable")),
        Err(error) => Err(error.into()),
    }
}
