//! A log file of bounded size, for output that a guest controls. A full file is renamed to `NAME.1`, which moves to `NAME.2`,
//! and so on.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The disk space that a log may use.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rotation {
    /// The size at which the file is rotated. One write may exceed it.
    pub(crate) max_bytes: u64,
    /// The number of old files to keep.
    pub(crate) backups: u32,
}

/// Several instances may share a file, provided that they take turns.
#[derive(Debug)]
pub(crate) struct RotatingLog {
    path: PathBuf,
    file: File,
    rotation: Rotation,
}

impl RotatingLog {
    /// Opens the log for appending. A new file is private, because a console echoes its input.
    pub(crate) fn open(path: &Path, rotation: Rotation) -> io::Result<Self> {
        let file = open_file(path)?;
        Ok(Self {
            // Rotate the target of a symbolic link, not the link.
            path: fs::canonicalize(path).unwrap_or_else(|_| path.to_owned()),
            file,
            rotation,
        })
    }

    /// Appends `bytes`. Errors are ignored, because a full file system must not stop the guest.
    pub(crate) fn append(&mut self, bytes: &[u8]) {
        // Devices and pipes have the size 0, so they are never rotated.
        let size = self.file.metadata().map_or(0, |file| file.len());
        if size >= self.rotation.max_bytes && self.rotate().is_err() {
            let _ = self.file.set_len(0);
        }
        let _ = self.file.write_all(bytes);
    }

    fn rotate(&mut self) -> io::Result<()> {
        let own = self.file.metadata()?;
        let is_current = fs::metadata(&self.path)
            .is_ok_and(|named| (named.dev(), named.ino()) == (own.dev(), own.ino()));
        // Otherwise another instance has already rotated the file.
        if is_current {
            for number in (1..self.rotation.backups).rev() {
                // The backup may not exist yet.
                let _ = fs::rename(self.backup(number), self.backup(number + 1));
            }
            fs::rename(&self.path, self.backup(1))?;
        }
        self.file = open_file(&self.path)?;
        Ok(())
    }

    fn backup(&self, number: u32) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".{number}"));
        name.into()
    }
}

fn open_file(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.append(true).create(true).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL: Rotation = Rotation {
        max_bytes: 2,
        backups: 2,
    };

    fn contents(folder: &Path) -> Vec<String> {
        let read = |name| fs::read_to_string(folder.join(name)).unwrap_or_default();
        ["log", "log.1", "log.2", "log.3"].map(read).to_vec()
    }

    #[test]
    fn the_newest_output_is_kept() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut log = RotatingLog::open(&folder.path().join("log"), SMALL).expect("open");
        for byte in b"abcdefghi" {
            log.append(&[*byte]);
        }
        assert_eq!(contents(folder.path()), ["i", "gh", "ef", ""]);
    }

    #[test]
    fn a_second_instance_follows_the_rotation() {
        let folder = tempfile::tempdir().expect("a folder");
        let open = || RotatingLog::open(&folder.path().join("log"), SMALL).expect("open");
        let (mut first, mut second) = (open(), open());
        first.append(b"ab");
        first.append(b"c");
        second.append(b"d");
        assert_eq!(contents(folder.path()), ["cd", "ab", "", ""]);
    }

    #[test]
    fn a_log_that_cannot_be_renamed_is_truncated() {
        let folder = tempfile::tempdir().expect("a folder");
        for name in ["log.1/file", "log.2/file"] {
            fs::create_dir_all(folder.path().join(name)).expect("an obstacle");
        }
        let mut log = RotatingLog::open(&folder.path().join("log"), SMALL).expect("open");
        log.append(b"ab");
        log.append(b"c");
        assert_eq!(contents(folder.path())[0], "c");
    }
}
