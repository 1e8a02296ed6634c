//! The payloads of `DiskMarks` and `DiskBegin`, used to resync replicated disks. `DiskCopy` uses the `DiskWrites` format.
//!
//! ```text
//! DiskMarks  copy, then the dirty bitmap: one bit per disk region, lowest first
//! DiskBegin  copy*
//! copy       disk u8, id 16 bytes; from protocol version 16 on, also own sync point u64, common sync point u64
//! ```

use uuid::Uuid;

use super::limits::PROTOCOL_SYNC_POINTS;
use crate::disk::{Identity, ReplicaBitmap, SyncPoints};

fn put(copy: &Identity, payload: &mut Vec<u8>) {
    payload.push(copy.disk);
    payload.extend_from_slice(copy.id.as_bytes());
    if let Some(points) = copy.points {
        payload.extend(points.own.to_le_bytes());
        payload.extend(points.common.to_le_bytes());
    }
}

fn take<const BYTES: usize>(payload: &mut &[u8]) -> Option<[u8; BYTES]> {
    let (taken, rest) = payload.split_first_chunk()?;
    *payload = rest;
    Some(*taken)
}

fn read(payload: &mut &[u8], protocol: u16) -> Option<Identity> {
    let [disk] = take(payload)?;
    let id = Uuid::from_bytes(take(payload)?);
    let mut points = None;
    if protocol >= PROTOCOL_SYNC_POINTS {
        let own = u64::from_le_bytes(take(payload)?);
        let common = u64::from_le_bytes(take(payload)?);
        points = Some(SyncPoints { own, common });
    }
    Some(Identity { disk, id, points })
}

/// Adapts a bitmap to the protocol version. A primary without sync points that has shared some with this replica has been
/// downgraded, or has returned to a snapshot. It cannot tell which, so it must copy everything.
pub fn adapt_marks(marked: &mut ReplicaBitmap, protocol: u16) {
    let removed = (marked.copy.points).take_if(|_| protocol < PROTOCOL_SYNC_POINTS);
    if removed.is_some_and(|points| !points.are_in_step(SyncPoints::default())) {
        marked.marks.fill(u8::MAX);
    }
}

/// Encodes a `DiskMarks` payload.
pub fn encode_marks(marked: &ReplicaBitmap) -> Vec<u8> {
    let mut payload = Vec::new();
    put(&marked.copy, &mut payload);
    payload.extend_from_slice(&marked.marks);
    payload
}

/// Decodes a `DiskMarks` payload. Returns `None` if the identity is truncated.
pub fn decode_marks(mut payload: &[u8], protocol: u16) -> Option<ReplicaBitmap> {
    let copy = read(&mut payload, protocol)?;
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
pub fn decode_copies(mut payload: &[u8], protocol: u16) -> Option<Vec<Identity>> {
    let mut copies = Vec::new();
    while !payload.is_empty() {
        copies.push(read(&mut payload, protocol)?);
    }
    Some(copies)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(disk: u8, points: Option<SyncPoints>) -> Identity {
        let id = Uuid::from_u128(disk.into());
        Identity { disk, id, points }
    }

    #[test]
    fn identities_and_bitmaps_round_trip() {
        for (protocol, points) in [(15, None), (16, Some(SyncPoints { own: 7, common: 5 }))] {
            let copies = [copy(1, points), copy(9, points)];
            let payload = encode_copies(&copies);
            assert_eq!(decode_copies(&payload, protocol), Some(copies.to_vec()));
            assert_eq!(decode_copies(&payload[1..], protocol), None);
            let marked = ReplicaBitmap {
                copy: copies[0],
                marks: vec![1, 2, 3],
            };
            let payload = encode_marks(&marked);
            assert_eq!(decode_marks(&payload, protocol), Some(marked));
            assert_eq!(decode_marks(&payload[..payload.len() - 4], protocol), None);
        }
    }

    #[test]
    fn an_older_primary_copies_everything_only_if_the_replica_has_shared_a_point() {
        for (protocol, common, expected) in [(15, 0, 1), (15, 5, u8::MAX), (16, 5, 1)] {
            let mut marked = ReplicaBitmap {
                copy: copy(1, Some(SyncPoints { own: 7, common })),
                marks: vec![1],
            };
            adapt_marks(&mut marked, protocol);
            assert_eq!(marked.marks, [expected]);
            assert_eq!(marked.copy.points.is_some(), protocol == 16);
        }
    }
}
