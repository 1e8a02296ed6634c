//! Sends arbitrary frames with valid sequence numbers and checksums to a real secondary.
//!
//! Input: records of `{ u8 kind, u8 flags, u16 length, length bytes }`. Flag bits: 0-1 compression, 2 next generation, 3
//! next epoch, 4 sequence gap, 5 previous epoch, 6 previous generation. A truncated final record is ignored.

use std::io::Write;

use kemari_engine::network::SourceAddress;
use kemari_engine::role::replica::ReplicaState;
use kemari_engine::wire::{
    Base, CapturedRun, Codec, ControlKind, DeviceBase, FrameKind, Known, Outgoing, PageBatch,
    Progress, SendState, TransactionHeader, addresses, device_state_hash, page_hash, scrub,
};
use xxhash_rust::xxh3::xxh3_64;

use crate::secondary::Host;

const PAGE_BYTES: usize = 4096;
const HEADER_BYTES: usize = 64;
/// Frame type numbers on the wire.
pub const REFUSE: u8 = 3;
const SYNC_PAGES: u8 = 5;
const COMMIT: u8 = 10;
const HANDOVER: u8 = 13;
pub const CALL: u8 = 21;
pub const CHALLENGE: u8 = 22;

/// Encodes a frame with a valid header.
pub fn frame(
    kind: u8,
    compression: u8,
    place: (u64, u64),
    sequence: u64,
    payload: &[u8],
) -> Vec<u8> {
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(b"KMRI");
    let version = kemari_engine::wire::limits::FRAME_VERSION;
    header[4..6].copy_from_slice(&version.to_le_bytes());
    header[6] = kind;
    header[8] = compression;
    let length = u32::try_from(payload.len()).expect("at most 64 KiB");
    header[12..16].copy_from_slice(&length.to_le_bytes());
    header[16..24].copy_from_slice(&place.0.to_le_bytes());
    header[24..32].copy_from_slice(&place.1.to_le_bytes());
    header[32..40].copy_from_slice(&sequence.to_le_bytes());
    header[40..48].copy_from_slice(&xxh3_64(payload).to_le_bytes());
    let checksum = xxh3_64(&header[..56]);
    header[56..].copy_from_slice(&checksum.to_le_bytes());
    [&header[..], payload].concat()
}

/// The secondary's state before a frame.
struct Before {
    state: ReplicaState,
    place: (u64, u64),
    ram: Vec<u8>,
}

impl Before {
    fn of(host: &Host) -> Self {
        let replica = host.secondary().replica();
        Self {
            state: replica.state,
            place: (replica.generation, replica.epoch),
            ram: host.memory.0.borrow().clone(),
        }
    }

    /// Checks the state change and the replies caused by a frame of type `kind`.
    fn check(&self, host: &Host, kind: u8, outbound: &[FrameKind]) {
        let replica = host.secondary().replica();
        let acked = outbound.contains(&FrameKind::Ack);
        // I4: only a complete transaction or an initial sync page changes the replica.
        let is_initial_sync = kind == SYNC_PAGES && self.state == ReplicaState::Receiving;
        assert!(acked || is_initial_sync || *host.memory.0.borrow() == self.ram);
        assert!(!acked || kind == COMMIT);
        let (generation, epoch) = (replica.generation, replica.epoch);
        assert!(generation >= self.place.0, "the generation decreased");
        let was_handed_over = self.state == ReplicaState::HandedOver;
        let is_unchanged = (replica.state, (generation, epoch)) == (self.state, self.place);
        assert!(
            !was_handed_over || is_unchanged && !acked,
            "the replica changed after the switchover"
        );
        if acked {
            assert!(replica.state == ReplicaState::InSync && !replica.device_state.is_empty());
            assert!(self.state != ReplicaState::Empty);
            let follows = (generation, epoch) == (self.place.0, self.place.1 + 1);
            assert!(self.state == ReplicaState::Receiving || follows);
        } else if replica.is_complete() {
            let was_complete = self.state != ReplicaState::Receiving && self.place.1 > 0;
            assert!(was_complete && (generation, epoch) == self.place);
        }
        // A replica becomes complete only after a successful test restore.
        assert!(!replica.is_complete() || host.passed.get());
        let handed_over = outbound.contains(&FrameKind::HandoverAck);
        assert!(!handed_over || replica.state == ReplicaState::HandedOver);
        assert!(!outbound.contains(&FrameKind::EndAck) || replica.state == ReplicaState::Empty);
    }
}

fn kinds(outbound: &[u8]) -> Vec<FrameKind> {
    let kinds = headings(outbound).0.into_iter().filter_map(|(number, _)| {
        let mut known = REPLY_KINDS.into_iter();
        known.find(|kind| *kind as u8 == number)
    });
    kinds.collect()
}

/// The kind of a frame, and the generation and epoch that it belongs to.
pub type Heading = (u8, (u64, u64));

/// Returns the headers of the leading complete frames, and the total length of those frames.
pub fn headings(wire: &[u8]) -> (Vec<Heading>, usize) {
    let (mut rest, mut headings) = (wire, Vec::new());
    while let Some((header, later)) = rest.split_first_chunk::<HEADER_BYTES>() {
        let number = |at: usize| {
            let bytes = header[at..].first_chunk().expect("eight bytes of 64");
            u64::from_le_bytes(*bytes)
        };
        let length = u32::from_le_bytes([header[12], header[13], header[14], header[15]]);
        let Some((_, later)) = later.split_at_checked(length as usize) else {
            break;
        };
        headings.push((header[6], (number(16), number(24))));
        rest = later;
    }
    (headings, wire.len() - rest.len())
}

/// The frame types that a secondary sends, except heartbeats. It answers each heartbeat that has a generation.
const REPLY_KINDS: [FrameKind; 5] = [
    FrameKind::Ack,
    FrameKind::HandoverAck,
    FrameKind::EndAck,
    FrameKind::TrialResult,
    FrameKind::ScrubDigests,
];

pub fn run(data: &[u8]) {
    play(data);
}

/// Runs the input and returns the secondary's replies.
fn play(data: &[u8]) -> Vec<FrameKind> {
    played(data).1
}

/// Runs the input and returns the secondary with its replies.
fn played(data: &[u8]) -> (Host, Vec<FrameKind>) {
    let mut host = Host::new();
    let (mut rest, mut sequence, mut place) = (data, 0, (1, 1));
    let mut all = Vec::new();
    while host.secondary().is_connected()
        && let [kind, flags, low, high, payload @ ..] = rest
    {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let Some((payload, later)) = payload.split_at_checked(length) else {
            break;
        };
        rest = later;
        let at = (
            place.0 + u64::from(flags >> 2 & 1) - u64::from(flags >> 6 & 1),
            place.1 + u64::from(flags >> 3 & 1) - u64::from(flags >> 5 & 1),
        );
        sequence += u64::from(flags >> 4 & 1);
        let bytes = frame(*kind, flags & 3, at, sequence, payload);
        sequence += 1;
        let before = Before::of(&host);
        let outbound = kinds(&host.feed_input(&bytes));
        before.check(&host, *kind, &outbound);
        all.extend(outbound);
        place.1 += u64::from(*kind == COMMIT);
    }
    (host, all)
}

/// Converts wire data to this target's input format.
fn input(wire: &[u8]) -> Vec<u8> {
    let (mut rest, mut input) = (wire, Vec::new());
    while let Some((header, later)) = rest.split_first_chunk::<HEADER_BYTES>() {
        let length = u32::from_le_bytes([header[12], header[13], header[14], header[15]]);
        let (payload, later) = later.split_at(length as usize);
        if let Ok(length) = u16::try_from(payload.len()) {
            // A `Handover` frame names the last committed epoch.
            let before = u8::from(header[6] == HANDOVER) << 5;
            input.extend([header[6], header[8] | before]);
            input.extend(length.to_le_bytes());
            input.extend(payload);
        }
        rest = later;
    }
    input
}

/// One valid stream per compression mode, each with an initial sync and two epochs.
pub fn connections() -> Vec<Vec<u8>> {
    [None, Some(Codec::Lz4), Some(Codec::Zstd)]
        .map(connection)
        .into()
}

fn connection(codec: Option<Codec>) -> Vec<u8> {
    let (mut direction, mut outgoing, mut wire) = (SendState::new(), Outgoing::new(), Vec::new());
    let page = |seed: usize| -> Vec<u8> {
        (0..PAGE_BYTES)
            .map(|at| (at / 64 * seed).to_le_bytes()[0])
            .collect()
    };
    let mut body: Vec<u8> = [3, 0, 7].into_iter().flat_map(page).collect();
    body.extend((0..900u32).flat_map(u32::to_le_bytes));
    let run = |first_page, pages, offset| CapturedRun {
        first_page,
        pages,
        body_offset: offset * PAGE_BYTES,
    };
    let runs = [run(2, 2, 0), run(9, 1, 2)];
    let state = 3 * PAGE_BYTES..body.len();
    let write = |outgoing: &mut Outgoing, body: &[u8], wire: &mut Vec<u8>| {
        let done = outgoing
            .write_to(wire, body)
            .expect("in-memory operation succeeds");
        assert_eq!(done, Progress::Done);
        wire.flush().expect("in-memory operation succeeds");
    };
    let mut encoder = direction.encoder(&mut outgoing);
    encoder.set_codec(codec);
    encoder.control(ControlKind::SyncBegin, 1, 1, &[]);
    encoder.sync_pages(1, 1, &body, &runs);
    encoder.control(ControlKind::Input, 1, 1, b"packet");
    encoder.control(ControlKind::Heartbeat, 0, 0, &[]);
    for piece in [&[1; 90][..], &[2; 10]] {
        encoder.control(ControlKind::TrialState, 1, 1, piece);
    }
    encoder.control(ControlKind::Trial, 1, 1, &[]);
    // Drive the secondary one step past the result of the test restore.
    for _ in 0..3 {
        encoder.control(ControlKind::Heartbeat, 0, 0, &[]);
    }
    encoder.begin(1, 1, &TransactionHeader::default());
    encoder.pages(&body, &runs);
    encoder.device_state(&body, state.clone(), None);
    encoder.outputs([&b"one"[..], &[], &[7; 90]]);
    encoder.commit();
    write(&mut outgoing, &body, &mut wire);
    let before = body.clone();
    body[77] ^= 1;
    body[2 * PAGE_BYTES + 900] ^= 1;
    body[state.start + 500] ^= 1;
    let mut encoder = direction.encoder(&mut outgoing);
    encoder.begin(1, 2, &TransactionHeader::default());
    let (pages, _) = before.as_chunks::<PAGE_BYTES>();
    let mut batch = PageBatch::default();
    batch.restart();
    let (contents, _) = body.as_chunks::<PAGE_BYTES>();
    for (index, page) in [2, 3, 9].into_iter().enumerate() {
        let bytes = &pages[index];
        let base = Base {
            bytes,
            hash: page_hash(bytes),
        };
        let known = if page == 3 {
            Known::Nothing
        } else {
            Known::Contents(base)
        };
        batch.add(page, index * PAGE_BYTES, &contents[index], known, || None);
    }
    batch.seal(&body, codec);
    encoder.batch(&batch, &body);
    let base = &before[state.clone()];
    encoder.device_state(
        &body,
        state,
        Some(DeviceBase {
            bytes: base,
            hash: device_state_hash(base),
        }),
    );
    encoder.commit();
    let address = SourceAddress {
        mac: [2; 6],
        vlan: Some(7),
    };
    encoder.control(
        ControlKind::Addresses,
        1,
        0,
        &addresses::encode(&[(0, address)]),
    );
    encoder.control(
        ControlKind::ScrubRequest,
        1,
        0,
        &scrub::encode_request(&(2..6)),
    );
    encoder.control(
        if codec.is_none() {
            ControlKind::End
        } else {
            ControlKind::Handover
        },
        1,
        2,
        &[],
    );
    write(&mut outgoing, &body, &mut wire);
    wire
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mut seeds: Vec<_> = connections().iter().map(|wire| input(wire)).collect();
    // The references replace the last frame, which has no payload.
    let protected = &seeds[0][..seeds[0].len() - 4];
    seeds.push([protected, &input(&crate::references::third_epoch())].concat());
    seeds
}

/// Builds a `SyncPages` frame whose header declares compression with `codec`.
pub fn packed_pages(codec: Codec, payload: &[u8]) -> Vec<u8> {
    let compression = match codec {
        Codec::Lz4 => 1,
        Codec::Zstd => 2,
    };
    frame(SYNC_PAGES, compression, (1, 1), 0, payload)
}

/// Valid compressed payloads, each prefixed with a codec byte.
pub fn packed_payloads() -> Vec<Vec<u8>> {
    let mut payloads = Vec::new();
    for input in seeds() {
        let mut rest = &input[..];
        while let [_, compression, low, high, later @ ..] = rest {
            let length = usize::from(u16::from_le_bytes([*low, *high]));
            let (payload, later) = later.split_at(length);
            if *compression > 0 {
                payloads.push([&[compression - 1][..], payload].concat());
            }
            rest = later;
        }
    }
    payloads
}

/// Splits an input into its records.
#[cfg(test)]
pub fn steps(input: &[u8]) -> Vec<&[u8]> {
    let (mut rest, mut steps) = (input, Vec::new());
    while let [_, _, low, high, ..] = rest {
        let bytes = 4 + usize::from(u16::from_le_bytes([*low, *high]));
        let (step, later) = rest.split_at(bytes);
        steps.push(step);
        rest = later;
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_a_transaction_without_a_test_restore() {
        let seed = &seeds()[0];
        let trial = [FrameKind::TrialState as u8, FrameKind::Trial as u8];
        let mut untried = steps(seed);
        untried.retain(|step| !trial.contains(&step[0]));
        let untried = untried.concat();
        assert!(untried.len() < seed.len());
        assert_eq!(play(&untried), []);
    }

    /// Frames without a payload.
    fn bare(kind: FrameKind, flags: u8) -> [u8; 4] {
        [kind as u8, flags, 0, 0]
    }

    #[test]
    fn rejects_replica_changes_after_a_switchover() {
        let (seeds, handed_over) = (seeds(), &seeds()[1]);
        let frames = steps(&seeds[0]);
        let begins = |frame: &&[u8]| frame[0] == FrameKind::Begin as u8;
        let commits = |frame: &&[u8]| frame[0] == FrameKind::Commit as u8;
        let from = frames
            .iter()
            .position(begins)
            .expect("the seed contains a transaction");
        let to = frames
            .iter()
            .position(commits)
            .expect("the seed contains a transaction");
        for more in [
            bare(FrameKind::SyncBegin, 0).to_vec(),
            bare(FrameKind::SyncBegin, 1 << 2).to_vec(),
            bare(FrameKind::End, 0).to_vec(),
            frames[from..=to].concat(),
        ] {
            let (host, mut outbound) = played(&[&handed_over[..], &more].concat());
            assert!(!host.secondary().is_connected());
            let state = host.secondary().replica().state;
            assert_eq!(state, ReplicaState::HandedOver);
            assert_eq!(outbound.pop(), Some(FrameKind::HandoverAck));
        }
        let inputs = [FrameKind::Input, FrameKind::Heartbeat].map(|kind| bare(kind, 0));
        let (host, _) = played(&[&handed_over[..], &inputs.concat()].concat());
        assert!(host.secondary().is_connected());
    }

    #[test]
    fn rejects_an_earlier_generation() {
        let (host, _) = played(&bare(FrameKind::SyncBegin, 1 << 6));
        assert!(!host.secondary().is_connected());
        let (host, _) = played(&bare(FrameKind::SyncBegin, 1 << 2));
        assert!(host.secondary().is_connected());
        // The secondary compares against the latest generation, not the one in `Hello`.
        let back = [
            bare(FrameKind::SyncBegin, 1 << 2),
            bare(FrameKind::SyncBegin, 0),
        ]
        .concat();
        let (host, _) = played(&back);
        assert!(!host.secondary().is_connected());
    }

    #[test]
    fn a_reference_is_applied_only_if_its_digest_matches() {
        let seed = &seeds()[3];
        let (host, outbound) = played(seed);
        assert_eq!(outbound.last(), Some(&FrameKind::Ack));
        assert_eq!(
            host.memory.0.borrow()[20 * PAGE_BYTES..][..PAGE_BYTES],
            [5; PAGE_BYTES]
        );
        assert_eq!(host.secondary().replica().writes.bytes(), 3 * 4096);
        // The first two frames end with a digest. The third ends with a block that a reference uses.
        for kind in [
            FrameKind::References,
            FrameKind::DiskWrites,
            FrameKind::Blocks,
        ] {
            let mut steps: Vec<_> = steps(seed).into_iter().map(<[u8]>::to_vec).collect();
            let at = (steps.iter().position(|step| step[0] == kind as u8)).expect("a frame");
            *steps[at].last_mut().expect("a payload") ^= 1;
            // Without the commit frame, only the verification can close the link.
            steps.pop();
            assert!(
                !played(&steps.concat()).0.secondary().is_connected(),
                "{kind:?}"
            );
        }
    }

    #[test]
    fn seeds_cover_a_complete_connection() {
        use FrameKind::{Ack, EndAck, HandoverAck, ScrubDigests, TrialResult};
        for (seed, last) in seeds().iter().zip([EndAck, HandoverAck, HandoverAck]) {
            assert_eq!(play(seed), [TrialResult, Ack, Ack, ScrubDigests, last]);
        }
    }
}
