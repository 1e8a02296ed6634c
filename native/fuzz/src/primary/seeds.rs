//! The seed corpus of the `primary` target.

use kemari_engine::wire::{FrameKind, Refuse, RefuseCode, ReplicaHeld, TrialResult, Welcome};
use uuid::Uuid;

use super::{
    BURST, DEMOTE, ENTER_SOLO, NARROW, NEXT_EPOCH, PASS, POWER_OFF, UNSAVED, WORLD, WRITE,
};

/// A secondary's reply to `Hello`.
fn welcome(replica: Option<ReplicaHeld>) -> Vec<u8> {
    let welcome = Welcome {
        node: "n2".to_owned(),
        engine_id: Uuid::max(),
        replica,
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
    };
    input(
        FrameKind::TrialResult,
        &result.to_payload().expect("encode the payload"),
    )
}

/// In order: switchover, power-off, outdated replica, failed test restore, reconnect, staging overflow, premature ack and
/// failed saves.
pub fn seeds() -> Vec<Vec<u8>> {
    let said = |kind| input(kind, &[]);
    let ack = || said(FrameKind::Ack);
    let happens = |kind, flags| vec![kind, flags, 0, 0];
    let epoch = || [happens(PASS, 5), ack()].concat();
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
        epoch(),
        happens(WORLD, 0),
        happens(WRITE, 3),
        epoch(),
        happens(DEMOTE, 0),
        ack(),
        ack(),
        said(FrameKind::HandoverAck),
        said(FrameKind::Heartbeat),
    ];
    let ended = [
        replica(),
        happens(POWER_OFF, 0),
        ack(),
        ack(),
        said(FrameKind::EndAck),
    ];
    let outdated = [
        replica(),
        epoch(),
        said(FrameKind::Farewell),
        happens(ENTER_SOLO, 1),
        replica(),
        epoch(),
    ];
    let unable = [
        input(FrameKind::Refuse, &refuse),
        welcome(None),
        tried(Some("Unknown section")),
        (0..30).flat_map(|_| happens(PASS, 255)).collect(),
        replica(),
    ];
    let back = [
        replica(),
        happens(PASS, 5),
        said(FrameKind::Hello),
        welcome(Some(held.clone())),
        epoch(),
    ];
    // An ack for the next epoch, which is only partially sent.
    let early = vec![FrameKind::Ack as u8, NEXT_EPOCH, 0, 0];
    let hasty = [
        replica(),
        happens(NARROW, 4),
        ack(),
        happens(PASS, 5),
        early,
        happens(NARROW, 0),
        welcome(Some(held)),
        epoch(),
    ];
    // Wait out the retry delay after a failed test restore.
    let long = || (0..30).flat_map(|_| happens(PASS, 255)).collect();
    let unsaved = [
        happens(UNSAVED, 0),
        welcome(None),
        long(),
        happens(UNSAVED, 1),
        welcome(None),
        long(),
        // The test restore passes, but the following save fails.
        welcome(None),
        happens(UNSAVED, 0),
        tried(None),
        long(),
        welcome(None),
        happens(UNSAVED, 1),
        tried(None),
        long(),
        replica(),
        epoch(),
    ];
    let large = [
        // This page makes the engine enable compression. The later pages are incompressible.
        happens(WRITE, 7),
        happens(BURST, 7),
        replica(),
        happens(BURST, 5),
        epoch(),
        happens(BURST, 32),
        epoch(),
    ];
    [
        moved.concat(),
        ended.concat(),
        outdated.concat(),
        unable.concat(),
        back.concat(),
        large.concat(),
        hasty.concat(),
        unsaved.concat(),
    ]
    .into()
}
