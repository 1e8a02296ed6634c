//! The format of the TPM state file. Performs no I/O.
//!
//! The file has two slots of equal size. A new state replaces the older one, so a torn write leaves the previous state. A file
//! of zeros belongs to a TPM that does not exist yet.
//!
//! ```text
//! slot: "KEMTPM01", u64 checksum, u64 sequence, u64 length, swtpm's permanent blob
//! ```
//! Numbers are little-endian. The checksum is the xxh3-64 of the fields after it.

use xxhash_rust::xxh3::xxh3_64;

use super::error::TpmError;
use crate::limits::TPM_FILE_BYTES;

const MAGIC: &[u8; 8] = b"KEMTPM01";
const SLOT_BYTES: usize = TPM_FILE_BYTES / 2;
const CHECKED_FROM: usize = 16;
const HEADER_BYTES: usize = 32;
/// Direct I/O needs whole blocks.
const BLOCK_BYTES: usize = 4096;

/// The largest blob that fits into a slot.
pub const BLOB_MAX_BYTES: usize = SLOT_BYTES - HEADER_BYTES;

struct Slot<'a> {
    index: usize,
    sequence: u64,
    blob: &'a [u8],
}

fn parse(index: usize, slot: &[u8]) -> Option<Slot<'_>> {
    let number = |offset: usize| Some(u64::from_le_bytes(*slot.get(offset..)?.first_chunk()?));
    let (checksum, sequence, length) = (number(8)?, number(16)?, number(24)?);
    let blob = slot.get(HEADER_BYTES..)?;
    let blob = blob.get(..usize::try_from(length).ok()?)?;
    let checked = &slot[CHECKED_FROM..HEADER_BYTES + blob.len()];
    (slot.starts_with(MAGIC) && xxh3_64(checked) == checksum).then_some(Slot {
        index,
        sequence,
        blob,
    })
}

fn newest(file: &[u8]) -> Option<Slot<'_>> {
    let slots = file.chunks(SLOT_BYTES).take(2).enumerate();
    let valid = slots.filter_map(|(index, slot)| parse(index, slot));
    valid.max_by_key(|slot| slot.sequence)
}

/// Returns the newest blob, or `None` if the file is blank.
///
/// # Errors
/// [`TpmError::Damaged`].
pub fn read(file: &[u8]) -> Result<Option<&[u8]>, TpmError> {
    match newest(file) {
        Some(slot) => Ok(Some(slot.blob)),
        None if file.iter().all(|&byte| byte == 0) => Ok(None),
        None => Err(TpmError::Damaged),
    }
}

/// Returns the offset and the data of the write that stores `blob`, or `None` if the file has it already.
///
/// `is_pending` means that the newest slot has not reached the disk. The write then replaces that slot, because the other one
/// holds the only durable state.
pub fn next_write(file: &[u8], is_pending: bool, blob: &[u8]) -> Option<(usize, Vec<u8>)> {
    assert!(blob.len() <= BLOB_MAX_BYTES, "blobs are bounded");
    let (index, sequence) = match newest(file) {
        Some(slot) if slot.blob == blob => return None,
        Some(slot) if is_pending => (slot.index, slot.sequence),
        Some(slot) => (1 - slot.index, slot.sequence.wrapping_add(1)),
        None => (0, 1),
    };
    let length = blob.len() as u64;
    let checked = [&sequence.to_le_bytes(), &length.to_le_bytes(), blob].concat();
    let mut data = [MAGIC, &xxh3_64(&checked).to_le_bytes(), &checked[..]].concat();
    data.resize(data.len().next_multiple_of(BLOCK_BYTES), 0);
    Some((index * SLOT_BYTES, data))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies the first `bytes` of the write that stores `blob`, and returns its offset.
    fn store(file: &mut [u8], is_pending: bool, blob: &[u8], bytes: usize) -> usize {
        let (offset, mut data) = next_write(file, is_pending, blob).expect("a change");
        data.truncate(bytes);
        file[offset..][..data.len()].copy_from_slice(&data);
        offset
    }

    #[test]
    fn a_torn_write_leaves_the_previous_state() {
        let mut file = vec![0; TPM_FILE_BYTES];
        assert!(matches!(read(&file), Ok(None)));
        for (byte, length) in [(1, 5000), (2, BLOB_MAX_BYTES), (3, 9000), (4, 5000)] {
            let blob = vec![byte; length];
            store(&mut file, false, &blob, usize::MAX);
            assert_eq!(next_write(&file, false, &blob), None);
            store(&mut file, false, &[9; 6000], BLOCK_BYTES);
            assert_eq!(read(&file).expect("valid"), Some(&blob[..]));
        }
    }

    #[test]
    fn the_writes_of_one_epoch_spare_the_durable_slot() {
        let mut file = vec![0; TPM_FILE_BYTES];
        let offsets = [(false, 1), (false, 2), (true, 3), (true, 4), (false, 5)]
            .map(|(is_pending, byte)| store(&mut file, is_pending, &[byte], usize::MAX));
        assert_eq!(offsets, [0, SLOT_BYTES, SLOT_BYTES, SLOT_BYTES, 0]);
        assert_eq!(read(&file).expect("valid"), Some(&[5][..]));
    }

    #[test]
    fn a_damaged_file_is_not_taken_for_a_new_tpm() {
        let mut file = vec![0; TPM_FILE_BYTES];
        store(&mut file, false, &[1; 100], usize::MAX);
        for offset in [0, 8, 16, 24, 31, 131] {
            let mut damaged = file.clone();
            damaged[offset] ^= 0x80;
            assert!(matches!(read(&damaged), Err(TpmError::Damaged)), "{offset}");
        }
        assert!(matches!(read(&file[..20]), Err(TpmError::Damaged)));
    }
}
