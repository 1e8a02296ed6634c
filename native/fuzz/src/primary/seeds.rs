//! The seed corpus of the `primary` target.

use kemari_engine::wire::references::Offer;
use kemari_engine::wire::{FrameKind, Refuse, RefuseCode, ReplicaHeld, TrialResult, Welcome};
use uuid::Uuid;

use super::{
    BURST, DEMOTE, ENTER_SOLO, FAIL_SAVE, INBOUND_PACKET, NEXT_EPOCH, PASS, POWER_OFF, THROTTLE,
    WRITE,
};

use crate::ports::REFERENCE_KEY;

/// A secondary's reply to `Hello`.
fn welcome(replica: Option<ReplicaHeld>) -> Vec<u8> {
    let welcome = Welcome {
        protocol: kemari_engine::wire::limits::PROTOCOL_MAX,
        node: "n2".to_owned(),
        engine_id: Uuid::max(),
        replica,
        base: replica,
        kernel: None,
    };
    input(
        FrameKind::Welcome,
        &welcome.to_payload().expect("encode the payload"),
    )
}

fn input(kind: FrameKind, payload: &[u8]) -> Vec<u8> {
    let length = u16::try_from(payload.len()).expect("the value fits the integer type");
    [&[kind as u8, 0][..], &length.to_le_bytes(), payload].concat()
}

fn tried(failure: Option<&str>) -> Vec<u8> {
    let result = TrialResult {
        failure: failure.map(str::to_owned),
        code: None,
    };
    input(
        FrameKind::TrialResult,
        &result.to_payload().expect("encode the payload"),
    )
}

/// In order: switchover, power-off, outdated replica, failed test restore, reconnect, staging overflow, premature ack,
/// failed saves and references.
pub fn seeds() -> Vec<Vec<u8>> {
    let inbound = |kind| input(kind, &[]);
    let ack = || inbound(FrameKind::Ack);
    let event = |kind, flags| vec![kind, flags, 0, 0];
    let epoch = || [event(PASS, 5), ack()].concat();
    let replica = || [welcome(None), tried(None), ack()].concat();
    let held = ReplicaHeld {
        generation: 1,
        epoch: 2,
        primary_engine_id: Uuid::nil(),
    };
    let refuse = Refuse {
        code: RefuseCode::Busy,
        message: "later".to_owned(),
    };
    let refuse = refuse.to_payload().expect("encode the payload");
    let moved = [
        replica(),
        input(FrameKind::ScrubDigests, &[7; 32]),
        epoch(),
        event(INBOUND_PACKET, 0),
        event(WRITE, 3),
        epoch(),
        event(DEMOTE, 0),
        ack(),
        ack(),
        inbound(FrameKind::HandoverAck),
        inbound(FrameKind::Heartbeat),
    ];
    let offer = Offer {
        key: REFERENCE_KEY,
        window_blocks: 3,
    };

    let referring = [
        replica(),
        input(FrameKind::ReferenceKey, &offer.encode()),
        input(FrameKind::ReadDigests, &[7; 16]),
        event(BURST, 3),
        epoch(),
        event(BURST, 3),
        epoch(),
    ];
    let ended = [
        replica(),
        event(POWER_OFF, 0),
        ack(),
        ack(),
        inbound(FrameKind::EndAck),
    ];
    let outdated = [
        replica(),
        epoch(),
        inbound(FrameKind::OutdateNotice),
        event(ENTER_SOLO, 1),
        replica(),
        epoch(),
    ];
    let unable = [
        input(FrameKind::Refuse, &refuse),
        welcome(None),
        tried(Some("Unknown section")),
        (0..30).flat_map(|_| event(PASS, 255)).collect(),
        replica(),
    ];
    let back = [
        replica(),
        event(PASS, 5),
        inbound(FrameKind::Hello),
        welcome(Some(held)),
        epoch(),
    ];
    // An ack for the next epoch, which is only partially sent.
    let early = vec![FrameKind::Ack as u8, NEXT_EPOCH, 0, 0];
    let premature_ack = [
        replica(),
        event(THROTTLE, 4),
        ack(),
        event(PASS, 5),
        early,
        event(THROTTLE, 0),
        welcome(Some(held)),
        epoch(),
    ];
    // Wait out the retry delay after a failed test restore.
    let long = || (0..30).flat_map(|_| event(PASS, 255)).collect();
    let save_failure = [
        event(FAIL_SAVE, 0),
        welcome(None),
        long(),
        event(FAIL_SAVE, 1),
        welcome(None),
        long(),
        // The test restore passes, but the following save fails.
        welcome(None),
        event(FAIL_SAVE, 0),
        tried(None),
        long(),
        welcome(None),
        event(FAIL_SAVE, 1),
        tried(None),
        long(),
        replica(),
        epoch(),
    ];
    let large = [
        // This page makes the engine enable compression. The later pages are incompressible.
        event(WRITE, 7),
        event(BURST, 7),
        replica(),
        event(BURST, 5),
        epoch(),
        event(BURST, 32),
        epoch(),
    ];
    [
        moved.concat(),
        ended.concat(),
        outdated.concat(),
        unable.concat(),
        back.concat(),
        large.concat(),
        premature_ack.concat(),
        save_failure.concat(),
        referring.concat(),
    ]
    .into()
}
