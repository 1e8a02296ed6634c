//! Checks the primary's behaviour on the seed corpus.

use super::*;
use crate::frames::steps;
use kemari_engine::control::State;
use kemari_engine::control::messages::GuestState;

/// Summarizes the main frames that the primary has sent, one letter each.
fn outbound(host: &Host) -> String {
    let letters = [
        (FrameKind::SyncBegin, 'S'),
        (FrameKind::Trial, 'T'),
        (FrameKind::Commit, 'C'),
        (FrameKind::Handover, 'H'),
        (FrameKind::End, 'E'),
    ];
    let letter = |outbound: &u8| {
        let mut known = letters.iter();
        known.find(|(kind, _)| *kind as u8 == *outbound)
    };
    host.sent_kinds
        .iter()
        .filter_map(letter)
        .map(|(_, letter)| letter)
        .collect()
}

#[test]
fn seeds_cover_complete_exchanges() {
    // Frames sent, packets released, and packets sent by the guest.
    let expected = [
        ("STCCCCCH", 13, 14),
        ("STCCCE", 4, 4),
        ("STCCCSTCC", 12, 13),
        ("STSTCC", 36, 37),
        ("STCCCC", 7, 9),
        ("STCCCC", 9, 12),
        ("STCCCC", 10, 12),
        ("SSSTSTSTCCC", 134, 136),
    ];
    for (seed, expected) in seeds().iter().zip(expected) {
        let host = play(seed);
        let sent = host.model.borrow().sent;
        assert_eq!(
            (outbound(&host).as_str(), host.tap.out.get(), sent),
            expected
        );
    }
}

#[test]
fn does_not_allocate_while_the_guest_is_paused() {
    let mut beyond_staging = Vec::new();
    for seed in seeds() {
        let host = play(&seed);
        let model = host.model.borrow();
        let pauses = &model.pauses.all;
        println!("{pauses:?}");
        assert!(
            !pauses.is_empty() && pauses.iter().all(|(_, asked)| *asked == 0),
            "{pauses:?}"
        );
        let staged = host.engine.sizes.staging_pages;
        let pages = pauses.iter().map(|(pages, _)| *pages);
        beyond_staging.extend(pages.filter(|pages| *pages > staged));
    }
    // One test restore, one ordinary epoch, and one epoch with every page dirty.
    assert_eq!(beyond_staging, [7, 5, 32]);
}

#[test]
fn premature_ack_disconnects_without_releasing_output() {
    let premature_ack = &seeds()[6];
    let steps = steps(premature_ack);
    let early = |step: &&[u8]| step[..2] == [FrameKind::Ack as u8, NEXT_EPOCH];
    let at = steps
        .iter()
        .position(early)
        .expect("the seed contains a premature ack");
    let [before, after] = [at, at + 1].map(|steps_played| play(&steps[..steps_played].concat()));
    // The transaction is only partially sent.
    let stopped = [&before, &after].map(|host| host.model.borrow().pauses.all.len());
    assert_eq!(stopped, [4; 2]);
    assert_eq!([&before, &after].map(outbound), ["STCC"; 2]);
    let is_connected = |host: &Host| host.engine.shared_status.snapshot().peer.connected;
    assert_eq!([&before, &after].map(is_connected), [true, false]);
    let why = after
        .engine
        .shared_status
        .snapshot()
        .last_error
        .expect("the engine reports an error");
    assert!(why.contains("has not been fully sent"), "{why}");
    assert_eq!(after.tap.out.get(), before.tap.out.get());
    assert!(after.tap.out.get() < after.model.borrow().sent);
}

#[test]
fn failed_save_for_test_restore_leaves_the_guest_running() {
    let seed = &seeds()[7];
    let steps = steps(seed);
    let failures = [
        "QEMU refused xen-save-devices-state: State blocked by a device",
        "reading the guest's device state failed",
    ];
    let mut from = 0;
    for words in failures {
        let is_asked = |step: &&[u8]| step[0] == FrameKind::Welcome as u8;
        from += 1 + steps[from..]
            .iter()
            .position(is_asked)
            .expect("the seed contains a Welcome frame");
        let host = play(&steps[..from].concat());
        let status = host.engine.shared_status.snapshot();
        let why = status.last_error.expect("the engine reports an error");
        assert!(
            why.contains("cannot build a replica") && why.contains(words),
            "{why}"
        );
        assert!(!host.ended && !status.peer.connected);
        assert_eq!(
            (status.state, status.guest),
            (State::Solo, GuestState::Running)
        );
        // Packets sent after the failure are released too.
        let host = play(&steps[..from + 1].concat());
        let sent = host.model.borrow().sent;
        assert_eq!(host.tap.out.get(), sent);
    }
}

#[test]
fn statistics_include_the_test_restore_pause() {
    let mut host = Host::new();
    let welcome = steps(&seeds()[0])[0].to_vec();
    host.feed_input((welcome[0], welcome[1]), &welcome[4..]);
    assert_eq!(outbound(&host), "ST");
    assert_eq!(host.engine.statistics.checkpoints(), 0);
    assert!(host.engine.statistics.pause_us().is_some());
}

#[test]
fn ack_timeout_spares_only_a_busy_secondary() {
    // A busy secondary's heartbeat names the epoch before the unacknowledged one.
    const BUSY: u8 = 1 << 5;
    let moved = &seeds()[0];
    let steps = steps(moved);
    for (flags, is_kept) in [(BUSY, true), (0, false)] {
        // Run until a replica exists and the next epoch is in flight.
        let mut host = play(&steps[..4].concat());
        let timeout = host.engine.spec.limits.ack_timeout_ms;
        let out = host.tap.out.get();
        for _ in 0..timeout.div_ceil(100) {
            host.clock.pass(Duration::from_millis(200));
            host.feed_input((FrameKind::Heartbeat as u8, flags), &[]);
        }
        assert_eq!(host.engine.shared_status.snapshot().peer.connected, is_kept);
        assert_eq!(
            host.tap.out.get(),
            out,
            "output was released before the ack"
        );
    }
}
