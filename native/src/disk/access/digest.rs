//! Computes the digests by which `kemari verify` compares two disk replicas.

use std::io;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_128;

use crate::disk::backend::buffer::Buffer;
use crate::disk::backend::store::Store;

const BLOCK_MAX_BYTES: u64 = 4 << 20;
const BLOCKS_MAX: u64 = 1024;

/// Returns the digest of each block of `range`, in hexadecimal.
pub(super) fn digests(
    store: &Store,
    range: Range<u64>,
    block_bytes: u64,
) -> io::Result<Vec<String>> {
    let is_valid = (1..=BLOCK_MAX_BYTES).contains(&block_bytes)
        && range.end <= store.bytes()
        && (range.end - range.start).div_ceil(block_bytes) <= BLOCKS_MAX;
    if !is_valid {
        let message = "the range exceeds the disk or the limits of a digest request";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }
    let length = |bytes| usize::try_from(bytes).expect("checked above");
    // Read several small blocks at once.
    let piece_bytes = BLOCK_MAX_BYTES / block_bytes * block_bytes;
    let mut buffer = Buffer::new(0);
    let mut digests = Vec::new();
    for offset in range.clone().step_by(length(piece_bytes)) {
        buffer.resize(length(piece_bytes.min(range.end - offset)));
        store.read_in_background(offset, &mut buffer)?;
        let blocks = buffer.chunks(length(block_bytes));
        digests.extend(blocks.map(|block| format!("{:032x}", xxh3_128(block))));
    }
    Ok(digests)
}
