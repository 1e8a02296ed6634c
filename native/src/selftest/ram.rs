//! Reads the guest RAM of an engine process from the outside.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};

use crate::limits::PAGE_BYTES;

/// Opens the memory file that the engine `pid` shares with its QEMU. Dirty tracking does not see writes to this file.
///
/// # Errors
/// Fails unless the process has exactly one such file.
pub fn open(pid: u32) -> io::Result<File> {
    // Several descriptors may refer to the same file.
    let by_inode: BTreeMap<_, _> = fs::read_dir(format!("/proc/{pid}/fd"))?
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| {
            fs::read_link(path)
                .is_ok_and(|target| target.to_string_lossy().starts_with("/memfd:kemari-ram"))
        })
        .filter_map(|path| Some((fs::metadata(&path).ok()?.ino(), path)))
        .collect();
    match by_inode.values().collect::<Vec<_>>()[..] {
        [path] => File::options().read(true).write(true).open(path),
        _ => Err(io::Error::other(format!(
            "process {pid} has {} files of guest RAM, expected one",
            by_inode.len()
        ))),
    }
}

/// Copies all of a memory file.
///
/// # Errors
/// The error from pread(2).
pub fn read(file: &File) -> io::Result<Vec<u8>> {
    let bytes = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    let mut contents = vec![0; bytes];
    file.read_exact_at(&mut contents, 0)?;
    Ok(contents)
}

/// The numbers of the pages that differ between two copies of the same size.
pub fn differing_pages(one: &[u8], other: &[u8]) -> Vec<usize> {
    let pairs = one.chunks(PAGE_BYTES).zip(other.chunks(PAGE_BYTES));
    (pairs.enumerate())
        .filter_map(|(page, (one, other))| (one != other).then_some(page))
        .collect()
}

/// Describes differing pages. Returns `None` if there is none.
pub(super) fn describe(pages: &[usize]) -> Option<String> {
    let (count, first) = (pages.len(), pages.first()? * PAGE_BYTES);
    let noun = if count == 1 { "page" } else { "pages" };
    Some(format!("in {count} {noun}, first at address {first:#x}"))
}
