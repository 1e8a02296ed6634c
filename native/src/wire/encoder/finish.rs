//! Finalizes frames: compression, header, checksums and transaction totals.

use std::ops::Range;

use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::super::compression::Codec;
use super::super::disk_writes::EncodedEntry;
use super::super::frame::{FrameKind, Header};
use super::super::limits::{HEADER_BYTES, MAX_PAYLOAD};
use super::super::payload::Payload;
use super::{Encoder, EpochId};

impl Encoder<'_> {
    pub(super) fn epoch_id(&self) -> EpochId {
        self.direction.open.expect("a transaction has begun")
    }

    pub(super) fn reserve_header(&mut self) -> usize {
        let at = self.outgoing.head.len();
        self.outgoing.head.extend_from_slice(&[0; HEADER_BYTES]);
        at
    }

    pub(super) fn finish_outputs(&mut self, epoch_id: EpochId, header_at: usize, count: u32) {
        let payload = &mut self.outgoing.head[header_at + HEADER_BYTES..];
        payload[..4].copy_from_slice(&count.to_le_bytes());
        self.finish_bulk(FrameKind::Outputs, epoch_id, header_at, &[], &[]);
        self.direction.tally.packets += u64::from(count);
    }

    /// Emits a small frame and counts it in the transaction totals.
    pub(super) fn counted_frame(&mut self, kind: FrameKind, epoch_id: EpochId, payload: &[u8]) {
        let checksum = self.small_frame(kind, epoch_id, payload);
        self.direction.tally.add_frame(kind, checksum);
    }

    pub(super) fn small_frame(
        &mut self,
        kind: FrameKind,
        epoch_id: EpochId,
        payload: &[u8],
    ) -> u64 {
        let checksum = xxh3_64(payload);
        let header_at = self.reserve_header();
        self.outgoing.head.extend_from_slice(payload);
        self.finish(kind, None, epoch_id, header_at, payload.len(), checksum);
        checksum
    }

    /// Finalizes a bulk frame. The payload consists of the bytes after the header in the head buffer, followed by `ranges`
    /// of `body`. The frame refers to those ranges in place unless the payload is compressed.
    pub(super) fn finish_bulk(
        &mut self,
        kind: FrameKind,
        epoch_id: EpochId,
        header_at: usize,
        body: &[u8],
        ranges: &[Range<usize>],
    ) {
        let payload_at = header_at + HEADER_BYTES;
        let in_body: usize = ranges.iter().map(Range::len).sum();
        let plain_bytes = self.outgoing.head.len() - payload_at + in_body;
        let (codec, payload_bytes, checksum) =
            if let Some((codec, checksum)) = self.compress(payload_at, plain_bytes, body, ranges) {
                let compressed_bytes = self.outgoing.head.len() - payload_at;
                (Some(codec), compressed_bytes, checksum)
            } else {
                let head = &self.outgoing.head[payload_at..];
                (None, plain_bytes, Payload { head, body, ranges }.checksum())
            };
        self.finish(kind, codec, epoch_id, header_at, payload_bytes, checksum);
        if codec.is_none() {
            for range in ranges {
                self.outgoing.push_body(range.clone());
            }
        }
        if kind.is_transaction() {
            self.direction.tally.add_frame(kind, checksum);
        }
    }

    /// Emits a frame of disk writes. The frame refers to their data in place unless the compressor needs the payload.
    pub(super) fn disk_frame(
        &mut self,
        kind: FrameKind,
        epoch_id: EpochId,
        entries: &[EncodedEntry],
    ) {
        let parts = || entries.iter().flat_map(EncodedEntry::parts);
        let payload_bytes = parts().map(<[u8]>::len).sum();
        let header_at = self.reserve_header();
        if self
            .direction
            .compressor
            .wants_after_trial(payload_bytes, parts())
        {
            parts().for_each(|part| self.outgoing.head.extend_from_slice(part));
            return self.finish_bulk(kind, epoch_id, header_at, &[], &[]);
        }
        let mut hasher = Xxh3::new();
        parts().for_each(|part| hasher.update(part));
        let checksum = hasher.digest();
        self.finish(kind, None, epoch_id, header_at, payload_bytes, checksum);
        for entry in entries {
            self.outgoing.head.extend_from_slice(&entry.header);
            self.outgoing.push_head();
            if !entry.data.is_empty() {
                self.outgoing.push_shared(entry.data.clone());
            }
        }
        if kind.is_transaction() {
            self.direction.tally.add_frame(kind, checksum);
        }
    }

    /// Compresses the payload if compression is enabled and saves enough. Returns the codec and the new checksum.
    fn compress(
        &mut self,
        payload_at: usize,
        plain_bytes: usize,
        body: &[u8],
        ranges: &[Range<usize>],
    ) -> Option<(Codec, u64)> {
        let (compressor, head) = (&mut self.direction.compressor, &mut self.outgoing.head);
        if !compressor.wants(plain_bytes) {
            return None;
        }
        let plain = Payload {
            head: &head[payload_at..],
            body,
            ranges,
        };
        let (codec, payload) = compressor.compress_parts(plain.parts())?;
        head.truncate(payload_at);
        head.extend_from_slice(payload);
        Some((codec, xxh3_64(payload)))
    }

    pub(super) fn finish(
        &mut self,
        kind: FrameKind,
        compression: Option<Codec>,
        epoch_id: EpochId,
        header_at: usize,
        payload_bytes: usize,
        payload_checksum: u64,
    ) {
        assert!(
            payload_bytes <= MAX_PAYLOAD,
            "{kind:?} payload is too large: {payload_bytes} bytes"
        );
        let header = Header {
            kind,
            compression,
            payload_len: u32::try_from(payload_bytes).expect("bounded above"),
            generation: epoch_id.generation,
            epoch: epoch_id.epoch,
            sequence: self.direction.next_sequence,
            payload_checksum,
            session: self.direction.session,
        };
        self.direction.next_sequence += 1;
        self.outgoing.head[header_at..][..HEADER_BYTES].copy_from_slice(&header.encode());
        self.outgoing.push_head();
    }
}
