//! Link tests over loopback: handshakes, refusals and buffering.

mod beginning;
mod handshake;
mod replay;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use tempfile::TempDir;

use super::opening::{self, Opened};
use super::secure::{Key, key_file};
use super::*;
use crate::spec::TransportChoice;
use crate::wire::{FrameKind, RefuseCode, limits};

/// Long enough for a heavily loaded host.
const PATIENCE: Duration = Duration::from_secs(30);

fn tls(folder: &Path, seed: u8) -> TransportChoice {
    TransportChoice::Tls {
        key: key_file(folder, seed),
    }
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("folder")
}

fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
    let caller = TcpStream::connect(listener.local_addr().expect("address")).expect("connect");
    (caller, listener.accept().expect("accept").0)
}

type Outcome = Result<Opened<Channel>, LinkError>;

/// Runs both sides of a handshake.
fn meet(caller: &TransportChoice, host: &TransportChoice) -> (Outcome, Outcome) {
    let (ours, theirs) = sockets();
    meet_over(ours, theirs, caller, host)
}

fn meet_over(
    ours: TcpStream,
    theirs: TcpStream,
    caller: &TransportChoice,
    host: &TransportChoice,
) -> (Outcome, Outcome) {
    let deadline = Instant::now() + PATIENCE;
    thread::scope(|scope| {
        let answer = scope.spawn(|| opening::answer(theirs, host, deadline));
        let call = opening::call(ours, caller, deadline);
        (call, answer.join().expect("thread"))
    })
}

fn link(opened: Outcome) -> Link<Channel> {
    let opened = opened.expect("handshake succeeds");
    opened.channel.establish().expect("established");
    Link::new(opened, Instant::now())
}

fn links(choice: &TransportChoice) -> (Link<Channel>, Link<Channel>) {
    let (caller, host) = meet(choice, choice);
    (link(caller), link(host))
}

fn ready(link: &Link<Channel>) -> bool {
    ready_within(link, Duration::from_secs(10))
}

fn ready_within(link: &Link<Channel>, patience: Duration) -> bool {
    let flags = if link.wants_write() {
        PollFlags::IN | PollFlags::OUT
    } else {
        PollFlags::IN
    };
    let timeout = rustix::event::Timespec::try_from(patience).expect("timespec");
    let mut polled = [PollFd::new(link, flags)];
    poll(&mut polled, Some(&timeout)).expect("poll") > 0
}

/// Waits for the next frame and returns its payload.
fn next_payload(link: &mut Link<Channel>) -> Vec<u8> {
    loop {
        if let Some(frame) = link.reader.next().expect("a good frame") {
            return frame.payload.to_vec();
        }
        assert!(ready(link), "timed out waiting for a frame");
        link.fill().expect("an open connection");
    }
}

#[test]
fn exchanges_frames_over_tcp_and_tls() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (mut caller, mut host) = links(&choice);
        for number in 0..50u8 {
            caller
                .encoder()
                .control(ControlKind::Input, 1, 1, &[number; 3000]);
            caller.flush(&[]).expect("flush");
            assert_eq!(next_payload(&mut host), [number; 3000]);
            host.encoder()
                .control(ControlKind::Farewell, 1, 1, &[number]);
            host.flush(&[]).expect("flush");
            assert_eq!(next_payload(&mut caller), [number]);
        }
    }
}

/// Frames that each side sends, 12 KiB each: more than both sockets hold.
const CROWD: usize = 4000;

#[test]
fn backpressure_in_both_directions_does_not_deadlock() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (mut caller, mut host) = links(&choice);
        let mut received = [0, 0];
        for _ in 0..CROWD {
            for side in [&mut caller, &mut host] {
                side.encoder()
                    .control(ControlKind::Input, 1, 1, &[7; 12 << 10]);
            }
        }
        // Fill both sockets before reading.
        while caller.flush(&[]).expect("flush") == Progress::Done {}
        while host.flush(&[]).expect("flush") == Progress::Done {}
        assert!(caller.wants_write() && host.wants_write());
        assert!(
            caller.outgoing.pending_bytes() > 1 << 20,
            "transport applied no backpressure"
        );
        while received.iter().sum::<usize>() < 2 * CROWD {
            for (side, received) in [&mut caller, &mut host].into_iter().zip(&mut received) {
                if *received == CROWD && !side.wants_write() {
                    continue;
                }
                assert!(ready(side), "stuck at {received} frames");
                side.flush(&[]).expect("flush");
                side.fill().expect("open");
                while let Some(frame) = side.reader.next().expect("a good frame") {
                    assert_eq!(frame.payload, [7; 12 << 10]);
                    *received += 1;
                }
            }
        }
        assert!(!caller.wants_write() && !host.wants_write());
        let all = caller.outgoing.bytes_written();
        assert_eq!(caller.sent_at_most(), all);
    }
}

/// Sends frames until the send queue is empty but TLS still buffers the last record. Returns the frame count.
fn fill_up(link: &mut Link<Channel>) -> usize {
    for frames in 1..100_000 {
        link.encoder()
            .control(ControlKind::Input, 1, 1, &[7; 12 << 10]);
        if link.flush(&[]).expect("flush") == Progress::Pending && link.outgoing.is_empty() {
            return frames;
        }
    }
    panic!("socket never filled up");
}

/// Consumes the buffered frames and returns their count.
fn take_all(link: &mut Link<Channel>) -> usize {
    let mut frames = 0;
    while link.reader.next().expect("a good frame").is_some() {
        frames += 1;
    }
    frames
}

#[test]
fn dropping_link_does_not_deliver_buffered_data() {
    let folder = folder();
    let (mut caller, mut host) = links(&tls(folder.path(), 1));
    let sent = fill_up(&mut caller);
    assert!(caller.sent_at_most() < caller.outgoing.bytes_written());
    // Make the socket writable again, then drop the link without flushing it.
    let mut frames = 0;
    while !ready_within(&caller, Duration::from_millis(10)) {
        host.fill().expect("open");
        frames += take_all(&mut host);
    }
    drop(caller);
    while ready(&host) && host.fill().is_ok() {
        frames += take_all(&mut host);
    }
    assert!(frames < sent, "all of {sent} frames have arrived");
}

#[test]
fn buffered_ciphertext_does_not_count_as_sent() {
    let folder = folder();
    let (mut caller, mut host) = links(&tls(folder.path(), 1));
    let sent = fill_up(&mut caller);
    let end = caller.outgoing.bytes_written();
    assert_eq!(caller.sent_at_most(), end - 1);
    // The peer cannot receive the last frame, however much it reads.
    let mut frames = 0;
    while host.fill().expect("open") {
        frames += take_all(&mut host);
    }
    assert!(frames < sent, "{frames} of {sent} frames have arrived");
    let mut last = Progress::Pending;
    while last == Progress::Pending {
        // Data that was still in flight may have refilled the server's buffer, so keep reading.
        let until = Instant::now() + Duration::from_secs(60);
        while !ready_within(&caller, Duration::from_millis(10)) {
            assert!(Instant::now() < until, "socket never became writable");
            host.fill().expect("open");
            while host.reader.next().expect("a good frame").is_some() {}
        }
        last = caller.flush(&[]).expect("flush");
    }
    assert_eq!(caller.sent_at_most(), end);
}

#[test]
fn clean_and_abrupt_close_both_report_closed() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (mut caller, host) = links(&choice);
        drop(host);
        assert!(ready(&caller));
        assert!(matches!(caller.fill(), Err(LinkError::Closed)));
        let (mut caller, host) = links(&choice);
        let torn = host.transport.socket().shutdown(Shutdown::Both);
        torn.expect("shutdown");
        assert!(ready(&caller));
        assert!(matches!(caller.fill(), Err(LinkError::Closed)));
    }
}

#[test]
fn sends_heartbeats_only_when_idle_and_times_out_peer() {
    let (mut caller, mut host) = links(&TransportChoice::Plain);
    let start = Instant::now();
    let every = crate::limits::SIGN_OF_LIFE_EVERY;
    caller.keep_alive(start + every).expect("alive");
    let kind_of = |link: &mut Link<Channel>| {
        assert!(ready(link));
        link.fill().expect("open");
        let frame = link
            .reader
            .next()
            .expect("valid frame")
            .expect("complete frame");
        frame.header.kind
    };
    assert_eq!(kind_of(&mut host), FrameKind::Heartbeat);
    caller.encoder().control(ControlKind::Input, 1, 1, b"");
    caller.flush(&[]).expect("flush");
    let written = caller.outgoing.bytes_written();
    caller.keep_alive(start + every * 3 / 2).expect("alive");
    assert_eq!(
        caller.outgoing.bytes_written(),
        written,
        "no heartbeat is due directly after a send"
    );
    // The peer sends nothing.
    let silence = crate::limits::PEER_SILENCE;
    let mut now = start + every * 3 / 2;
    let error = loop {
        now += every;
        assert!(now < start + 2 * silence, "link never timed out");
        if let Err(error) = caller.keep_alive(now) {
            break error;
        }
    };
    assert!(now >= start + silence);
    let text = error.to_string();
    assert!(
        text.contains("the peer has not sent any data for 3"),
        "{text}"
    );
}

#[test]
fn empty_tls_read_returns_would_block() {
    let folder = folder();
    let (mut caller, _called) = links(&tls(folder.path(), 1));
    let mut bytes = vec![0; limits::READ_MIN_BYTES];
    let error = caller
        .transport
        .read(&mut bytes)
        .expect_err("no data is available");
    assert_eq!(error.kind(), ErrorKind::WouldBlock);
}
