//! Golden tests that detect a wire format change without a new protocol version.
//!
//! `golden/VERSION.txt` lists the header of every frame of a sample connection. The checksum in each header covers the
//! payload. JSON payloads are excluded because they may gain fields within a version. Compressed payloads are excluded
//! because any encoding that the codec can read is valid. Delete the file of a version when it is no longer supported.

use std::fmt::Write as _;
use std::path::PathBuf;

use uuid::Uuid;

use super::frame::Header;
use super::limits::{HEADER_BYTES, PAGE_BYTES, PROTOCOL_MAX, PROTOCOL_MIN};
use super::references::{BlockHasher, Offer, ReadRequest, Reference, short_digest};
use super::*;
use crate::disk::{
    ChangeRecord, ChunkSet, Identity, ReplicaBitmap, SyncPoints, WriteBuffer, Writes,
};

const CONTROLS: [ControlKind; 20] = [
    ControlKind::Hello,
    ControlKind::Welcome,
    ControlKind::Refuse,
    ControlKind::SyncBegin,
    ControlKind::Handover,
    ControlKind::HandoverAck,
    ControlKind::OutdateNotice,
    ControlKind::End,
    ControlKind::EndAck,
    ControlKind::Input,
    ControlKind::Heartbeat,
    ControlKind::TrialState,
    ControlKind::Trial,
    ControlKind::TrialResult,
    ControlKind::Prepare,
    ControlKind::Prepared,
    ControlKind::DiskBegin,
    ControlKind::DiskCopied,
    ControlKind::DiskStored,
    ControlKind::Call,
];

const TRANSFER_CONTROLS: &[ControlKind] = &[
    ControlKind::DefinitionRequest,
    ControlKind::Definition,
    ControlKind::BootFileRequest,
    ControlKind::BootFile,
];

const DRIVE_AND_COMPARE_CONTROLS: &[ControlKind] = &[
    ControlKind::DriveChange,
    ControlKind::DriveChangeResult,
    ControlKind::DriveChangeCommit,
    ControlKind::DriveChangeCancel,
    ControlKind::Follow,
    ControlKind::Candidate,
    ControlKind::Matched,
    ControlKind::Unmatched,
];

/// Sizes of the guest's disks, in bytes.
const DISKS: [u64; 2] = [4096, 1 << 20];

fn written(outgoing: &mut Outgoing, body: &[u8]) -> Vec<u8> {
    let mut wire = Vec::new();
    let done = outgoing.write_to(&mut wire, body).expect("in-memory I/O");
    assert_eq!(done, Progress::Done);
    wire
}

/// Encodes a connection that contains every frame kind.
fn connection() -> Vec<u8> {
    let (mut direction, mut outgoing) = (SendState::new(), Outgoing::new());
    let nonce_frames = [ControlKind::Call, ControlKind::Challenge];
    for kind in nonce_frames {
        direction
            .encoder(&mut outgoing)
            .control(kind, 0, 0, &[3; 16]);
    }
    direction.join(0x0123_4567_89ab_cdef);
    let page = |seed: usize| (0..PAGE_BYTES).map(move |at| (at / 8 * seed).to_le_bytes()[0]);
    let mut body: Vec<u8> = [3, 0, 7].into_iter().flat_map(page).collect();
    let state = body.len()..body.len() + 900;
    body.extend((0..900).map(|at: u32| at.to_le_bytes()[0]));
    let run = |first_page, pages, page: usize| CapturedRun {
        first_page,
        pages,
        body_offset: page * PAGE_BYTES,
    };
    let runs = [run(2, 2, 0), run(9, 1, 2)];
    let mut encoder = direction.encoder(&mut outgoing);
    for (number, kind) in CONTROLS.into_iter().enumerate() {
        encoder.control(kind, 7, number as u64, b"contents");
    }
    encoder.sync_pages(7, 40, &body, &runs);
    encoder.disk_marks(7, &marked());
    encoder.disk_copy(7, &writes());
    let opening = TransactionHeader {
        released_epoch: 39,
        captured_ns: 1_700_000_000_123_456_789,
        lag_ns: 77,
        ended: true,
    };
    encoder.begin(7, 41, &opening);
    encoder.pages(&body, &runs);
    encoder.device_state(&body, state.clone(), None);
    encoder.disk_writes(&writes());
    encoder.outputs([&b"one"[..], &[], &[7; 90]]);
    encoder.commit();
    let mut wire = written(&mut outgoing, &body);
    let before = body.clone();
    body[77] ^= 1;
    body[state.start + 500] ^= 1;
    let mut encoder = direction.encoder(&mut outgoing);
    encoder.begin(7, 42, &opening);
    let first: &[u8; PAGE_BYTES] = before.first_chunk().expect("a page");
    let mut batch = PageBatch::default();
    batch.restart();
    let (contents, _) = body.as_chunks::<PAGE_BYTES>();
    for (index, page) in [2, 3, 9].into_iter().enumerate() {
        let base = Base {
            bytes: first,
            hash: page_hash(first),
        };
        let known = if page == 2 {
            Known::Contents(base)
        } else {
            Known::Nothing
        };
        batch.add(page, index * PAGE_BYTES, &contents[index], known, || None);
    }
    batch.seal(&body, None);
    encoder.batch(&batch, &body);
    let committed = DeviceBase {
        bytes: &before[state.clone()],
        hash: device_state_hash(&before[state.clone()]),
    };
    encoder.device_state(&body, state, Some(committed));
    encoder.commit();
    wire.extend(written(&mut outgoing, &body));
    wire.extend(acknowledgement(&wire, &mut direction));
    let mut encoder = direction.encoder(&mut outgoing);
    for &kind in TRANSFER_CONTROLS {
        encoder.control(kind, 0, 0, b"contents");
    }
    let mut discard = Writes::new(DISKS.len());
    discard.put(1, 4096..8192, crate::disk::Content::Discarded);
    encoder.disk_copy(7, &discard);
    encoder.disk_changes(7, &changes());
    for &kind in DRIVE_AND_COMPARE_CONTROLS {
        encoder.control(kind, 7, 1, b"contents");
    }
    encoder.control(ControlKind::Addresses, 7, 1, b"contents");
    encoder.control(
        ControlKind::ScrubRequest,
        7,
        0,
        &scrub::encode_request(&(5..7)),
    );
    encoder.control(ControlKind::ScrubDigests, 7, 0, &scrub::digest(first));
    add_references(&mut encoder, first, &opening);
    encoder.disk_marks(7, &marked());
    encoder.control(ControlKind::SyncPoint, 7, 9, &[1]);
    let mut with_boots = marked();
    with_boots.copy.points = with_boots.copy.points.booted(5);
    with_boots.copy.has_boots = true;
    encoder.disk_marks(7, &with_boots);
    // A later protocol version appends its frames here.
    wire.extend(written(&mut outgoing, &[]));
    wire
}

fn add_references(
    encoder: &mut Encoder<'_>,
    first: &[u8; PAGE_BYTES],
    opening: &TransactionHeader,
) {
    let offer = Offer {
        key: [9; 16],
        window_blocks: 4,
    };
    let (digest, read) = (
        BlockHasher::new(offer.key).digest(first),
        ReadRequest {
            disk: 1,
            blocks: 2,
            offset: 512,
        },
    );
    encoder.control(ControlKind::ReferenceKey, 7, 0, &offer.encode());
    encoder.blocks(7, [(digest, first.to_vec().into())].into_iter());
    encoder.control(ControlKind::ReadRequest, 7, 0, &read.encode());
    encoder.control(ControlKind::ReadDigests, 7, 1, &short_digest(&digest));
    encoder.begin(7, 43, opening);
    let (reference, mut batch) = (Some(Reference { source: 16, digest }), PageBatch::default());
    batch.restart();
    batch.add(5, 0, first, Known::Nothing, || reference);
    batch.seal(&[], None);
    encoder.batch(&batch, &[]);
    let mut two_blocks = Writes::new(DISKS.len());
    two_blocks.write(1, 0, first.repeat(2).into());
    encoder.disk_writes_with(&two_blocks, |_| vec![None, reference]);
}

fn changes() -> Vec<u8> {
    let mut record = ChangeRecord::new(DISKS.len());
    record.add(1, Uuid::from_u128(5), ChunkSet::new(DISKS[1]));
    record.mark(&writes());
    (record.export(&mut 0, &WriteBuffer::new(DISKS.len()))).concat()
}

fn marked() -> ReplicaBitmap {
    ReplicaBitmap {
        copy: Identity {
            disk: 1,
            id: Uuid::from_u128(5),
            points: SyncPoints {
                common: 6,
                ..SyncPoints::at(8)
            },
            has_boots: false,
        },
        marks: vec![9; 3],
    }
}

/// Returns one disk operation of each kind.
fn writes() -> Writes {
    let mut writes = Writes::new(DISKS.len());
    writes.write(0, 512, vec![5; 1024].into());
    writes.zero(1, 4096..8192, false);
    writes.zero(1, 8192..12_288, true);
    writes.flush(0);
    writes
}

/// Encodes the secondary's ack of the last transaction.
fn acknowledgement(wire: &[u8], direction: &mut SendState) -> Vec<u8> {
    let (mut outgoing, mut assembly) = (Outgoing::new(), Assembler::new(16, 1 << 20));
    assembly = assembly.with_disks(DISKS.to_vec());
    let mut rest = wire;
    while let Some((header, later)) = rest.split_first_chunk::<HEADER_BYTES>() {
        let header = Header::decode(header).expect("encoder output is valid");
        let (payload, later) = later.split_at(header.payload_len as usize);
        rest = later;
        if !header.kind.is_transaction() {
            continue;
        }
        if header.kind == FrameKind::Begin {
            assembly.expect(header.generation, header.epoch);
        }
        if assembly
            .feed(&header, payload)
            .expect("encoder output is valid")
            == Step::Complete
        {
            let transaction = assembly.transaction().expect("complete");
            let acknowledgement = transaction
                .acknowledgement(|_| true)
                .expect("all delta bases match");
            if rest.is_empty() {
                direction.encoder(&mut outgoing).ack(acknowledgement);
            }
            assembly.reset();
        }
    }
    written(&mut outgoing, &[])
}

/// Formats each frame header as one line.
fn lines(wire: &[u8]) -> String {
    let (mut rest, mut text) = (wire, String::new());
    while let Some((header, later)) = rest.split_first_chunk::<HEADER_BYTES>() {
        let decoded = Header::decode(header).expect("encoder output is valid");
        rest = &later[decoded.payload_len as usize..];
        for byte in header {
            write!(text, "{byte:02x}").expect("in-memory I/O");
        }
        writeln!(text, " {:?}", decoded.kind).expect("in-memory I/O");
    }
    text
}

#[test]
fn wire_format_matches_golden_file() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join(format!("src/wire/golden/{PROTOCOL_MAX}.txt"));
    let found = lines(&connection());
    let Ok(golden) = std::fs::read_to_string(&path) else {
        if std::env::var("KEMARI_GOLDEN").as_deref() == Ok("new") {
            std::fs::write(&path, found).expect("a new file");
            return;
        }
        panic!(
            "no golden file for protocol version {PROTOCOL_MAX}: once the format is final, run this test with \
         KEMARI_GOLDEN=new to create {}",
            path.display()
        );
    };
    for (found, golden) in found.lines().zip(golden.lines()) {
        assert_eq!(
            found, golden,
            "frame differs from protocol version {PROTOCOL_MAX}: increase the version when the format changes"
        );
    }
    assert_eq!(found.lines().count(), golden.lines().count());
}

#[test]
fn frames_of_the_oldest_supported_version_are_unchanged() {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src/wire/golden");
    let golden = std::fs::read_to_string(folder.join(format!("{PROTOCOL_MIN}.txt")));
    assert!(lines(&connection()).starts_with(&golden.expect("a golden file")));
}

#[test]
fn golden_frames_cover_every_kind() {
    let text = lines(&connection());
    for number in 0..=u8::MAX {
        if let Some(kind) = FrameKind::from_wire(u16::from(number)) {
            let is_listed = text
                .lines()
                .any(|line| line.ends_with(&format!(" {kind:?}")));
            assert!(is_listed, "{kind:?} is not among the golden frames");
        }
    }
}

#[test]
fn version_table_lists_every_supported_version() {
    let rows = include_str!("mod.rs").lines().filter_map(|line| {
        let (version, changed) = line.strip_prefix("//! | ")?.split_once(" | ")?;
        assert!(changed.len() > " |".len(), "{line}");
        version.parse().ok()
    });
    let written: Vec<u16> = rows.collect();
    let versions: Vec<u16> = (PROTOCOL_MIN..=PROTOCOL_MAX).collect();
    assert_eq!(written, versions, "the table in wire/mod.rs");
}
