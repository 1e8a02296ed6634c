//! The payloads of `DiskMarks` and `DiskBegin`, used to resync replicated disks. `DiskCopy` uses the `DiskWrites` format.
//!
//! ```text
//! DiskMarks  copy, then the dirty bitmap: one bit per disk region, lowest first
//! DiskBegin  copy*
//! copy       disk u8, id 16 bytes
//! ```

use uuid::Uuid;

use crate::disk::{Identity, ReplicaBitmap};

/// Size of an encoded disk replica identity, in bytes.
const COPY_BYTES: usize = 17;

fn put(copy: &Identity, payload: &mut Vec<u8>) {
    payload.push(copy.disk);
    payload.extend_from_slice(copy.id.as_bytes());
}

fn read(bytes: &[u8; COPY_BYTES]) -> Identity {
    let [disk, id @ ..] = *bytes;
    Identity {
        disk,
        id: Uuid::from_bytes(id),
    }
}

/// Encodes a `DiskMarks` payload.
pub fn encode_marks(marked: &ReplicaBitmap) -> Vec<u8> {
    let mut payload = Vec::with_capacity(COPY_BYTES + marked.marks.len());
    put(&marked.copy, &mut payload);
    payload.extend_from_slice(&marked.marks);
    payload
}

/// Decodes a `DiskMarks` payload. Returns `None` if the identity is truncated.
pub fn decode_marks(payload: &[u8]) -> Option<ReplicaBitmap> {
    let (copy, marks) = payload.split_first_chunk()?;
    Some(ReplicaBitmap {
        copy: read(copy),
        marks: marks.to_vec(),
    })
}

/// Encodes a `DiskBegin` payload.
pub fn encode_copies(copies: &[Identity]) -> Vec<u8> {
    let mut payload = Vec::new();
    for copy in copies {
        put(copy, &mut payload);
    }
    payload
}

/// Decodes a `DiskBegin` payload. Returns `None` if an identity is truncated.
pub fn decode_copies(payload: &[u8]) -> Option<Vec<Identity>> {
    let (copies, rest) = payload.as_chunks();
    rest.is_empty().then(|| copies.iter().map(read).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_and_bitmaps_round_trip() {
        let copies = [1, 9].map(|disk| Identity {
            disk,
            id: Uuid::from_u128(disk.into()),
        });
        let payload = encode_copies(&copies);
        assert_eq!(decode_copies(&payload), Some(copies.to_vec()));
        assert_eq!(decode_copies(&payload[1..]), None);
        let marked = ReplicaBitmap {
            copy: copies[0],
            marks: vec![1, 2, 3],
        };
        let payload = encode_marks(&marked);
        assert_eq!(decode_marks(&payload), Some(marked));
        assert_eq!(decode_marks(&payload[..16]), None);
    }
}
