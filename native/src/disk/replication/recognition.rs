//! Matches the disk that the configuration names with the bitmap files of its target, when the engine starts.
//!
//! | The disk | Bitmap | Lineage |
//! |---|---|---|
//! | is unchanged, its host has crashed, or `kemari resize` has grown it | loaded | kept |
//! | is a block device with a unique identity that has grown | loaded; the added range is dirty | kept |
//! | has grown otherwise, or `kemari restore` has written it | new | kept |
//! | lacks a write of its [sample](super::sample), and shows no other change | new, and older than every other copy | kept |
//! | was modified externally, or is another disk | new | new |
//!
//! The bitmap of a displaced disk is kept as `DISK.DIGEST.former` until a resync overwrites its successor. The disk is
//! therefore recognized again after the operator has corrected a wrong path.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::bitmap::{Bitmap, BitmapError, Contents, of_path};
use super::bitmap_file::{Header, PreviousState, Record, store_digest};
use super::capacity;
use super::history_file::History;
use super::lineage::{new_lineage, renew};
use super::offline::{forget_lineage_file, read_records};
use super::permit::{forget_refusal, label_of, permit_if_absent};
use super::sync_points::SyncPoints;
use crate::disk::backend::closed_digest::was_rewritten;
use crate::disk::backend::identity::StorageIdentity;
use crate::disk::backend::store::Store;

const FORMER: &str = "former";

/// Loads or creates the bitmap at `path` for `store`, whose identity is `known`.
///
/// # Errors
/// A [`BitmapError`].
pub fn bitmap_for(
    store: &Store,
    path: &Path,
    known: &StorageIdentity,
) -> Result<Bitmap, BitmapError> {
    let marks = recognize(store, path, known)?;
    forget_lineage_file(path).map_err(|source| of_path(path, source))?;
    Ok(marks)
}

fn recognize(store: &Store, path: &Path, known: &StorageIdentity) -> Result<Bitmap, BitmapError> {
    let failed = |source| of_path(path, source);
    forget_refusal(path);
    let is_rewritten = was_rewritten(store.location(), path).map_err(failed)?;
    let used_lineage = read_records(path).map_err(failed)?.1.standing.used_lineage;
    let is_displaced = select_bitmap(path, known).map_err(failed)?;
    let (record, mut history) = read_records(path).map_err(failed)?;
    history.standing.used_lineage = used_lineage;
    if is_displaced {
        // The guest may have written to the disk under another target name.
        history.sample.clear();
    }
    let bytes = if is_rewritten {
        store.bytes()
    } else {
        size_of(store, path, known)
    };
    let header = match record {
        Record::Bitmap(header) if !is_rewritten => Some(header),
        _ => None,
    };
    let header = header.filter(|it| it.matches(bytes, known) || it.has_grown(bytes, known));
    let is_rolled_back = header.is_some() && lacks_sample(store, &history);
    // Only an image has a modification time that could reveal other changes.
    let is_device = known.has_unique_identity && known.written_ns == 0;
    let recorded = header.filter(|_| is_device).map_or(bytes, |it| it.bytes);
    if header.is_some()
        && !is_rolled_back
        && let Some(marks) = Bitmap::find(path, recorded, known)?
        // A blank device without a stable identity may be the replacement for a failed disk.
        && (known.has_unique_identity || !marks.has_content() || !store.is_blank())
    {
        marks.set_history(history)?;
        marks.grow_dirty(bytes)?;
        if is_displaced {
            marks.add(None)?;
        }
        return Ok(marks);
    }
    let label = label_of(&store.name(), &known.name);
    let inherited = match (&record, header) {
        (_, Some(header)) if is_rolled_back => {
            is_identified(store, &header, known).then_some(header.copy.id)
        }
        (_, Some(header)) if header.has_grown(bytes, known) => Some(header.copy.id),
        (Record::Restored { id, disk, .. }, _) if *disk == label => Some(*id),
        _ => None,
    };
    history.sample.clear();
    if inherited.is_none() {
        (history.points, history.standing.is_rolled_back) = (SyncPoints::default(), false);
    } else if is_rolled_back {
        tracing::warn!(
            disk = store.name(),
            "the disk lacks writes that it has flushed, as after a return to a snapshot; it needs a full resync"
        );
        (history.points, history.standing.is_rolled_back) = (SyncPoints::at(1), true);
    }
    if record == Record::Invalidated {
        permit_if_absent(path, &label).map_err(failed)?;
    }
    let is_replaced = matches!(record, Record::Bitmap(_)) && inherited.is_none();
    if is_replaced && store.is_expendable() {
        save_copy(Path::new(&store.name())).map_err(failed)?;
    }
    let contents = match (PreviousState::read(path, known), store.is_blank()) {
        // The guest had data on this disk, which is now blank or inconsistent.
        (PreviousState::Inconsistent, _) | (PreviousState::Used, true) => Contents::Lost,
        (PreviousState::New, true) => Contents::Blank,
        (PreviousState::Used | PreviousState::New, false) => Contents::Data,
    };
    let disk = store.name();
    if contents == Contents::Lost {
        tracing::warn!(
            disk,
            "the local disk replica is blank or inconsistent and needs a resync"
        );
    } else if is_replaced && contents == Contents::Data {
        tracing::warn!(
            disk,
            "the disk was replaced or modified outside Kemari and no longer counts as a copy"
        );
    }
    let id = inherited.map_or_else(new_lineage, renew);
    Bitmap::create_with_id(path, bytes, known, contents, id, history)
}

/// A disk that cannot be read fails at its first use instead.
fn lacks_sample(store: &Store, history: &History) -> bool {
    let compared = store.has_sample(&history.sample).inspect_err(|error| {
        tracing::warn!(disk = store.name(), %error, "failed to compare the disk with its sample");
    });
    compared.is_ok_and(|is_equal| !is_equal)
}

/// Whether `store` is surely the disk of `header`. After a crash, a device without an identity could be any other one.
fn is_identified(store: &Store, header: &Header, known: &StorageIdentity) -> bool {
    known.has_unique_identity || store.location().file().is_none() || header.closed_mtime_ns != 0
}

/// The size that the guest sees of `store`. See [`capacity`].
fn size_of(store: &Store, path: &Path, known: &StorageIdentity) -> u64 {
    match Record::read(path) {
        Record::Bitmap(header)
            if header.store == store_digest(known)
                && capacity::is_recorded(path, store.bytes()) =>
        {
            header.bytes.min(store.bytes())
        }
        _ => store.bytes(),
    }
}

/// If the bitmap at `path` describes another disk, keeps it and brings back the former bitmap of this disk, if any.
/// Returns whether it described another disk.
fn select_bitmap(path: &Path, known: &StorageIdentity) -> io::Result<bool> {
    let Record::Bitmap(header) = Record::read(path) else {
        // The agent has reset the target, so the former bitmaps may lack writes.
        return forget_former_disks(path).map(|()| false);
    };
    let former = |store: u64| path.with_extension(format!("{store:016x}.{FORMER}"));
    let store = store_digest(known);
    if header.store == store {
        return Ok(false);
    }
    unless_missing(fs::remove_file(former(header.store)))?;
    // A link keeps `path` in place, because a missing bitmap would declare an inconsistent disk usable.
    fs::hard_link(path, former(header.store))?;
    unless_missing(fs::rename(former(store), path))?;
    fs::File::open(folder_of(path))?.sync_all()?;
    Ok(true)
}

/// Deletes the former bitmaps of the target whose bitmap is `path`. Their disks then count as unrelated.
pub(super) fn forget_former_disks(path: &Path) -> io::Result<()> {
    let mut has_changed = false;
    for entry in fs::read_dir(folder_of(path))? {
        let file = entry?.path();
        let is_former = file.extension().is_some_and(|suffix| suffix == FORMER);
        if is_former && file.with_extension("").file_stem() == path.file_stem() {
            fs::remove_file(file)?;
            has_changed = true;
        }
    }
    if has_changed {
        fs::File::open(folder_of(path))?.sync_all()?;
    }
    Ok(())
}

/// Copies `file` to the first free name `FILE.before-kemari.NUMBER`.
fn save_copy(file: &Path) -> io::Result<()> {
    let name = |number| PathBuf::from(format!("{}.before-kemari.{number}", file.display()));
    let free = (1..=u32::MAX).map(name).find(|copy| !copy.exists());
    let copy = free.ok_or(io::ErrorKind::AlreadyExists)?;
    fs::copy(file, &copy)?;
    fs::File::open(&copy)?.sync_all()?;
    fs::File::open(folder_of(file))?.sync_all()
}

fn folder_of(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("/"))
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests;
