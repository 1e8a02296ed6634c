//! Replaces or removes a small file durably.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Replaces the file at `path` with `contents`. After a power cut, it has either the old or the new contents.
///
/// # Errors
/// The I/O error.
pub fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    rename_into_place(path, contents)?;
    sync_folder_of(path)
}

/// Like [`replace`], but the caller must make the rename durable with [`sync_folder_of`]. Returns the open file.
///
/// # Errors
/// The I/O error. The previous file is then unchanged.
pub fn rename_into_place(path: &Path, contents: &[u8]) -> io::Result<File> {
    let mut next = path.as_os_str().to_owned();
    next.push(".new");
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(&next)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&next, path)?;
    Ok(file)
}

/// Removes the file at `path`, so that a power cut does not bring it back.
///
/// # Errors
/// The I/O error.
pub fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path)?;
    sync_folder_of(path)
}

/// Makes the directory entry of `path` durable.
///
/// # Errors
/// The I/O error.
pub fn sync_folder_of(path: &Path) -> io::Result<()> {
    File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
}
