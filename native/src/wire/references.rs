//! References name a block of 4 KiB that the secondary already has. The primary sends one in place of a page or a written block.
//!
//! ```text
//! reference     source u32, digest [u8; 16]
//! ReferenceKey  key [u8; 16], size of the window in blocks u32
//! References    { page u64, reference }+
//! Blocks        { digest [u8; 16], block [u8; 4096] }+
//! ReadRequest   disk u8, blocks u16, offset u64
//! ReadDigests   the first 8 bytes of each block's digest, or nothing if the read has failed
//! ```
//! A source below the number of guest pages is that page, with the earlier frames of the transaction applied. The higher sources
//! are the places of the [`Window`](super::Window).
//!
//! A digest is POLYVAL (RFC 8452) under a random key of the connection. The difference of two digests is a polynomial of degree 256
//! in that key. Two different blocks therefore collide for at most one key in 2^120, even if a client chose them. The secondary
//! hashes each block when a reference uses it, and compares the whole digest before its ack. Neither an error in the primary's index
//! nor a damaged source can therefore spread.

use polyval::Polyval;
use polyval::universal_hash::UniversalHash;
use rustix::rand::{GetRandomFlags, getrandom};
use thiserror::Error;

use super::cursor::Cursor;
use super::limits::{MAX_RAW_PAGES_PER_FRAME, MAX_WINDOW_BLOCKS, PAGE_BYTES};

/// The unit of a reference.
pub type Block = [u8; PAGE_BYTES];
/// The keyed digest of a block.
pub type Digest = [u8; 16];
/// The key of the digests.
pub type Key = [u8; polyval::KEY_SIZE];

/// The size of a reference on the wire.
pub(super) const REFERENCE_BYTES: usize = 4 + size_of::<Digest>();
/// The size of an entry of `References`.
pub(super) const PAGE_REFERENCE_BYTES: usize = 8 + REFERENCE_BYTES;

/// A reference that the secondary cannot resolve.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum ReferenceError {
    /// The payload is malformed, it names an empty place of the window, or the connection has no key.
    #[error("a reference is malformed or unexpected")]
    Invalid,
    /// A page has other contents than the primary expects.
    #[error("page {0} of the replica does not match the peer's reference")]
    Page(u32),
    /// A place of the window has other contents than the primary expects.
    #[error("block {0} of the window does not match the peer's reference")]
    Window(usize),
}

/// Returns a fresh key, or `None` if the kernel has no random numbers.
pub fn random_key() -> Option<Key> {
    let mut key = Key::default();
    // A request of up to 256 bytes is never short.
    getrandom(&mut key, GetRandomFlags::empty()).ok()?;
    Some(key)
}

/// Computes the digests of one connection.
#[derive(Debug, Clone)]
pub struct BlockHasher(Polyval);

impl BlockHasher {
    /// Creates the hasher for `key`.
    pub fn new(key: Key) -> Self {
        Self(Polyval::new(&key.into()))
    }

    /// Hashes one block.
    pub fn digest(&self, block: &Block) -> Digest {
        let mut hasher = self.0.clone();
        hasher.update_padded(block);
        hasher.finalize().into()
    }

    /// Hashes each whole block of `data`.
    pub fn digests(&self, data: &[u8]) -> Vec<Digest> {
        (data.as_chunks().0.iter().map(|block| self.digest(block))).collect()
    }
}

/// The part of a digest by which the primary finds a block.
pub fn short_digest(digest: &Digest) -> [u8; 8] {
    digest.as_chunks().0[0]
}

/// The place of a block on the secondary, and the digest that it must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Reference {
    /// A page, or a place of the window.
    pub source: u32,
    /// The digest of the primary's block.
    pub digest: Digest,
}

impl Reference {
    pub(super) fn encode(&self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.source.to_le_bytes());
        into.extend_from_slice(&self.digest);
    }

    pub(super) fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let source = cursor.u32()?;
        let digest = *cursor.take(size_of::<Digest>())?.first_chunk()?;
        Some(Self { source, digest })
    }
}

/// The payload of `ReferenceKey`.
#[derive(Clone, Copy)]
pub struct Offer {
    /// The key of the digests.
    pub key: Key,
    /// The size of the window. It is 0 if the secondary has no memory for one.
    pub window_blocks: u32,
}

impl Offer {
    /// Encodes the payload.
    pub fn encode(&self) -> Vec<u8> {
        [&self.key[..], &self.window_blocks.to_le_bytes()].concat()
    }

    /// Returns `None` if the payload is malformed.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        let (&key, rest) = payload.split_first_chunk()?;
        let window_blocks = u32::from_le_bytes(rest.try_into().ok()?);
        (window_blocks <= MAX_WINDOW_BLOCKS).then_some(Self { key, window_blocks })
    }
}

/// The payload of `ReadRequest`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadRequest {
    /// The number of the disk.
    pub disk: u8,
    /// The length of the read, from 1 to [`MAX_RAW_PAGES_PER_FRAME`] blocks.
    pub blocks: u16,
    /// Its start, in bytes.
    pub offset: u64,
}

impl ReadRequest {
    /// Encodes the payload.
    pub fn encode(&self) -> Vec<u8> {
        let (blocks, offset) = (self.blocks.to_le_bytes(), self.offset.to_le_bytes());
        [&[self.disk][..], &blocks, &offset].concat()
    }

    /// Returns `None` if the payload is malformed.
    pub fn decode(payload: &[u8]) -> Option<Self> {
        let (&disk, rest) = payload.split_first()?;
        let mut cursor = Cursor::new(rest);
        let (blocks, offset) = (cursor.u16()?, cursor.u64()?);
        let is_valid = (1..=MAX_RAW_PAGES_PER_FRAME).contains(&blocks.into());
        (is_valid && cursor.rest().is_empty()).then_some(Self {
            disk,
            blocks,
            offset,
        })
    }
}
