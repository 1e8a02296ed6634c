//! The file format of a [`Bitmap`](crate::disk::Bitmap).
//!
//! ```text
//! one page: header (see `encode_header()`)
//! then one bit per chunk, least significant bit first, in whole pages
//! then the history and the sample (see `history_file.rs`)
//! ```
//! `kemari invalidate` replaces the file with the line [`INVALIDATED`]. `kemari restore` replaces it with [`RESTORED`], the
//! previous replica ID, a space, a sync point, a newline and the disk's [label](super::overwrite::label_of).
//!
//! Bitmap pages are updated in place. A torn write leaves a mix of old and new bits, which is safe. No caller relies on a
//! new bit before the write completes, and a bit that is being cleared is already obsolete.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use fixedbitset::FixedBitSet;
use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_64;

use crate::disk::backend::identity::StorageIdentity;

const MAGIC: [u8; 8] = *b"KEMARIbm";
const VERSION: u32 = 3;
/// Declares the disk inconsistent. A release that does not know this line treats the bitmap as lost.
pub(super) const INVALIDATED: &[u8] = b"KEMARI invalidated\n";
/// Declares that the disk has new contents but keeps its lineage.
const RESTORED: &str = "KEMARI restored ";
/// The point of a restore that has recorded none. It exceeds the time in milliseconds, which release 0.8.0 has used as a point.
const UNRECORDED_RESTORE_POINT: u64 = 1 << 48;
pub(super) const PAGE_BYTES: usize = 4096;
pub(super) const PAGE_BITS: usize = PAGE_BYTES * 8;
/// Minimum chunk size. A large disk uses larger chunks to stay within the maximum chunk count.
pub(super) const CHUNK_BYTES: u64 = 64 << 10;
/// Maximum number of chunks. The bitmap must fit in one frame.
pub const CHUNKS_MAX: u64 = 1 << 22;

/// The identity and state of a disk replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskReplicaState {
    /// Assigned to both replicas by a full sync. The two bitmaps cover all differences only if the IDs match.
    /// Its upper half is the [lineage](super::lineage).
    pub id: Uuid,
    /// Whether the replica is consistent, that is, not partway through a resync.
    pub is_consistent: bool,
}

/// The file header, which identifies the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    /// Size of the disk.
    pub(super) bytes: u64,
    pub(super) copy: DiskReplicaState,
    /// A digest of [`StorageIdentity::name`] and [`StorageIdentity::owner`].
    pub(super) store: u64,
    /// A digest of [`StorageIdentity::owner`].
    pub(super) owner: u64,
    /// Whether the disk has ever contained data.
    pub(super) has_content: bool,
    /// [`StorageIdentity::written_ns`] at the last clean close. It is 0 while the disk is in use and after a crash.
    pub(super) closed_mtime_ns: i64,
}

impl Header {
    pub(super) fn new(bytes: u64, copy: DiskReplicaState, known: &StorageIdentity) -> Self {
        Self {
            bytes,
            copy,
            store: store_digest(known),
            owner: xxh3_64(known.owner.as_bytes()),
            has_content: false,
            closed_mtime_ns: 0,
        }
    }

    /// Whether the header matches the backend and shows no external modification.
    pub(super) fn matches(&self, bytes: u64, known: &StorageIdentity) -> bool {
        (bytes, store_digest(known)) == (self.bytes, self.store) && self.is_untouched(known)
    }

    /// Whether the header describes the backend before a resize. A resize changes the modification time of an image, but
    /// not the digest of a disk without a unique identity.
    pub(super) fn has_grown(&self, bytes: u64, known: &StorageIdentity) -> bool {
        let is_same = known.has_unique_identity || self.is_untouched(known);
        is_same && store_digest(known) == self.store && bytes > self.bytes
    }

    fn is_untouched(&self, known: &StorageIdentity) -> bool {
        [0, known.written_ns].contains(&self.closed_mtime_ns)
    }
}

/// See [`Header::store`].
pub(super) fn store_digest(known: &StorageIdentity) -> u64 {
    xxh3_64(format!("{}: {}", known.owner, known.name).as_bytes())
}

/// What a bitmap file records, whichever disk it describes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Record {
    Bitmap(Header),
    Invalidated,
    /// `id` is the replica ID before the restore, and `disk` is the label of the restored disk.
    Restored {
        id: Uuid,
        point: u64,
        disk: String,
    },
    /// The file is missing, unreadable or corrupt.
    Nothing,
}

impl Record {
    pub(super) fn read(path: &Path) -> Self {
        let mut page = Vec::new();
        let read = open(path).and_then(|file| file.take(PAGE_BYTES as u64).read_to_end(&mut page));
        let record = read.ok().and_then(|_| Self::decode(&page));
        record.unwrap_or(Self::Nothing)
    }

    /// The replica ID, unless the file has lost it.
    pub(super) fn id(&self) -> Option<Uuid> {
        match self {
            Self::Bitmap(header) => Some(header.copy.id),
            Self::Restored { id, .. } => Some(*id),
            Self::Invalidated | Self::Nothing => None,
        }
    }

    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        if page == INVALIDATED {
            return Some(Self::Invalidated);
        }
        let Some(rest) = page.strip_prefix(RESTORED.as_bytes()) else {
            return decode_header(page.first_chunk()?).map(Self::Bitmap);
        };
        let (id, disk) = str::from_utf8(rest).ok()?.split_once('\n')?;
        let (id, point) = match id.split_once(' ') {
            Some((id, point)) => (id, point.parse().ok()?),
            None => (id, UNRECORDED_RESTORE_POINT),
        };
        Some(Self::Restored {
            id: id.parse().ok()?,
            point,
            disk: disk.to_owned(),
        })
    }
}

pub(super) fn encode_restored(id: Uuid, point: u64, label: &str) -> String {
    format!("{RESTORED}{} {point}\n{label}", id.simple())
}

/// The previous state of a disk, according to a bitmap that no longer matches it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PreviousState {
    /// The disk was always blank or belonged to another owner.
    New,
    /// The disk contained data.
    Used,
    /// This backend was the target of an unfinished resync, or the operator has invalidated it.
    Inconsistent,
}

impl PreviousState {
    /// Reads the state of backend `known` from the bitmap at `path`. A missing or unreadable file yields [`PreviousState::New`].
    pub fn read(path: &Path, known: &StorageIdentity) -> Self {
        let header = match Record::read(path) {
            Record::Bitmap(header) => header,
            Record::Invalidated => return Self::Inconsistent,
            Record::Restored { .. } | Record::Nothing => return Self::New,
        };
        let now = Header::new(0, header.copy, known);
        if header.store == now.store && !header.copy.is_consistent {
            Self::Inconsistent
        } else if header.owner == now.owner && header.has_content {
            Self::Used
        } else {
            Self::New
        }
    }
}

pub(super) fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(path)
}

/// Atomically replaces the bitmap file.
pub(super) fn replace_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    let next = path.with_extension("new");
    let mut options = OpenOptions::new();
    let mut file = options
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&next)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&next, path)?;
    File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
}

/// The contents of a whole bitmap file.
pub(super) fn encode_file(header: Header, marks: &FixedBitSet, history: &[u8]) -> Vec<u8> {
    let mut contents = encode_header(header).to_vec();
    for page in 0..marks.len().div_ceil(PAGE_BITS) {
        contents.extend(page_of(marks, page));
    }
    contents.extend(history);
    contents
}

/// ```text
/// 8 magic, u32 version, u16 consistent, u16 has content, 16 replica ID, u64 disk size, u64 backend digest, i64 mtime at
/// clean close, u64 owner digest, u64 xxh3 of the preceding bytes
/// ```
pub(super) fn encode_header(header: Header) -> [u8; PAGE_BYTES] {
    let mut page = [0; PAGE_BYTES];
    page[..8].copy_from_slice(&MAGIC);
    page[8..12].copy_from_slice(&VERSION.to_le_bytes());
    page[12..14].copy_from_slice(&u16::from(header.copy.is_consistent).to_le_bytes());
    page[14..16].copy_from_slice(&u16::from(header.has_content).to_le_bytes());
    page[16..32].copy_from_slice(header.copy.id.as_bytes());
    page[32..40].copy_from_slice(&header.bytes.to_le_bytes());
    page[40..48].copy_from_slice(&header.store.to_le_bytes());
    page[48..56].copy_from_slice(&header.closed_mtime_ns.to_le_bytes());
    page[56..64].copy_from_slice(&header.owner.to_le_bytes());
    let checksum = xxh3_64(&page[..64]);
    page[64..72].copy_from_slice(&checksum.to_le_bytes());
    page
}

/// Returns `None` if the page is not a valid header.
pub(super) fn decode_header(page: &[u8; PAGE_BYTES]) -> Option<Header> {
    let header = Header {
        bytes: u64::from_le_bytes(*page[32..].first_chunk()?),
        copy: DiskReplicaState {
            id: Uuid::from_bytes(*page[16..].first_chunk()?),
            is_consistent: page[12] != 0,
        },
        store: u64::from_le_bytes(*page[40..].first_chunk()?),
        closed_mtime_ns: i64::from_le_bytes(*page[48..].first_chunk()?),
        owner: u64::from_le_bytes(*page[56..].first_chunk()?),
        has_content: page[14] != 0,
    };
    (encode_header(header) == *page).then_some(header)
}

/// The chunk size for a disk of size `bytes`. It is a power of two.
pub fn chunk_bytes(bytes: u64) -> u64 {
    let least = bytes.div_ceil(CHUNKS_MAX).next_power_of_two();
    least.max(CHUNK_BYTES)
}

pub(super) fn chunks(bytes: u64) -> usize {
    usize::try_from(bytes.div_ceil(chunk_bytes(bytes))).expect("the chunk count is bounded")
}

/// The position of the history in the file of a disk with `bytes`.
pub(super) fn history_offset(bytes: u64) -> u64 {
    ((1 + chunks(bytes).div_ceil(PAGE_BITS)) * PAGE_BYTES) as u64
}

const WORD_BYTES: usize = size_of::<usize>();
const PAGE_WORDS: usize = PAGE_BYTES / WORD_BYTES;

/// The bits of a page; those beyond the disk are 0.
pub(super) fn page_of(marks: &FixedBitSet, page: usize) -> [u8; PAGE_BYTES] {
    let mut bytes = [0; PAGE_BYTES];
    let words = marks.as_slice().iter().skip(page * PAGE_WORDS);
    for (place, word) in bytes.chunks_exact_mut(WORD_BYTES).zip(words) {
        place.copy_from_slice(&word.to_le_bytes());
    }
    bytes
}

pub(super) fn put_page(marks: &mut FixedBitSet, page: usize, bytes: &[u8; PAGE_BYTES]) {
    let words = marks.as_mut_slice().iter_mut().skip(page * PAGE_WORDS);
    for (word, place) in words.zip(bytes.as_chunks().0) {
        *word = usize::from_le_bytes(*place);
    }
}

pub(super) fn full(chunks: usize) -> FixedBitSet {
    let mut all = FixedBitSet::with_capacity(chunks);
    all.insert_range(..);
    all
}

/// Decodes the first `chunks` bits. Missing bits are 0.
pub(super) fn decode_bits(bytes: &[u8], chunks: usize) -> FixedBitSet {
    let words = bytes.chunks(WORD_BYTES).map(|bytes| {
        let mut word = [0; WORD_BYTES];
        word[..bytes.len()].copy_from_slice(bytes);
        usize::from_le_bytes(word)
    });
    let mut marks = FixedBitSet::with_capacity(chunks);
    for (place, word) in marks.as_mut_slice().iter_mut().zip(words) {
        *place = word;
    }
    // Clear the bits beyond the end of the disk.
    let beyond = chunks..marks.as_slice().len() * usize::BITS as usize;
    if !beyond.is_empty() {
        let last = marks
            .as_mut_slice()
            .last_mut()
            .expect("the bitmap is not empty");
        *last &= usize::MAX >> beyond.len();
    }
    marks
}
