//! `kemari-engine backup`: copies the disks of a running engine into image files.
//!
//! This is a separate process, because a write to a hung target cannot be killed and must not block the engine's exit.
//! It prints an [`Event`] per line. After `ready`, the caller may freeze the guest's file systems. A line on standard input
//! then selects the point in time. End of input cancels the backup.

mod image;
mod overlay;
mod source;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, TryRecvError};
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;
use uuid::Uuid;

use self::image::Image;
pub use self::overlay::Overlay;
use self::source::Source;

/// The longest time between two batches. The engine's log of guest writes must not overflow meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// The backup fails after reading this multiple of the disks' size.
const PASSES_MAX: u64 = 4;

/// Why a backup failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The connection failed.
    #[error("lost the connection to the engine; the guest may have stopped or failed over")]
    Connection(#[source] io::Error),
    /// The engine rejected a request.
    #[error("{0}")]
    Engine(String),
    /// An image cannot be created or written.
    #[error("failed to write {path}")]
    Write {
        /// The image.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The target has too little free space.
    #[error(
        "no space for {path}: a backup leaves {reserve_mib} MiB of its file system free; free space or choose another directory"
    )]
    Full {
        /// The image.
        path: PathBuf,
        /// The space that must stay free.
        reserve_mib: u64,
    },
    /// The copy does not catch up with the guest.
    #[error(
        "the guest writes faster than the backup can copy: use a faster target or a higher rate, or retry when the guest writes less"
    )]
    Diverged,
    /// A disk no longer has the size of its image.
    #[error("a disk was resized during the backup: repeat the command")]
    Resized,
    /// The caller has exited.
    #[error("the backup was cancelled")]
    Cancelled,
}

/// A line on standard output.
#[derive(Debug, Serialize)]
#[serde(tag = "event", rename_all = "lowercase")]
enum Event {
    Progress {
        pending_bytes: u64,
        total_bytes: u64,
    },
    /// The images have caught up with the guest.
    Ready,
    /// The last data has been received. The file systems may be thawed while it is written.
    Captured {
        checkpoint: Option<u64>,
        ids: Vec<Uuid>,
    },
}

fn print(event: &Event) -> Result<(), BackupError> {
    let line = serde_json::json!(event);
    writeln!(io::stdout(), "{line}").map_err(|_| BackupError::Cancelled)
}

/// Spaces the reads so that they average a given rate.
struct Pace {
    /// 0 means no limit.
    bytes_per_s: u64,
    due: Instant,
}

impl Pace {
    /// How much may be read at `now`.
    fn allowance(&self, now: Instant) -> u64 {
        match self.bytes_per_s {
            0 => u64::MAX,
            _ if now < self.due => 0,
            rate => rate.div_ceil(10),
        }
    }

    /// Accounts for a read that began at `began`. Idle time gives no credit, so there are no bursts.
    fn spend(&mut self, began: Instant, bytes: u64) {
        if self.bytes_per_s > 0 && bytes > 0 {
            let micros = bytes.saturating_mul(1_000_000) / self.bytes_per_s;
            self.due = began + Duration::from_micros(micros);
        }
    }
}

/// Receives a message for each line on standard input. The channel closes at the end of input.
fn watch_input() -> Receiver<()> {
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for _ in io::stdin().lines().map_while(Result::ok) {
            let _ = sender.send(());
        }
    });
    lines
}

/// Creates `files`, one for each disk, and returns when they durably hold the disks at one point in time. The file of a disk
/// in `overlays` must exist, and receives only the changes. Reads at most `bytes_per_s` from the guest's storage, unless that
/// is 0.
///
/// # Errors
/// A [`BackupError`]. The files are then incomplete.
pub fn run(
    socket: &Path,
    files: &[PathBuf],
    overlays: &[Overlay],
    bytes_per_s: u64,
) -> Result<(), BackupError> {
    let overlay_of = |disk| overlays.iter().find(|overlay| overlay.disk == disk);
    let bases = (0..files.len()).map(|disk| Some(overlay_of(disk)?.base_id));
    let mut source = Source::connect(socket, bases.collect())?;
    let sizes = source.sizes()?;
    if sizes.len() != files.len() {
        let (disks, files) = (sizes.len(), files.len());
        let message = format!("the guest has {disks} disks, but {files} files were given");
        return Err(BackupError::Engine(message));
    }
    let images = files.iter().zip(&sizes).enumerate();
    let images = images.map(|(disk, (path, bytes))| match overlay_of(disk) {
        Some(overlay) => Image::open_overlay(path, *bytes, overlay),
        None => Image::create(path, *bytes),
    });
    let mut images = images.collect::<Result<Vec<_>, _>>()?;
    let total_bytes: u64 = sizes.iter().sum();
    let input = watch_input();
    let mut progress_due = Instant::now();
    let mut pace = Pace {
        bytes_per_s,
        due: Instant::now(),
    };
    let (mut read_bytes, mut is_ready, mut is_finishing) = (0, false, false);
    loop {
        match input.try_recv() {
            // The guest may be frozen from now on, so the rate limit ends.
            Ok(()) => (is_finishing, pace.bytes_per_s) = (true, 0),
            Err(TryRecvError::Disconnected) => return Err(BackupError::Cancelled),
            Err(TryRecvError::Empty) => {}
        }
        let began = Instant::now();
        let (batch, data) = source.next(pace.allowance(began), is_finishing)?;
        let is_last = is_finishing && batch.is_consistent;
        if is_last {
            let (checkpoint, ids) = (batch.checkpoint, batch.ids.clone());
            print(&Event::Captured { checkpoint, ids })?;
        }
        image::apply(&mut images, &batch.extents, data)?;
        if is_last || (batch.is_consistent && !is_ready) {
            images.iter_mut().try_for_each(Image::sync)?;
        }
        if is_last {
            return Ok(());
        }
        pace.spend(began, batch.read_bytes);
        read_bytes += batch.read_bytes;
        if read_bytes / PASSES_MAX > total_bytes {
            return Err(BackupError::Diverged);
        }
        if began >= progress_due {
            progress_due = began + PROGRESS_INTERVAL;
            print(&Event::Progress {
                pending_bytes: batch.pending_bytes,
                total_bytes,
            })?;
        }
        if batch.is_consistent && !std::mem::replace(&mut is_ready, true) {
            print(&Event::Ready)?;
        }
        let until_read = pace.due.saturating_duration_since(Instant::now());
        if batch.is_consistent {
            thread::sleep(POLL_INTERVAL);
        } else if !is_finishing {
            thread::sleep(until_read.min(POLL_INTERVAL));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_average_the_rate_limit() {
        let start = Instant::now();
        let mut pace = Pace {
            bytes_per_s: 1 << 20,
            due: start,
        };
        let mut read = 0;
        for millisecond in 0..10_000 {
            let now = start + Duration::from_millis(millisecond);
            // The engine rounds a read up to whole chunks.
            let bytes = pace.allowance(now).next_multiple_of(64 << 10);
            pace.spend(now, bytes);
            read += bytes;
        }
        assert_eq!(read, 10 << 20);
    }
}
