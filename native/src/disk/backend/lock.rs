//! Image locking compatible with QEMU's byte-range locks (`block/file-posix.c`). Other hosts see the locks if the file
//! system supports that (NFS, GFS2).

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{major, minor};

use crate::sys::file_lock::{free, is_locked, share};

/// A process locks the byte at this offset plus a permission number to hold that permission.
const PERMISSION_BASE: u32 = 100;
/// The corresponding offset for denying a permission to other processes.
const DENY_BASE: u32 = 200;

const READ: u32 = 0;
const WRITE: u32 = 1;
const RESIZE: u32 = 3;

/// How to treat other holders of the image lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherHolders {
    /// They may be using the image, so their locks are respected.
    Live,
    /// The cluster has stopped or fenced them, so their locks are ignored. A file server can keep a failed host's locks for
    /// more than a minute.
    Gone,
    /// Like `Gone`, but the last holder has closed the image, so no storage server keeps a lock for it.
    Closed,
}

/// The holder of a conflicting lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockHolder {
    /// Another process on this host.
    Here,
    /// Another host.
    Elsewhere,
}

impl fmt::Display for LockHolder {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(match self {
            Self::Here => "by another local process (see lslocks): if that is another VM, give this VM its own disk",
            Self::Elsewhere => {
                "on another host; if it failed, an NFSv4 lock expires in 2 min; on NFSv3, restart that host or clear its locks on the server"
            }
        })
    }
}

/// An image lock, released on drop.
#[derive(Debug)]
pub struct Lock {
    file: File,
    bytes: Vec<u32>,
}

impl Drop for Lock {
    /// Closing the file is not enough. A child process shares its locks between fork(2) and exec(2).
    fn drop(&mut self) {
        for &byte in &self.bytes {
            let _ = free(&self.file, byte);
        }
    }
}

impl Lock {
    /// Locks the image. The inner error identifies a conflicting holder. `None` means that the file system lacks lock
    /// support.
    ///
    /// # Errors
    /// If the image cannot be opened.
    pub fn take(
        path: &Path,
        read_only: bool,
        others: OtherHolders,
    ) -> io::Result<Result<Option<Self>, LockHolder>> {
        let file = File::open(path)?;
        let ours = permissions(read_only)
            .iter()
            .map(|permission| PERMISSION_BASE + permission);
        let ours: Vec<_> = ours
            .chain([WRITE, RESIZE].map(|permission| DENY_BASE + permission))
            .collect();
        // Lock before checking, so that at least one of two racing processes detects the other.
        if ours.iter().any(|byte| share(&file, *byte).is_err()) {
            return Ok(Ok(None));
        }
        if others != OtherHolders::Live || !has_conflict(&file, read_only) {
            return Ok(Ok(Some(Self { file, bytes: ours })));
        }
        for byte in ours {
            free(&file, byte)?;
        }
        holder_of(&file).map(Err)
    }

    /// Returns the holder of a lock that conflicts with [`Lock::take`]. Takes no lock, which could fail another host's boot.
    ///
    /// # Errors
    /// If the image cannot be opened.
    pub fn holder(path: &Path, read_only: bool) -> io::Result<Option<LockHolder>> {
        let file = File::open(path)?;
        (has_conflict(&file, read_only).then(|| holder_of(&file))).transpose()
    }
}

fn permissions(read_only: bool) -> &'static [u32] {
    if read_only { &[READ] } else { &[READ, WRITE] }
}

fn has_conflict(file: &File, read_only: bool) -> bool {
    let denied = permissions(read_only)
        .iter()
        .map(|permission| DENY_BASE + permission);
    let mut theirs = denied.chain([WRITE, RESIZE].map(|permission| PERMISSION_BASE + permission));
    theirs.any(|byte| is_locked(file, byte).unwrap_or(false))
}

/// Tells whether a local process holds any lock on `file`.
fn holder_of(file: &File) -> io::Result<LockHolder> {
    let found = file.metadata()?;
    let (major, minor) = (major(found.dev()), minor(found.dev()));
    let name = format!("{major:02x}:{minor:02x}:{}", found.ino());
    let locks = fs::read_to_string("/proc/locks")?;
    Ok(if locks.split_whitespace().any(|field| field == name) {
        LockHolder::Here
    } else {
        LockHolder::Elsewhere
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_is_reported_only_while_its_lock_conflicts() {
        let image = tempfile::NamedTempFile::new().expect("a file");
        let holder = |read_only| Lock::holder(image.path(), read_only).expect("open");
        let reader = Lock::take(image.path(), true, OtherHolders::Live).expect("open");
        assert_eq!(
            (holder(true), holder(false)),
            (None, Some(LockHolder::Here))
        );
        drop(reader);
        assert_eq!(holder(false), None);
    }

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let image = tempfile::NamedTempFile::new().expect("a file");
        let take = || Lock::take(image.path(), false, OtherHolders::Live).expect("open");
        let lock = take().expect("free").expect("lock support");
        let _inherited = lock.file.try_clone().expect("dup");
        assert_eq!(take().err(), Some(LockHolder::Here));
        drop(lock);
        assert!(take().is_ok());
    }
}
