//! The replica's state other than guest RAM. It does not survive an engine restart.

use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use super::host_clocks::{Arrival, HostClocks};
use crate::control::State;
use crate::disk::Writes;
use crate::guest::{CapturedAt, Ram};
use crate::limits::{APPLY_TURN_PAGES, MIRRORED_INPUTS_MAX_BYTES, PAGE_BYTES};
use crate::output_buffer::PacketLog;
use crate::support::fault::{Fault, is_injected};
use crate::wire::{
    Committed, CompleteTransaction, Content, DeviceState, Header, PageRuns, PagesError,
    ReplicaHeld, device_state_hash, page_hash,
};

/// Completeness of the replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReplicaState {
    /// No replica exists.
    #[default]
    Empty,
    /// An initial sync is in progress. RAM is inconsistent.
    Receiving,
    /// Complete up to its epoch.
    InSync,
    /// Complete, and the primary has stopped for a switchover.
    HandedOver,
}

impl ReplicaState {
    /// The state shown in the status.
    pub fn shown(self) -> State {
        match self {
            Self::Empty => State::Empty,
            Self::Receiving => State::Receiving,
            Self::InSync => State::InSync,
            Self::HandedOver => State::HandedOver,
        }
    }
}

/// The replica's state other than guest RAM.
#[derive(Debug, Default)]
pub struct Replica {
    /// Completeness of the replica.
    pub state: ReplicaState,
    /// Generation of the replicated guest.
    pub generation: u64,
    /// Last applied epoch.
    pub epoch: u64,
    /// The engine instance that sent the replica.
    pub primary_engine_id: Uuid,
    /// Capture time of the last checkpoint, if there is one.
    pub captured: Option<CapturedAt>,
    /// The guest had powered off at that checkpoint and must not resume.
    pub ended: bool,
    /// Wall-clock differences between the hosts.
    pub clocks: HostClocks,
    /// State of CPUs and devices at the end of that epoch.
    pub device_state: Vec<u8>,
    /// Hash of `device_state` when it was received.
    pub device_state_hash: Option<u64>,
    /// Acknowledged output whose release the primary has not confirmed. It lacks bulk TCP data (`output_buffer/bulk.rs`).
    pub unreleased: PacketLog,
    /// Disk writes of the last epoch. Only these may be missing from the storage backends.
    pub writes: Arc<Writes>,
    /// Mirrored inbound packets of the current and the previous epoch. Those of the previous epoch may still have been
    /// queued at the capture. Replaying them can create duplicates, which networks permit.
    pub inputs: [PacketLog; 2],
    /// Bytes of RAM received in the initial sync.
    pub sync_bytes: u64,
    /// The outdated replica whose RAM is still intact. It can never resume, but it shortens the next initial sync.
    pub base: Option<ReplicaHeld>,
}

impl Replica {
    /// Whether the guest can resume from this replica.
    pub fn is_complete(&self) -> bool {
        matches!(self.state, ReplicaState::InSync | ReplicaState::HandedOver)
    }

    /// Whether the switchover offer names exactly this replica's generation and epoch.
    pub fn can_be_handed_over(&self, offer: &Header) -> bool {
        self.state == ReplicaState::InSync
            && offer.generation == self.generation
            && offer.epoch == self.epoch
    }

    /// The checkpoint that RAM holds, if there is one.
    pub fn held(&self) -> Option<ReplicaHeld> {
        let own = self.is_complete().then_some(ReplicaHeld {
            generation: self.generation,
            epoch: self.epoch,
            primary_engine_id: self.primary_engine_id,
        });
        own.or(self.base)
    }

    /// Empties the replica but keeps its generation number. An empty replica keeps its base.
    pub fn discard(&mut self) {
        *self = Self {
            generation: self.generation,
            base: self.base,
            ..Self::default()
        };
    }

    /// Resets the replica for an initial sync. That changes RAM, so the base is lost.
    pub fn begin(&mut self, generation: u64, primary_engine_id: Uuid) {
        *self = Self {
            state: ReplicaState::Receiving,
            generation,
            primary_engine_id,
            base: self.base.filter(|_| is_injected(Fault::ReuseBase)),
            ..Self::default()
        };
    }

    /// Adopts the local guest's final state in a role reversal. No output is pending.
    pub fn keep(&mut self, device_state: Vec<u8>, captured: CapturedAt) {
        self.device_state_hash = Some(device_state_hash(&device_state));
        self.device_state = device_state;
        self.captured = Some(captured);
        self.state = ReplicaState::InSync;
    }

    /// Records a mirrored inbound packet.
    ///
    /// After a switchover no transaction rotates the logs, so the newest packets replace the oldest.
    pub fn note_input(&mut self, packet: &[u8]) {
        let is_full = self.inputs[0].bytes() + packet.len() > MIRRORED_INPUTS_MAX_BYTES;
        if is_full && self.state == ReplicaState::HandedOver {
            self.inputs.swap(0, 1);
            self.inputs[0].clear();
        } else if is_full || !self.is_complete() {
            return;
        }
        self.inputs[0].push(packet);
    }

    /// Applies pages of an initial sync.
    ///
    /// # Errors
    /// If the payload is invalid for this guest. RAM is unchanged then.
    pub fn apply_sync_pages(
        &mut self,
        ram: &mut impl Ram,
        payload: &[u8],
        guest_pages: u64,
    ) -> Result<(), PagesError> {
        let runs = PageRuns::decode(payload, guest_pages)?;
        self.sync_bytes += runs.pages() * PAGE_BYTES as u64;
        for run in runs {
            let offset = offset_of(run.first_page);
            match run.content {
                Content::Raw(bytes) => ram.write_through(offset, bytes),
                Content::Zero => ram.zero_through(offset, run.pages as usize * PAGE_BYTES),
            }
        }
        Ok(())
    }

    /// Whether the replica matches a delta base that the primary used.
    pub fn holds(&self, ram: &impl Ram, committed: Committed) -> bool {
        match committed {
            Committed::Page { page, hash } => {
                let mut contents = [0; PAGE_BYTES];
                ram.copy_out(offset_of(page), &mut contents);
                page_hash(&contents) == hash
            }
            Committed::DeviceState { hash } => {
                self.device_state_hash == Some(hash) && !self.is_device_state_damaged()
            }
        }
    }

    /// Whether the device state has changed since it was received. Deltas keep most of it in place for as long as the link lasts.
    pub fn is_device_state_damaged(&self) -> bool {
        self.is_complete() && self.device_state_hash != Some(device_state_hash(&self.device_state))
    }

    /// Applies a complete transaction and advances to its epoch. Calls `meanwhile` periodically.
    pub fn apply(
        &mut self,
        ram: &mut impl Ram,
        transaction: CompleteTransaction<'_>,
        arrival: Arrival,
        mut meanwhile: impl FnMut(),
    ) {
        let mut written = 0;
        for run in transaction.runs() {
            write(ram, run.first_page, run.pages, run.content);
            written += run.pages;
            if written >= APPLY_TURN_PAGES {
                written = 0;
                meanwhile();
            }
        }
        for delta in transaction.deltas() {
            let page = offset_of(delta.page);
            for (offset, bytes) in delta.pieces() {
                ram.copy_in(page + offset, bytes);
            }
        }
        match transaction.device_state() {
            DeviceState::Whole(state) => {
                self.device_state.clear();
                self.device_state.extend_from_slice(state);
            }
            DeviceState::Delta(delta) => delta.apply(&mut self.device_state),
        }
        self.device_state_hash = Some(device_state_hash(&self.device_state));
        let opening = transaction.opening();
        self.captured = Some(CapturedAt {
            at: self.clocks.note(opening.captured_ns, arrival),
            lag: Duration::from_nanos(opening.lag_ns),
        });
        self.ended = opening.ended && !is_injected(Fault::ResumePoweredOffGuest);
        if opening.released_epoch >= self.epoch {
            self.unreleased.clear();
        }
        for packet in transaction.packets() {
            if !is_injected(Fault::KeepNoOutputs) {
                self.unreleased.push(packet);
            }
        }
        self.inputs.swap(0, 1);
        self.inputs[0].clear();
        self.epoch = transaction.epoch();
        self.state = ReplicaState::InSync;
    }
}

fn offset_of(page: u64) -> usize {
    usize::try_from(page).expect("checked against the guest's RAM") * PAGE_BYTES
}

fn write(ram: &mut impl Ram, first_page: u64, pages: u32, content: Content<'_>) {
    let offset = offset_of(first_page);
    match content {
        Content::Raw(bytes) => ram.copy_in(offset, bytes),
        Content::Zero => ram.zero(offset, pages as usize * PAGE_BYTES),
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::sys::memory::{MemoryFile, SharedMapping};

    fn noted(state: ReplicaState) -> Vec<u8> {
        let mut replica = Replica {
            state,
            ..Replica::default()
        };
        for number in 0..200 {
            replica.note_input(&[number; 4096]);
        }
        let [newest, earlier] = &replica.inputs;
        assert!(newest.bytes().max(earlier.bytes()) <= MIRRORED_INPUTS_MAX_BYTES);
        earlier.iter().chain(newest.iter()).map(|p| p[0]).collect()
    }

    #[test]
    fn input_overflow_keeps_the_oldest_in_sync_and_the_newest_after_switchover() {
        assert!(noted(ReplicaState::Empty).is_empty());
        assert_eq!(noted(ReplicaState::InSync), (0..64).collect::<Vec<_>>());
        assert_eq!(
            noted(ReplicaState::HandedOver),
            (128..200).collect::<Vec<_>>()
        );
    }

    #[test]
    fn a_replica_that_is_discarded_for_an_error_leaves_no_base() {
        let mut replica = Replica {
            state: ReplicaState::InSync,
            ..Replica::default()
        };
        assert!(replica.held().is_some());
        replica.discard();
        assert_eq!(replica.held(), None);
    }

    #[test]
    fn a_flipped_bit_in_the_device_state_is_found() {
        let mut replica = Replica::default();
        assert!(!replica.is_device_state_damaged());
        let captured = CapturedAt {
            at: std::time::Instant::now(),
            lag: Duration::ZERO,
        };
        replica.keep(vec![7; 100], captured);
        assert!(!replica.is_device_state_damaged());
        let hash = device_state_hash(&replica.device_state);
        assert!(replica.holds(&NoRam, Committed::DeviceState { hash }));
        replica.device_state[50] ^= 1;
        assert!(replica.is_device_state_damaged());
        assert!(!replica.holds(&NoRam, Committed::DeviceState { hash }));
    }

    #[test]
    fn zero_pages_of_a_sync_replace_data() {
        const PAGES: usize = 2048;
        let file = MemoryFile::create("replica", PAGES * PAGE_BYTES).expect("memfd");
        file.reserve().expect("reserve");
        let mut ram = SharedMapping::new(&file).expect("map");
        let mut replica = Replica::default();
        let mut send = |ram: &mut SharedMapping, pages: Range<usize>, byte: u8| {
            let header = [
                &1_u32.to_le_bytes()[..],
                &(pages.start as u64).to_le_bytes(),
                &u32::try_from(pages.len()).expect("few").to_le_bytes(),
                &u32::from(byte == 0).to_le_bytes(),
            ];
            let mut payload = header.concat();
            if byte != 0 {
                payload.resize(payload.len() + pages.len() * PAGE_BYTES, byte);
            }
            (replica.apply_sync_pages(ram, &payload, PAGES as u64)).expect("valid pages");
        };
        // A base holds this page.
        ram.copy_in(1030 * PAGE_BYTES, &[7; PAGE_BYTES]);
        send(&mut ram, 0..8, 0);
        // The guest fills a page, and zeroes it again.
        send(&mut ram, 9..10, 7);
        send(&mut ram, 8..12, 0);
        send(&mut ram, 1020..1040, 0);
        assert!(!ram.differs(0, &vec![0; PAGES * PAGE_BYTES]));
    }

    /// A stub for tests that do not access RAM.
    struct NoRam;

    impl Ram for NoRam {
        fn bytes(&self) -> usize {
            0
        }

        fn copy_out(&self, _: usize, _: &mut [u8]) {}

        fn copy_in(&mut self, _: usize, _: &[u8]) {}

        fn zero(&mut self, _: usize, _: usize) {}
    }

    #[test]
    fn device_state_delta_with_a_different_base_is_refused() {
        let hash = device_state_hash(b"current state");
        let other = device_state_hash(b"previous state");
        let of = |device_state_hash| Replica {
            device_state_hash,
            ..Replica::default()
        };
        let holds = |replica: &Replica, hash| {
            let changed = Committed::DeviceState { hash };
            replica.holds(&NoRam, changed)
        };
        assert!(holds(&of(Some(hash)), hash));
        assert!(!holds(&of(Some(hash)), other));
        // An empty replica has no delta base.
        assert!(!holds(&of(None), device_state_hash(&[])) && !holds(&of(None), 0));
    }
}
