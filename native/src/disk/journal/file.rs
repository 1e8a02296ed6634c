//! The file of a journal.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, FlockOperation, fallocate, fcntl_lock};
use rustix::io::Errno;

use super::error::JournalError;
use super::log::Log;
use super::record::{MAGIC, Record};

#[derive(Debug)]
pub struct JournalFile {
    path: PathBuf,
    file: File,
    /// The length of the durable records.
    synced_bytes: u64,
    /// The records that follow. A failed sync may have dropped them from the page cache, so the next one writes them again.
    unsynced: Vec<u8>,
    checksum: u64,
}

impl JournalFile {
    /// Replaces any earlier journal with a durable one that holds `records`, and reserves `bytes` for it.
    pub fn create(path: &Path, bytes: u64, records: &[Record]) -> Result<Self, JournalError> {
        let create = || {
            remove(path)?;
            let mut options = File::options();
            let file = options
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?;
            match fallocate(&file, FallocateFlags::empty(), 0, bytes) {
                Ok(()) | Err(Errno::OPNOTSUPP) => {}
                Err(error) => return Err(error.into()),
            }
            let mut created = Self::at(path, file, 0, 0);
            created.unsynced = MAGIC.to_vec();
            created.append(records)?;
            sync_folder(path).map(|()| created)
        };
        create().map_err(|source| {
            // A failed reservation may have filled the file system.
            let _ = remove(path);
            failure(path, source)
        })
    }

    /// Reads a journal that a crash or a stop has left. Returns `None` if there is none.
    pub fn load(path: &Path) -> Result<Option<(Self, Log)>, JournalError> {
        let mut file = match File::options().read(true).write(true).open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(|source| failure(path, source))?,
        };
        // The merge of a stopped VM may still be ending its last batch when the VM starts.
        match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
            Err(Errno::AGAIN | Errno::ACCESS) => {
                return Err(JournalError::Busy { path: path.into() });
            }
            locked => locked.map_err(|source| failure(path, source.into()))?,
        }
        let mut contents = Vec::new();
        // After the crash of an engine, the last records may be only in the page cache.
        let read = (file.sync_data()).and_then(|()| file.read_to_end(&mut contents));
        read.map_err(|source| failure(path, source))?;
        let unreadable = || JournalError::Unreadable { path: path.into() };
        let mut rest = contents.strip_prefix(MAGIC).ok_or_else(unreadable)?;
        let (mut log, mut checksum) = (Log::default(), 0);
        while let Some(record) = Record::decode(&mut checksum, &mut rest) {
            if !log.accepts(&record) {
                return Err(unreadable());
            }
            log.note(record);
        }
        // The first batch was durable before the guest resumed.
        if log.closed.is_empty() && log.begun.is_none() {
            return Err(unreadable());
        }
        let synced_bytes = (contents.len() - rest.len()) as u64;
        Ok(Some((Self::at(path, file, synced_bytes, checksum), log)))
    }

    fn at(path: &Path, file: File, synced_bytes: u64, checksum: u64) -> Self {
        Self {
            path: path.into(),
            file,
            synced_bytes,
            unsynced: Vec::new(),
            checksum,
        }
    }

    /// Makes `records` durable. After a failure, the next call includes them.
    pub fn sync(&mut self, records: &[Record]) -> Result<(), JournalError> {
        self.append(records)
            .map_err(|source| failure(&self.path, source))
    }

    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        for record in records {
            record.encode(&mut self.checksum, &mut self.unsynced);
        }
        if !self.unsynced.is_empty() {
            self.file.write_all_at(&self.unsynced, self.synced_bytes)?;
            self.file.sync_data()?;
            self.synced_bytes += self.unsynced.len() as u64;
            self.unsynced = Vec::new();
        }
        Ok(())
    }
}

/// Deletes the journal durably.
pub fn delete(path: &Path) -> Result<(), JournalError> {
    (remove(path).and_then(|()| sync_folder(path))).map_err(|source| failure(path, source))
}

/// The file with which the operator permits a merge into an image that was modified.
pub fn permit_of(path: &Path) -> PathBuf {
    path.with_added_extension("apply")
}

fn remove(path: &Path) -> io::Result<()> {
    [&permit_of(path), path]
        .into_iter()
        .try_for_each(|file| match fs::remove_file(file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        })
}

fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
}

fn failure(path: &Path, source: io::Error) -> JournalError {
    let path = path.into();
    JournalError::Io { path, source }
}
