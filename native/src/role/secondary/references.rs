//! Offers references to the primary, and fills the window that they can name.

use std::sync::mpsc;

use bytes::Bytes;

use super::{Engine, Peer, Ports};
use crate::disk::{DiskRead, Storage};
use crate::guest::Memory;
use crate::limits::PAGE_BYTES;
use crate::link::LinkError;
use crate::role::growth::Growth;
use crate::wire::references::{Digest, Offer, ReadRequest, ReferenceError, short_digest};
use crate::wire::{ControlKind, FrameKind, Window};

/// Each mismatch costs a reconnection. After this many, the secondary offers no more references.
const MISMATCHES_MAX: u32 = 3;

/// The end of a `ReadRequest`.
struct Read {
    first: u64,
    blocks: usize,
    found: Option<(Bytes, Vec<Digest>)>,
}

/// The state of a connection that allows references.
struct Offered {
    window: Window,
    growth: Growth,
    reads: (mpsc::Sender<Read>, mpsc::Receiver<Read>),
    /// The blocks that the primary may still request. This bounds the queue of a hung disk.
    room_blocks: usize,
}

#[derive(Default)]
pub struct References {
    /// The current connection has had its offer, or gets none.
    is_decided: bool,
    offered: Option<Offered>,
    mismatches: u32,
}

impl References {
    pub fn window(&self) -> Option<&Window> {
        self.offered.as_ref().map(|offered| &offered.window)
    }

    pub fn lose_link(&mut self) {
        (self.is_decided, self.offered) = (false, None);
    }

    /// Sends the key, once for each connection. Call this after a transaction, because the peer is then known to be a primary.
    pub fn offer<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        disks: &impl Storage,
        generation: u64,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        // Only a scrub can find the wrong page behind a mismatch.
        if std::mem::replace(&mut self.is_decided, true)
            || !P::Vm::HAS_SCRUB
            || disks.sizes().is_empty()
            || !peer.is_connected()
        {
            return Ok(());
        }
        if self.mismatches >= MISMATCHES_MAX {
            let (node, resource) = (&engine.spec.node, &engine.spec.resource);
            engine.report_replication_error(format!(
                "{node} has turned references off, because {MISMATCHES_MAX} did not match the replica, so disk I/O needs more of the sync link: \
                 run kemari verify {resource} --memory on the primary, and test the RAM of both nodes"
            ));
            return Ok(());
        }
        let Some(key) = engine.ports.reference_key() else {
            return Ok(());
        };
        let blocks = engine.sizes.window_blocks;
        let has_memory = engine.ports.has_spare_memory(blocks as usize * PAGE_BYTES);
        let window_blocks = if has_memory { blocks } else { 0 };
        let offer = Offer { key, window_blocks };
        self.offered = Some(Offered {
            window: Window::new(&offer),
            growth: Growth::new(engine.sizes.growth_step_bytes),
            reads: mpsc::channel(),
            room_blocks: window_blocks as usize,
        });
        peer.send(|encoder| {
            encoder.control(ControlKind::ReferenceKey, generation, 0, &offer.encode());
        })
    }

    /// Records a reference that could not be resolved. The link then ends, which drops the window and makes the primary resend
    /// the page. After a wrong page, the primary must not trust the replica's other pages.
    pub fn note_failure<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        error: ReferenceError,
        generation: u64,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        self.mismatches += 1;
        match error {
            ReferenceError::Page(page) => {
                engine.report_mismatch(Some(page.into()), 1);
                peer.send(|encoder| encoder.control(ControlKind::ScrubDigests, generation, 0, &[]))
            }
            ReferenceError::Window(_) => {
                engine.report_mismatch(None, 1);
                Ok(())
            }
            ReferenceError::Invalid => Ok(()),
        }
    }

    /// Fails if the window cannot grow. The primary then reconnects at once, and gets an offer without a window.
    fn check_memory<P: Ports>(&mut self, engine: &Engine<P>) -> Result<(), LinkError> {
        let Some(Offered { window, growth, .. }) = &mut self.offered else {
            return Ok(());
        };
        let (bytes, has_room) = (window.bytes(), |step| engine.ports.has_memory(step));
        (growth.allows(bytes, engine.now(), has_room).then_some(()))
            .ok_or(LinkError::NoMemory { mib: bytes >> 20 })
    }

    /// Handles `Blocks`.
    pub fn receive_blocks<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        payload: &[u8],
    ) -> Result<(), LinkError> {
        self.check_memory(engine)?;
        let received = (self.offered.as_mut()).and_then(|it| it.window.receive(payload).ok());
        received.ok_or(LinkError::unexpected(
            FrameKind::Blocks,
            "the window cannot take them",
        ))
    }

    /// Handles `ReadRequest`.
    pub fn start_read<P: Ports>(
        &mut self,
        engine: &Engine<P>,
        disks: &impl Storage,
        payload: &[u8],
    ) -> Result<(), LinkError> {
        self.check_memory(engine)?;
        let started = (self.offered.as_mut().zip(ReadRequest::decode(payload)))
            .and_then(|(offered, request)| offered.start_read(disks, request));
        started.ok_or(LinkError::unexpected(
            FrameKind::ReadRequest,
            "the window cannot take that read",
        ))
    }

    /// Adds the completed reads to the window, and sends their digests.
    pub fn answer_reads<P: Ports>(
        &mut self,
        generation: u64,
        peer: &mut Peer<P>,
    ) -> Result<(), LinkError> {
        let Some(offered) = &mut self.offered else {
            return Ok(());
        };
        for Read {
            first,
            blocks,
            found,
        } in offered.reads.1.try_iter()
        {
            offered.room_blocks += blocks;
            let (data, digests) = found.unwrap_or_default();
            offered.window.fill(first, &data);
            let payload: Vec<_> = digests.iter().flat_map(short_digest).collect();
            peer.send(|encoder| {
                encoder.control(ControlKind::ReadDigests, generation, first, &payload);
            })?;
        }
        Ok(())
    }
}

impl Offered {
    fn start_read(&mut self, disks: &impl Storage, request: ReadRequest) -> Option<()> {
        let (disk, blocks) = (request.disk.into(), usize::from(request.blocks));
        let range = request.offset..request.offset.checked_add((blocks * PAGE_BYTES) as u64)?;
        self.room_blocks = self.room_blocks.checked_sub(blocks)?;
        let first = self.window.reserve(blocks).ok()?;
        let (hasher, reads) = (self.window.hasher().clone(), self.reads.0.clone());
        let done = move |data: Option<Bytes>| {
            let found = data.map(|data| (data.clone(), hasher.digests(&data)));
            // The connection may have ended.
            let _ = reads.send(Read {
                first,
                blocks,
                found,
            });
        };
        disks.queue_read(DiskRead { disk, range }, Box::new(done));
        Some(())
    }
}
