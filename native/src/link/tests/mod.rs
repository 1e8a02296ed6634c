//! Link tests over loopback: handshakes, refusals and buffering.

mod handshake_messages;
mod rejection;
mod replay;
mod sender_thread;

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};
use tempfile::TempDir;

use super::handshake::{self, Opened};
use super::secure::{Key, key_file};
use super::*;
use crate::spec::TransportChoice;
use crate::wire::{FrameKind, RefuseCode, limits};

/// Long enough for a heavily loaded host.
const TIMEOUT: Duration = Duration::from_secs(30);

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
    let client = TcpStream::connect(listener.local_addr().expect("address")).expect("connect");
    (client, listener.accept().expect("accept").0)
}

type Outcome = Result<Opened<Channel>, LinkError>;

/// Runs both sides of a handshake.
fn connect_pair(client: &TransportChoice, server: &TransportChoice) -> (Outcome, Outcome) {
    let (ours, theirs) = sockets();
    connect_pair_over(ours, theirs, client, server)
}

fn connect_pair_over(
    ours: TcpStream,
    theirs: TcpStream,
    client: &TransportChoice,
    server: &TransportChoice,
) -> (Outcome, Outcome) {
    let deadline = Instant::now() + TIMEOUT;
    thread::scope(|scope| {
        let answer = scope.spawn(|| handshake::answer(theirs, server, deadline));
        let call = handshake::call(ours, client, deadline);
        (call, answer.join().expect("thread"))
    })
}

fn link(opened: Outcome) -> Link<Channel> {
    let opened = opened.expect("handshake succeeds");
    opened.channel.establish().expect("established");
    Link::new(opened, Instant::now())
}

fn links(choice: &TransportChoice) -> (Link<Channel>, Link<Channel>) {
    let (client, server) = connect_pair(choice, choice);
    (link(client), link(server))
}

fn ready(link: &Link<Channel>) -> bool {
    ready_within(link, Duration::from_secs(10))
}

fn ready_within(link: &Link<Channel>, timeout: Duration) -> bool {
    let flags = if link.wants_write() {
        PollFlags::IN | PollFlags::OUT
    } else {
        PollFlags::IN
    };
    let timeout = rustix::event::Timespec::try_from(timeout).expect("timespec");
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
        let (mut client, mut server) = links(&choice);
        for number in 0..50u8 {
            client
                .encoder()
                .control(ControlKind::Input, 1, 1, &[number; 3000]);
            client.flush(&[]).expect("flush");
            assert_eq!(next_payload(&mut server), [number; 3000]);
            server
                .encoder()
                .control(ControlKind::OutdateNotice, 1, 1, &[number]);
            server.flush(&[]).expect("flush");
            assert_eq!(next_payload(&mut client), [number]);
        }
    }
}

#[test]
fn allowance_delays_a_frame_but_not_a_blocking_write() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (mut client, mut server) = links(&choice);
        let before = client.outgoing.bytes_written();
        client
            .encoder()
            .control(ControlKind::Input, 1, 1, &[7; 3000]);
        for written in [1000, 2000] {
            client.limit(SendLimits {
                allowance: Some(1000),
                queue_bytes: Some(64 << 10),
            });
            assert!(client.awaits_room());
            assert_eq!(client.flush(&[]).expect("flush"), Progress::Pending);
            assert_eq!(client.outgoing.bytes_written() - before, written);
            assert!(!client.awaits_room());
        }
        client
            .flush_all(&[], TIMEOUT, &crate::support::clock::HostClock, || {})
            .expect("flush");
        assert_eq!(next_payload(&mut server), [7; 3000]);
    }
}

/// Frames that each side sends, 12 KiB each: more than both sockets hold.
const FRAME_COUNT: usize = 4000;

#[test]
fn backpressure_in_both_directions_does_not_deadlock() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (mut client, mut server) = links(&choice);
        let mut received = [0, 0];
        for _ in 0..FRAME_COUNT {
            for side in [&mut client, &mut server] {
                side.encoder()
                    .control(ControlKind::Input, 1, 1, &[7; 12 << 10]);
            }
        }
        // Fill both sockets before reading.
        while client.flush(&[]).expect("flush") == Progress::Done {}
        while server.flush(&[]).expect("flush") == Progress::Done {}
        assert!(client.wants_write() && server.wants_write());
        assert!(
            client.outgoing.pending_bytes() > 1 << 20,
            "transport applied no backpressure"
        );
        while received.iter().sum::<usize>() < 2 * FRAME_COUNT {
            for (side, received) in [&mut client, &mut server].into_iter().zip(&mut received) {
                if *received == FRAME_COUNT && !side.wants_write() {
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
        assert!(!client.wants_write() && !server.wants_write());
        let all = client.outgoing.bytes_written();
        assert_eq!(client.sent_at_most(), all);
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
    let (mut client, mut server) = links(&tls(folder.path(), 1));
    let sent = fill_up(&mut client);
    assert!(client.sent_at_most() < client.outgoing.bytes_written());
    // Make the socket writable again, then drop the link without flushing it.
    let mut frames = 0;
    while !ready_within(&client, Duration::from_millis(10)) {
        server.fill().expect("open");
        frames += take_all(&mut server);
    }
    drop(client);
    while ready(&server) && server.fill().is_ok() {
        frames += take_all(&mut server);
    }
    assert!(frames < sent, "all of {sent} frames have arrived");
}

#[test]
fn buffered_ciphertext_does_not_count_as_sent() {
    let folder = folder();
    let (mut client, mut server) = links(&tls(folder.path(), 1));
    let sent = fill_up(&mut client);
    let end = client.outgoing.bytes_written();
    assert_eq!(client.sent_at_most(), end - 1);
    // The peer cannot receive the last frame, however much it reads.
    let mut frames = 0;
    while server.fill().expect("open") {
        frames += take_all(&mut server);
    }
    assert!(frames < sent, "{frames} of {sent} frames have arrived");
    let mut last = Progress::Pending;
    while last == Progress::Pending {
        // Data that was still in flight may have refilled the server's buffer, so keep reading.
        let until = Instant::now() + Duration::from_secs(60);
        while !ready_within(&client, Duration::from_millis(10)) {
            assert!(Instant::now() < until, "socket never became writable");
            server.fill().expect("open");
            while server.reader.next().expect("a good frame").is_some() {}
        }
        last = client.flush(&[]).expect("flush");
    }
    assert_eq!(client.sent_at_most(), end);
}

#[test]
fn clean_and_abrupt_close_both_report_closed() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (mut client, server) = links(&choice);
        drop(server);
        assert!(ready(&client));
        assert!(matches!(client.fill(), Err(LinkError::Closed)));
        let (mut client, server) = links(&choice);
        let torn = server.transport.socket().shutdown(Shutdown::Both);
        torn.expect("shutdown");
        assert!(ready(&client));
        assert!(matches!(client.fill(), Err(LinkError::Closed)));
    }
}

#[test]
fn sends_heartbeats_only_when_idle_and_times_out_peer() {
    let (mut client, mut server) = links(&TransportChoice::Plain);
    let start = Instant::now();
    let every = crate::limits::LINK_HEARTBEAT_INTERVAL;
    client.keep_alive(start + every).expect("alive");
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
    assert_eq!(kind_of(&mut server), FrameKind::Heartbeat);
    client.encoder().control(ControlKind::Input, 1, 1, b"");
    client.flush(&[]).expect("flush");
    let written = client.outgoing.bytes_written();
    client.keep_alive(start + every * 3 / 2).expect("alive");
    assert_eq!(
        client.outgoing.bytes_written(),
        written,
        "no heartbeat is due directly after a send"
    );
    // The peer sends nothing.
    let silence = crate::limits::PEER_SILENCE;
    let mut now = start + every * 3 / 2;
    let error = loop {
        now += every;
        assert!(now < start + 2 * silence, "link never timed out");
        if let Err(error) = client.keep_alive(now) {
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
    let (mut client, _server) = links(&tls(folder.path(), 1));
    let mut bytes = vec![0; limits::READ_MIN_BYTES];
    let error = client
        .transport
        .read(&mut bytes)
        .expect_err("no data is available");
    assert_eq!(error.kind(), ErrorKind::WouldBlock);
}
