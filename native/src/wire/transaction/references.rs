//! Stages the frames that may contain references. The transaction keeps the data, so its ack and its replay need no source.

use super::super::cursor::Cursor;
use super::super::disk_writes::{self, DiskWritesError};
use super::super::frame::FrameKind;
use super::super::limits::{MAX_RAW_PAGES_PER_FRAME, PAGE_BYTES};
use super::super::pages::{KIND_RAW, PageRuns, RUN_BYTES};
use super::super::references::{PAGE_REFERENCE_BYTES, Reference, ReferenceError};
use super::super::resolver::{Resolver, Sources};
use super::{Assembler, Phase, Violation};

impl Assembler {
    /// Stages a `References` frame as a `Pages` payload.
    pub(super) fn take_references(
        &mut self,
        payload: &[u8],
        sources: Option<Sources<'_>>,
    ) -> Result<(), Violation> {
        let (Some(sources), (entries, [])) = (sources, payload.as_chunks::<PAGE_REFERENCE_BYTES>())
        else {
            return Err(ReferenceError::Invalid.into());
        };
        let count = u32::try_from(entries.len()).ok();
        let count = count.filter(|_| entries.len() <= MAX_RAW_PAGES_PER_FRAME);
        let count = count.ok_or(ReferenceError::Invalid)?;
        let start = self.staged.len();
        let end = start + 4 + entries.len() * (RUN_BYTES + PAGE_BYTES);
        self.grow(end)?;
        self.staged.extend_from_slice(&count.to_le_bytes());
        for entry in entries {
            for field in [&entry[..8], &1u32.to_le_bytes(), &KIND_RAW.to_le_bytes()] {
                self.staged.extend_from_slice(field);
            }
        }
        let contents_at = self.staged.len();
        self.staged.resize(end, 0);
        let (staged, contents) = self.staged.split_at_mut(contents_at);
        let mut resolver = Resolver {
            sources,
            guest_pages: self.guest_pages,
            staged,
            payloads: &self.page_payloads,
            pages: &mut self.staged_pages,
        };
        for (entry, into) in entries.iter().zip(contents.as_chunks_mut().0) {
            let reference = Reference::decode(&mut Cursor::new(&entry[8..]));
            resolver.copy(reference.ok_or(ReferenceError::Invalid)?, into)?;
        }
        self.tally.pages += PageRuns::decode(&self.staged[start..], self.guest_pages)?.pages();
        self.end_page_payload(FrameKind::Pages);
        Ok(())
    }

    pub(super) fn take_disk_writes(
        &mut self,
        payload: &[u8],
        sources: Option<Sources<'_>>,
    ) -> Result<(), Violation> {
        let resolver = sources.map(|sources| Resolver {
            sources,
            guest_pages: self.guest_pages,
            staged: &self.staged,
            payloads: &self.page_payloads,
            pages: &mut self.staged_pages,
        });
        match disk_writes::decode_with(payload, &self.disks, &mut self.writes, resolver) {
            Err(DiskWritesError::Reference(error)) => return Err(error.into()),
            decoded => decoded?,
        }
        let limit = self.limit_bytes;
        if self.writes.charged() > limit - self.staged.len() {
            return Err(Violation::TooLarge { limit });
        }
        self.phase = Phase::DiskWrites;
        Ok(())
    }
}
