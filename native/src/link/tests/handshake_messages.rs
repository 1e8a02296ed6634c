//! Handshake messages in plaintext and over TLS, and which of them a node trusts.

use std::net::Shutdown;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::limits::DISCARD_MAX_BYTES;
use crate::link::dialer::{Route, dial};
use crate::link::listener::receive_hello;
use crate::link::secure;
use crate::wire::{Fingerprint, Hello, HelloRole, Welcome};

/// Encodes a frame with the given protocol version and no session ID.
fn frame(kind: ControlKind, payload: &[u8], version: u16) -> Vec<u8> {
    let (mut bytes, mut direction, mut outgoing) = (Vec::new(), SendState::new(), Outgoing::new());
    direction
        .encoder(&mut outgoing)
        .control(kind, 0, 0, payload);
    outgoing.write_to(&mut bytes, &[]).expect("in-memory I/O");
    bytes[4..6].copy_from_slice(&version.to_le_bytes());
    bytes
}

fn refusal(code: RefuseCode, message: &str) -> Vec<u8> {
    let message = message.to_owned();
    let payload = (Refuse { code, message })
        .to_payload()
        .expect("within the size limit");
    frame(ControlKind::Refuse, &payload, limits::FRAME_VERSION)
}

fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

#[test]
fn plaintext_refusal_reports_only_its_code() {
    let folder = folder();
    for (code, reported) in [
        (
            RefuseCode::Transport,
            "this node uses TLS but its peer uses plain TCP",
        ),
        (
            RefuseCode::Protocol,
            "refused the handshake without TLS (Protocol)",
        ),
        (
            RefuseCode::Other,
            "refused the handshake without TLS (Other)",
        ),
    ] {
        let (ours, mut theirs) = sockets();
        let bytes = refusal(code, "call 0900-123456 at once");
        theirs.write_all(&bytes).expect("write");
        let error = handshake::call(ours, &tls(folder.path(), 1), deadline()).expect_err("refused");
        let text = crate::support::report::chain(&error);
        assert!(text.contains(reported) && !text.contains("0900"), "{text}");
    }
}

#[test]
fn refusal_message_is_truncated_on_send_and_receive() {
    let long = "x".repeat(60_000);
    // Build the JSON directly to simulate a peer that ignores the length limit.
    let payload = format!(r#"{{"code":"busy","message":"{long}"}}"#);
    let bytes = frame(
        ControlKind::Refuse,
        payload.as_bytes(),
        limits::FRAME_VERSION,
    );
    let (ours, mut theirs) = sockets();
    theirs.write_all(&bytes).expect("write");
    let outcome = handshake::call(ours, &TransportChoice::Plain, deadline());
    let Err(LinkError::Refused(refuse)) = outcome else {
        panic!("{outcome:?}");
    };
    assert_eq!(refuse.message.len(), limits::MESSAGE_MAX_CHARS);
    let message = long;
    let refuse = Refuse { message, ..refuse };
    assert!(refuse.to_payload().expect("shortened").len() < 2 * limits::MESSAGE_MAX_CHARS);
}

/// Sends `bytes` over TLS.
fn send_tls(stream: &mut secure::SecureStream, bytes: &[u8]) {
    stream.write_all(bytes).expect("write");
    stream.flush().expect("flush");
}

/// Reads a `Refuse` frame over TLS. Returns its protocol version and payload.
fn receive_tls_refusal(stream: &mut secure::SecureStream) -> (u16, Refuse) {
    let mut bytes = Vec::new();
    loop {
        let mut room = vec![0; limits::READ_MIN_BYTES];
        match stream.read(&mut room) {
            Ok(0) => panic!("connection closed before a refusal arrived"),
            Ok(read) => bytes.extend_from_slice(&room[..read]),
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
        let mut reader = FrameReader::new();
        reader.fill(&mut &bytes[..]).expect("in-memory I/O");
        if let Some(frame) = reader.next().expect("a good frame") {
            assert_eq!(frame.header.kind, FrameKind::Refuse);
            let refuse = Refuse::from_payload(frame.payload).expect("a refusal");
            return (u16::from_le_bytes([bytes[4], bytes[5]]), refuse);
        }
    }
}

#[test]
fn version_mismatch_over_tls_is_refused_with_local_version() {
    let folder = folder();
    let choice = tls(folder.path(), 1);
    let key = Key::read(&key_file(folder.path(), 1)).expect("key");
    for version in [limits::FRAME_VERSION - 1, limits::FRAME_VERSION + 1] {
        let (ours, theirs) = sockets();
        let error = thread::scope(|scope| {
            let answer = scope.spawn(|| handshake::answer(theirs, &choice, deadline()).map(|_| ()));
            let mut stream = secure::connect(&ours, key.clone(), deadline()).expect("our key");
            send_tls(&mut stream, &frame(ControlKind::Call, &[7; 16], version));
            let (reported, refuse) = receive_tls_refusal(&mut stream);
            assert_eq!(reported, limits::FRAME_VERSION);
            assert_eq!(refuse.code, RefuseCode::Protocol);
            assert!(refuse.message.contains("install the same Kemari"));
            drop(stream);
            // After a refusal, the server waits for the client to disconnect.
            ours.shutdown(Shutdown::Both).expect("hung up");
            answer.join().expect("thread").expect_err("refused")
        });
        let text = crate::support::report::chain(&error);
        assert!(text.contains(&format!("version {version}")), "{text}");
    }
}

#[test]
fn client_reports_server_version_on_mismatch_over_tls() {
    let folder = folder();
    let choice = tls(folder.path(), 1);
    let key = Key::read(&key_file(folder.path(), 1)).expect("key");
    let (ours, theirs) = sockets();
    let outcome = thread::scope(|scope| {
        let call = scope.spawn(|| handshake::call(ours, &choice, deadline()).map(|_| ()));
        let mut stream = secure::accept(&theirs, key, deadline()).expect("our key");
        send_tls(
            &mut stream,
            &frame(ControlKind::Refuse, b"another format", 99),
        );
        call.join().expect("thread")
    });
    let text = crate::support::report::chain(&outcome.expect_err("refused"));
    assert!(text.contains("the peer uses protocol version 99"), "{text}");
}

/// Relays data from `from` to `to` and splits it before a `K` byte. Returns true if `reader` drained its socket at a split,
/// so that its next read started with `K`. `over` signals that the reader has stopped.
fn relay(from: &mut TcpStream, to: &mut TcpStream, reader: &TcpStream, over: &AtomicBool) -> bool {
    let (mut bytes, mut is_cut) = (vec![0; 1 << 16], false);
    while let Ok(read @ 1..) = from.read(&mut bytes) {
        let bytes = &bytes[..read];
        let at = bytes.iter().skip(1).position(|byte| *byte == b'K');
        let (first, rest) = bytes.split_at(at.map_or(read, |at| at + 1));
        if to.write_all(first).is_err() {
            break;
        }
        let mut is_read = false;
        while !rest.is_empty() && !is_read && !over.load(Ordering::Relaxed) {
            is_read = rustix::io::ioctl_fionread(reader).expect("a socket") == 0;
            thread::yield_now();
        }
        if to.write_all(rest).is_err() {
            break;
        }
        is_cut |= is_read;
    }
    is_cut
}

#[test]
fn fragmented_tls_handshake_is_not_mistaken_for_plaintext() {
    let folder = folder();
    let choice = tls(folder.path(), 1);
    let mut cut = 0;
    // A TLS flight has a few hundred random bytes, so not every one contains a `K`.
    while cut < 5 {
        let (ours, mut near) = sockets();
        let (mut far, theirs) = sockets();
        let reader = ours.try_clone().expect("a descriptor");
        let mut back = (far.try_clone().expect("a descriptor"), near.try_clone());
        let over = &AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(move || std::io::copy(&mut near, &mut far));
            let relayed = scope.spawn(move || {
                let near = back.1.as_mut().expect("a descriptor");
                relay(&mut back.0, near, &reader, over)
            });
            let answer = scope.spawn(|| handshake::answer(theirs, &choice, deadline()));
            let client =
                handshake::call(ours, &choice, deadline()).expect("fragmented handshake succeeds");
            drop((
                client,
                answer
                    .join()
                    .expect("thread")
                    .expect("fragmented handshake succeeds"),
            ));
            over.store(true, Ordering::Relaxed);
            cut += usize::from(relayed.join().expect("thread"));
        });
    }
}

#[test]
fn server_drains_limited_data_from_refused_client() {
    let (mut ours, theirs) = sockets();
    let answer =
        thread::spawn(move || handshake::answer(theirs, &TransportChoice::Plain, deadline()));
    // Send TLS bytes to a plaintext server until it closes the connection.
    let mut sent = 0;
    while ours.write_all(&[0x16; 4096]).is_ok() {
        sent += 4096;
        assert!(sent < 1 << 30, "server never stopped reading");
    }
    assert!(sent > DISCARD_MAX_BYTES);
    let error = answer.join().expect("thread").expect_err("refused");
    assert!(matches!(
        error,
        LinkError::Handshake(HandshakeError::WithTls)
    ));
}

#[test]
fn both_ends_set_tcp_nodelay() {
    let folder = folder();
    let uuid = uuid::Uuid::nil();
    let hello = Hello {
        protocol: limits::PROTOCOL_MIN,
        protocol_max: Some(limits::PROTOCOL_MAX),
        resource: "vm1".to_owned(),
        vm_uuid: uuid,
        node: "n1".to_owned(),
        engine_id: uuid,
        engine_version: String::new(),
        role: HelloRole::Primary,
        generation: 1,
        acked_epoch: 0,
        fingerprint: Fingerprint::default(),
        kernel: None,
        cpu: None,
    };
    let welcome = Welcome {
        protocol: limits::PROTOCOL_MAX,
        node: "n2".to_owned(),
        engine_id: uuid,
        replica: None,
        base: None,
        kernel: None,
    };
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let address = listener.local_addr().expect("address");
        let route = Route {
            from: address.ip(),
            address,
            rdma: false,
            choice: choice.clone(),
            definitions: None,
        };
        let (ours, theirs) = thread::scope(|scope| {
            let answer = scope.spawn(|| {
                let socket = listener.accept().expect("accept").0;
                let client = receive_hello(socket, &choice).expect("receive Hello");
                client
                    .welcome(&welcome, Instant::now())
                    .expect("send Welcome")
            });
            let client = dial(&route, &hello).expect("a welcome").0;
            (client, answer.join().expect("thread"))
        });
        for link in [ours, theirs] {
            assert!(link.transport.socket().nodelay().expect("an option"));
        }
    }
}
