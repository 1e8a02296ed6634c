//! Reads and resets the bitmap files for the agent, which does not know their format.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::bitmap::{BitmapError, of_path};
use super::bitmap_file::{INVALIDATED, Record, encode_restored, replace_file};
use super::history_file::{History, read_with_history};
use super::lineage::lineage_of;
use crate::sys::durable_file;

/// One disk in the output of `kemari-engine copies`. test/contract/copies.json has a sample.
#[derive(Debug, Serialize)]
pub struct CopyReport {
    name: String,
    state: CopyState,
    lineage: Option<String>,
    has_content: bool,
    /// A string, because JavaScript would round the number.
    closed_mtime_ns: Option<String>,
    is_replaced: bool,
    is_rolled_back: bool,
    own: u64,
    common: u64,
    boots: Vec<BootReport>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
enum CopyState {
    Consistent,
    Inconsistent,
    Restored,
    Damaged,
}

#[derive(Debug, Serialize)]
struct BootReport {
    id: String,
    after: u64,
}

/// Describes each bitmap file in `folder`, in the order of their names. Reads no disk.
///
/// # Errors
/// A [`BitmapError`] if the folder or a file cannot be read.
pub fn describe_copies(folder: &Path) -> Result<Vec<CopyReport>, BitmapError> {
    let listed =
        fs::read_dir(folder).and_then(|entries| entries.map(|it| Ok(it?.path())).collect());
    let mut files: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|source| of_path(folder, source))?,
    };
    files.retain(|file| file.extension().is_some_and(|suffix| suffix == "marks"));
    files.sort();
    let described = |file: &PathBuf| describe(file).map_err(|source| of_path(file, source));
    files.iter().map(described).collect()
}

fn describe(path: &Path) -> io::Result<CopyReport> {
    let (
        record,
        History {
            points, standing, ..
        },
    ) = read_records(path)?;
    let lineage = record.id().map(lineage_of);
    let (state, header) = match record {
        Record::Bitmap(header) if header.copy.is_consistent => {
            (CopyState::Consistent, Some(header))
        }
        Record::Bitmap(header) => (CopyState::Inconsistent, Some(header)),
        Record::Invalidated => (CopyState::Inconsistent, None),
        Record::Restored { .. } => (CopyState::Restored, None),
        Record::Nothing => (CopyState::Damaged, None),
    };
    let closed = header.map(|header| header.closed_mtime_ns);
    let boots = points.boots.as_slice().iter().map(|boot| BootReport {
        id: format!("{:016x}", boot.id),
        after: boot.after,
    });
    Ok(CopyReport {
        name: path.file_stem().unwrap_or_default().display().to_string(),
        state,
        lineage: lineage.map(|lineage| format!("{lineage:016x}")),
        has_content: header.is_some_and(|header| header.has_content),
        closed_mtime_ns: closed.filter(|&ns| ns != 0).map(|ns| ns.to_string()),
        is_replaced: standing.used_lineage.is_some() && standing.used_lineage != lineage,
        is_rolled_back: standing.is_rolled_back,
        own: points.own,
        common: points.common,
        boots: boots.collect(),
    })
}

/// Reads the bitmap file at `path` without its bits. A `DISK.lineage` of release 0.8.0 or earlier takes precedence.
pub(super) fn read_records(path: &Path) -> io::Result<(Record, History)> {
    let (record, mut history) = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            (Record::Nothing, History::default())
        }
        file => read_with_history(&file?)?,
    };
    if let Ok(text) = fs::read_to_string(lineage_file(path)) {
        history.standing.used_lineage = u64::from_str_radix(&text, 16).ok();
    }
    Ok((record, history))
}

fn lineage_file(bitmap: &Path) -> PathBuf {
    bitmap.with_extension("lineage")
}

/// Deletes the `DISK.lineage` that [`read_records`] honours.
pub(super) fn forget_lineage_file(bitmap: &Path) -> io::Result<()> {
    remove_if_present(&lineage_file(bitmap))
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match durable_file::remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Declares the disk inconsistent until a resync completes.
///
/// # Errors
/// A [`BitmapError`].
pub fn invalidate(path: &Path) -> Result<(), BitmapError> {
    let done = replace_file(path, INVALIDATED).and_then(|()| forget_lineage_file(path));
    done.map_err(|source| of_path(path, source))
}

/// Makes the disk with `label` newer than each copy whose point is at most `above`, and forces a full resync from it. It keeps
/// its lineage, so that the other copies accept it.
///
/// # Errors
/// A [`BitmapError`].
pub fn mark_restored(path: &Path, label: &str, above: u64) -> Result<(), BitmapError> {
    let mark = || {
        let (record, history) = read_records(path)?;
        forget_lineage_file(path)?;
        let Some(id) = record.id() else {
            return remove_if_present(path);
        };
        let point = above.max(history.points.own).saturating_add(1);
        replace_file(path, encode_restored(id, point, label).as_bytes())
    };
    mark().map_err(|source| of_path(path, source))
}

#[cfg(test)]
mod tests;
