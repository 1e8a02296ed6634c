//! QEMU's standard error. A guest can make QEMU print messages at will, and the log is in the runtime directory, which
//! occupies host memory. The engine therefore copies the messages from a pipe to a log of bounded size.

use std::fs::{self, File};
use std::io::{self, ErrorKind, PipeReader, PipeWriter, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use rustix::event::{PollFd, PollFlags, poll};

use crate::support::rotating_log::{RotatingLog, Rotation};

const ROTATION: Rotation = Rotation {
    max_bytes: 256 << 10,
    backups: 1,
};
/// The default capacity of a pipe. One read of this size empties it.
const PIPE_BYTES: usize = 64 << 10;

/// The log of one QEMU process.
#[derive(Debug)]
pub(in crate::guest) struct QemuLog {
    path: PathBuf,
    relay: Arc<Relay>,
}

#[derive(Debug)]
struct Relay {
    pipe: PipeReader,
    log: Mutex<RotatingLog>,
}

impl QemuLog {
    /// Creates an empty log and returns QEMU's end of the pipe. A thread copies the messages until that end is closed.
    pub(in crate::guest) fn create(path: &Path) -> io::Result<(Self, PipeWriter)> {
        File::create(path)?;
        let (pipe, qemu_end) = io::pipe()?;
        rustix::io::ioctl_fionbio(&pipe, true)?;
        let log = Mutex::new(RotatingLog::open(path, ROTATION)?);
        let relay = Arc::new(Relay { pipe, log });
        let (path, background) = (path.to_owned(), relay.clone());
        let thread = thread::Builder::new().name("qemu-log".to_owned());
        thread.spawn(move || {
            while background.copy() {
                let _ = poll(&mut [PollFd::new(&background.pipe, PollFlags::IN)], None);
            }
        })?;
        Ok((Self { path, relay }, qemu_end))
    }

    pub(in crate::guest) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the messages that QEMU has printed since the last rotation.
    pub(in crate::guest) fn text(&self) -> String {
        // The thread may not have run since QEMU's last message.
        self.relay.copy();
        String::from_utf8_lossy(&fs::read(&self.path).unwrap_or_default()).into_owned()
    }

    /// Returns QEMU's last error message.
    pub(in crate::guest) fn last_line(&self) -> String {
        let text = self.text();
        let line = text
            .lines()
            .rev()
            // Hints may follow the error itself.
            .find(|line| line.starts_with("qemu"))
            .or_else(|| text.lines().rev().find(|line| !line.trim().is_empty()))
            .unwrap_or("no error output");
        line.trim().chars().take(500).collect()
    }
}

impl Relay {
    /// Moves the contents of the pipe to the log. Returns false once QEMU has exited.
    fn copy(&self) -> bool {
        let mut log = self.log.lock().unwrap_or_else(PoisonError::into_inner);
        let mut buffer = vec![0; PIPE_BYTES];
        match (&self.pipe).read(&mut buffer) {
            Ok(0) => false,
            Ok(length) => {
                log.append(&buffer[..length]);
                true
            }
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn a_flood_of_messages_is_bounded_and_keeps_the_last_error() {
        let folder = tempfile::tempdir().expect("a folder");
        let (log, mut qemu) = QemuLog::create(&folder.path().join("qemu.log")).expect("create");
        assert_eq!(log.last_line(), "no error output");
        let noise = b"virtio: \xff bad descriptor\n".repeat(200_000);
        qemu.write_all(&noise).expect("print");
        qemu.write_all(b"qemu: fatal\n").expect("print");
        assert_eq!(log.last_line(), "qemu: fatal");
        let files = fs::read_dir(folder.path()).expect("list");
        let sizes = files.map(|file| file.and_then(|file| file.metadata()).expect("stat").len());
        assert!(sizes.sum::<u64>() <= 2 * (ROTATION.max_bytes + PIPE_BYTES as u64));
    }
}
