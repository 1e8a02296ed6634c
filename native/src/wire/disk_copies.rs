//! The payloads of `DiskMarks` and `DiskBegin`, used to resync replicated disks. `DiskCopy` uses the `DiskWrites` format.
//!
//! ```text
//! DiskMarks  copy, then the dirty bitmap: one bit per disk region, lowest first
//! DiskBegin  copy*
//! copy       disk u8, id 16 bytes, own sync point u64, common sync point u64; then the boots, if bit 7 of `disk` is set
//! ```

use uuid::Uuid;

use crate::disk::{Boots, Identity, ReplicaBitmap, SyncPoints};

const HAS_BOOTS: u8 = 0x80;

fn put(copy: &Identity, payload: &mut Vec<u8>) {
    payload.push(copy.disk | if copy.has_boots { HAS_BOOTS } else { 0 });
    payload.extend_from_slice(copy.id.as_bytes());
    payload.extend(copy.points.own.to_le_bytes());
    payload.extend(copy.points.common.to_le_bytes());
    if copy.has_boots {
        copy.points.boots.encode(payload);
    }
}

fn take<const BYTES: usize>(payload: &mut &[u8]) -> Option<[u8; BYTES]> {
    let (taken, rest) = payload.split_first_chunk()?;
    *payload = rest;
    Some(*taken)
}

fn read(payload: &mut &[u8]) -> Option<Identity> {
    let [disk] = take(payload)?;
    let id = Uuid::from_bytes(take(payload)?);
    let own = u64::from_le_bytes(take(payload)?);
    let common = u64::from_le_bytes(take(payload)?);
    let has_boots = disk & HAS_BOOTS != 0;
    let boots = if has_boots {
        Boots::decode(payload)?
    } else {
        Boots::default()
    };
    let points = SyncPoints { own, common, boots };
    Some(Identity {
        disk: disk & !HAS_BOOTS,
        id,
        points,
        has_boots,
    })
}

/// Encodes a `DiskMarks` payload.
pub fn encode_marks(marked: &ReplicaBitmap) -> Vec<u8> {
    let mut payload = Vec::new();
    put(&marked.copy, &mut payload);
    payload.extend_from_slice(&marked.marks);
    payload
}

/// Decodes a `DiskMarks` payload. Returns `None` if the identity is truncated.
pub fn decode_marks(mut payload: &[u8]) -> Option<ReplicaBitmap> {
    let copy = read(&mut payload)?;
    let marks = payload.to_vec();
    Some(ReplicaBitmap { copy, marks })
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
pub fn decode_copies(mut payload: &[u8]) -> Option<Vec<Identity>> {
    let mut copies = Vec::new();
    while !payload.is_empty() {
        copies.push(read(&mut payload)?);
    }
    Some(copies)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(disk: u8) -> Identity {
        let points = SyncPoints::at(3).booted(8).shared(5).booted(9);
        let id = Uuid::from_u128(disk.into());
        Identity {
            disk,
            id,
            points,
            has_boots: true,
        }
    }

    #[test]
    fn identities_and_bitmaps_round_trip() {
        let mut copies = [copy(1), copy(9)];
        copies[1].drop_boots();
        let payload = encode_copies(&copies);
        assert_eq!(decode_copies(&payload), Some(copies.to_vec()));
        assert_eq!(decode_copies(&payload[..payload.len() - 1]), None);
        let marked = ReplicaBitmap {
            copy: copies[0],
            marks: vec![1, 2, 3],
        };
        let payload = encode_marks(&marked);
        assert_eq!(decode_marks(&payload), Some(marked));
        assert_eq!(decode_marks(&payload[..payload.len() - 4]), None);
    }
}
