//! Sends the disk writes of an epoch, each block at most once.
//!
//! The next checkpoint waits for the write-back of the previous one. The link would be idle meanwhile, so the primary sends the
//! open epoch's large writes to the secondary's window. They have no effect there until a transaction refers to them (I1, I6).

use std::collections::HashMap;

use bytes::Bytes;

use super::Checkpoints;
use crate::disk::Storage;
use crate::limits::PAGE_BYTES;
use crate::role::primary::Ports;
use crate::wire::limits::MAX_RAW_PAGES_PER_FRAME;
use crate::wire::references::{Digest, short_digest};

/// The writes of the open epoch that have been considered for early sending.
#[derive(Debug, Default)]
pub(super) struct EarlyWrites {
    /// Their digests, by address and length. The kept data cannot change, and no other write can have its address.
    hashed: HashMap<(usize, usize), (Bytes, Vec<Digest>)>,
    /// The last attempt has found a write, so there may be more.
    pub(super) may_continue: bool,
    /// Their size on the link, which counts toward the next checkpoint.
    pub(super) sent_bytes: u64,
}

fn identity(data: &Bytes) -> (usize, usize) {
    (data.as_ptr().addr(), data.len())
}

impl<P: Ports> Checkpoints<'_, P> {
    /// Sends one frame of early writes if the link is idle during a write-back.
    pub fn send_early_writes(&mut self) {
        let (early, index) = (
            &mut self.capture.early_writes,
            &mut self.capture.encoder.references,
        );
        early.may_continue = false;
        let may_send = self.output.is_writing_back() && self.peer.is_idle();
        let Some((index, link)) = index.as_mut().filter(|_| may_send).zip(self.peer.sender())
        else {
            return;
        };
        let max_bytes = MAX_RAW_PAGES_PER_FRAME.min(index.window().size()) * PAGE_BYTES;
        let Some(data) = self
            .guest
            .disks()
            .with_bulk_log(|log| log.take_write(max_bytes))
        else {
            return;
        };
        early.may_continue = true;
        if !data.len().is_multiple_of(PAGE_BYTES) {
            return;
        }
        let digests = index.hasher().digests(&data);
        let blocks = digests.iter().copied().zip(data.chunks(PAGE_BYTES));
        // No reference can name a block of zeros.
        let is_missing = |digest| digest != Digest::default() && index.find(digest).is_none();
        let missing: Vec<_> = blocks.filter(|(digest, _)| is_missing(*digest)).collect();
        if !missing.is_empty()
            && let Some(first) = index.reserve(missing.len())
        {
            index.fill(
                first,
                missing.iter().map(|(digest, _)| short_digest(digest)),
            );
            let blocks = missing
                .into_iter()
                .map(|(digest, block)| (digest, data.slice_ref(block)));
            let before = link.outgoing.bytes_encoded();
            link.encoder().blocks(self.guest.generation(), blocks);
            early.sent_bytes += link.outgoing.bytes_encoded() - before;
        }
        early.hashed.insert(identity(&data), (data, digests));
        self.peer.flush(self.capture.staged());
    }

    /// The early writes that still wait for the link. An epoch without any saves the system call.
    pub(super) fn unsent_early_bytes(&self) -> u64 {
        let link = (self.peer.link()).filter(|_| !self.capture.early_writes.hashed.is_empty());
        link.map_or(0, |link| link.queued_bytes().into())
    }

    /// Encodes the disk writes of the transaction, after its pages.
    pub(super) fn encode_disk_writes(&mut self) {
        let hashed = &mut self.capture.early_writes.hashed;
        let Some((link, in_flight)) = self.peer.sender().zip(self.output.in_flight()) else {
            return;
        };
        let (index, encoded) = (
            &mut self.capture.encoder.references,
            &mut self.capture.costs.encoded,
        );
        let before = link.outgoing.bytes_encoded();
        link.encoder().disk_writes_with(in_flight.writes(), |data| {
            let Some(index) = index.as_mut().filter(|index| index.is_on) else {
                return Vec::new();
            };
            let digests = match hashed.remove(&identity(data)) {
                Some((_, digests)) => digests,
                None => index.hasher().digests(data),
            };
            let references: Vec<_> = digests.into_iter().map(|it| index.find(it)).collect();
            for reference in references.iter().flatten() {
                index.note_named(reference.source);
                encoded.references += 1;
            }
            references
        });
        encoded.disk_bytes = link.outgoing.bytes_encoded() - before;
        hashed.clear();
    }
}
