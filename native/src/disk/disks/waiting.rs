//! Runs blocking disk work while the calling thread keeps the sync link alive.

use std::panic::resume_unwind;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Instant;

use crate::limits::{DISK_IO_TIMEOUT, LINK_HEARTBEAT_INTERVAL};

/// Runs `work` in a thread and calls `on_wait` meanwhile. The calls end after [`DISK_IO_TIMEOUT`], so that the peer notices a hang.
pub(super) fn run<T: Send>(work: &(impl Fn() -> T + Sync), on_wait: &mut dyn FnMut()) -> T {
    let began = Instant::now();
    let (running, ended) = channel::<()>();
    thread::scope(|scope| {
        let worker = thread::Builder::new().name("disk-open".to_owned());
        let worker = worker.spawn_scoped(scope, move || {
            let _running = running;
            work()
        });
        let Ok(worker) = worker else {
            return work();
        };
        while ended.recv_timeout(LINK_HEARTBEAT_INTERVAL / 5) == Err(RecvTimeoutError::Timeout)
            && began.elapsed() < DISK_IO_TIMEOUT
        {
            on_wait();
        }
        worker.join().unwrap_or_else(|panic| resume_unwind(panic))
    })
}
