//! The format of the two sectors that follow the bits in a [bitmap file](super::bitmap_file). A write cannot tear a sector.
//!
//! ```text
//! history  8 magic, u64 own point, u64 common point, u64 xxh3,
//!          u8 has a last used lineage, u64 that lineage, u8 is rolled back, the boots, zeroes, u64 xxh3 of the sector
//! sample   u8 count, (u64 offset, u32 length, u64 digest)*, zeroes, u64 xxh3 of the sector
//! ```
//! Release 0.8.0 has only the first line, and earlier releases have nothing. A point of release 0.8.0 voids the rest of both
//! sectors, because that release does not maintain them.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;

use xxhash_rust::xxh3::xxh3_64;

use super::bitmap_file::{Header, PAGE_BYTES, Record, history_offset};
use super::boots::Boots;
use super::lineage::lineage_of;
use super::sample::{BLOCK_BYTES, ENTRIES_MAX, Entry};
use super::sync_points::SyncPoints;

const POINTS_MAGIC: [u8; 8] = *b"KEMARIsp";
const POINTS_BYTES: usize = 32;
pub(super) const SECTOR_BYTES: usize = 512;

/// What the engine has found out about a disk since the guest or a resync last used it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Standing {
    /// The lineage that the guest or a resync last used under this target name. A disk with another one was replaced.
    pub(super) used_lineage: Option<u64>,
    /// The disk has failed the comparison with its [sample](super::sample).
    pub(super) is_rolled_back: bool,
}

/// The contents of both sectors.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct History {
    pub(super) points: SyncPoints,
    pub(super) standing: Standing,
    pub(super) sample: Vec<Entry>,
}

impl History {
    /// Reads the history of the file with `header`. A missing or corrupt part is empty.
    pub(super) fn read(file: &File, header: &Header) -> io::Result<Self> {
        let offset = history_offset(header.bytes);
        let length = file.metadata()?.len().saturating_sub(offset);
        let mut bytes = [0; 2 * SECTOR_BYTES];
        let present = usize::try_from(length).map_or(bytes.len(), |it| it.min(bytes.len()));
        file.read_exact_at(&mut bytes[..present], offset)?;
        let (history, sample) = bytes.split_at(SECTOR_BYTES);
        let points = decode_points(history).unwrap_or_default();
        let Some((standing, boots)) = decode_standing(history) else {
            let standing = Standing {
                used_lineage: Some(lineage_of(header.copy.id)),
                is_rolled_back: false,
            };
            let sample = Vec::new();
            return Ok(Self {
                points,
                standing,
                sample,
            });
        };
        Ok(Self {
            points: SyncPoints { boots, ..points },
            standing,
            sample: decode_sample(sample).unwrap_or_default(),
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = encode_history(&self.points, self.standing);
        bytes.extend(encode_sample(&self.sample));
        bytes
    }
}

/// Reads `file` from its start, without its bits. A file that lacks some of them is corrupt.
pub(super) fn read_with_history(file: &File) -> io::Result<(Record, History)> {
    let mut page = Vec::new();
    file.take(PAGE_BYTES as u64).read_to_end(&mut page)?;
    let record = Record::decode(&page).unwrap_or(Record::Nothing);
    let mut history = History::default();
    match &record {
        Record::Bitmap(header) if file.metadata()?.len() < history_offset(header.bytes) => {
            return Ok((Record::Nothing, history));
        }
        Record::Bitmap(header) => history = History::read(file, header)?,
        Record::Restored { point, .. } => history.points = SyncPoints::at(*point),
        Record::Invalidated | Record::Nothing => {}
    }
    Ok((record, history))
}

/// Pads `bytes`, and appends their checksum.
fn seal(mut bytes: Vec<u8>, total_bytes: usize) -> Vec<u8> {
    assert!(bytes.len() + 8 <= total_bytes, "the record is too long");
    bytes.resize(total_bytes - 8, 0);
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    bytes
}

fn unseal(bytes: &[u8]) -> Option<&[u8]> {
    let (contents, checksum) = bytes.split_last_chunk()?;
    (xxh3_64(contents).to_le_bytes() == *checksum).then_some(contents)
}

fn take<const BYTES: usize>(bytes: &mut &[u8]) -> Option<[u8; BYTES]> {
    bytes.split_off(..BYTES)?.try_into().ok()
}

pub(super) fn encode_history(points: &SyncPoints, standing: Standing) -> Vec<u8> {
    let words = [
        POINTS_MAGIC,
        points.own.to_le_bytes(),
        points.common.to_le_bytes(),
    ];
    let mut bytes = seal(words.concat(), POINTS_BYTES);
    bytes.push(standing.used_lineage.is_some().into());
    bytes.extend(standing.used_lineage.unwrap_or_default().to_le_bytes());
    bytes.push(standing.is_rolled_back.into());
    points.boots.encode(&mut bytes);
    seal(bytes, SECTOR_BYTES)
}

fn decode_points(sector: &[u8]) -> Option<SyncPoints> {
    let rest = &mut unseal(&sector[..POINTS_BYTES])?.strip_prefix(&POINTS_MAGIC)?;
    Some(SyncPoints {
        own: u64::from_le_bytes(take(rest)?),
        common: u64::from_le_bytes(take(rest)?),
        boots: Boots::default(),
    })
}

fn decode_standing(sector: &[u8]) -> Option<(Standing, Boots)> {
    let rest = &mut &unseal(sector)?[POINTS_BYTES..];
    let ([is_used], lineage, [is_rolled_back]) = (take(rest)?, take(rest)?, take(rest)?);
    let standing = Standing {
        used_lineage: (is_used != 0).then_some(u64::from_le_bytes(lineage)),
        is_rolled_back: is_rolled_back != 0,
    };
    Some((standing, Boots::decode(rest)?))
}

pub(super) fn encode_sample(entries: &[Entry]) -> Vec<u8> {
    let mut bytes = vec![u8::try_from(entries.len()).expect("the sample is bounded")];
    for entry in entries {
        bytes.extend(entry.offset.to_le_bytes());
        bytes.extend(entry.bytes.to_le_bytes());
        bytes.extend(entry.digest.to_le_bytes());
    }
    seal(bytes, SECTOR_BYTES)
}

fn decode_sample(sector: &[u8]) -> Option<Vec<Entry>> {
    let rest = &mut unseal(sector)?;
    let [count] = take(rest).filter(|&[count]| usize::from(count) <= ENTRIES_MAX)?;
    let entries = (0..count).map(|_| {
        let entry = Entry {
            offset: u64::from_le_bytes(take(rest)?),
            bytes: u32::from_le_bytes(take(rest)?),
            digest: u64::from_le_bytes(take(rest)?),
        };
        (entry.bytes <= BLOCK_BYTES).then_some(entry)
    });
    entries.collect()
}
