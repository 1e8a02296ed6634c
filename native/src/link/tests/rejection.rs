//! Rejected handshakes and the errors that both nodes report.

use super::*;

fn error_text(outcome: Outcome) -> String {
    crate::support::report::chain(&outcome.expect_err("refused"))
}

#[test]
fn key_mismatch_reports_fingerprints_on_both_nodes() {
    let folder = folder();
    let (ours, theirs) = (tls(folder.path(), 1), tls(folder.path(), 2));
    let fingerprint = |choice: &TransportChoice| match choice {
        TransportChoice::Tls { key } => Key::read(key).expect("key").fingerprint().to_owned(),
        TransportChoice::Plain => String::new(),
    };
    let (client, server) = connect_pair(&ours, &theirs);
    let (client, server) = (error_text(client), error_text(server));
    assert!(
        client.contains(&fingerprint(&ours)) && client.contains(&fingerprint(&theirs)),
        "{client}"
    );
    assert!(client.contains("copy the key file"), "{client}");
    assert!(server.contains("rejected the local sync key"), "{server}");
    assert!(server.contains(&fingerprint(&theirs)), "{server}");
}

#[test]
fn transport_mismatch_is_reported_on_both_nodes() {
    let folder = folder();
    let (plain, tls) = (TransportChoice::Plain, tls(folder.path(), 1));
    let (client, server) = connect_pair(&plain, &tls);
    let Err(LinkError::Refused(refuse)) = &client else {
        panic!("{client:?}");
    };
    assert_eq!(refuse.code, RefuseCode::Transport);
    for text in [error_text(client), error_text(server)] {
        assert!(
            text.contains("uses TLS but its peer uses plain TCP"),
            "{text}"
        );
    }
    let (client, server) = connect_pair(&tls, &plain);
    // A plaintext reply is unauthenticated, so the client reports its own message.
    for (text, local, peer) in [
        (error_text(client), "TLS", "plain TCP"),
        (error_text(server), "plain TCP", "TLS"),
    ] {
        assert!(text.contains(&format!("this node uses {local}")), "{text}");
        assert!(
            text.contains(&format!("but its peer uses {peer}")),
            "{text}"
        );
    }
}

#[test]
fn missing_key_is_reported_during_handshake() {
    let folder = folder();
    let missing = TransportChoice::Tls {
        key: PathBuf::from("/nonexistent/sync.key"),
    };
    let (client, server) = connect_pair(&tls(folder.path(), 1), &missing);
    assert!(error_text(server).contains("/nonexistent/sync.key"));
    assert!(error_text(client).contains("disconnected during the TLS handshake"));
}

/// Sends `bytes` to a server. Returns the server's error and its complete reply.
fn send_raw(choice: &TransportChoice, bytes: &[u8], timeout: Duration) -> (LinkError, Vec<u8>) {
    let (mut ours, theirs) = sockets();
    thread::scope(|scope| {
        let answer =
            scope.spawn(|| handshake::answer(theirs, choice, Instant::now() + timeout).map(|_| ()));
        // The server may already have closed the connection.
        let _ = ours.write_all(bytes);
        let _ = ours.shutdown(Shutdown::Write);
        let mut reply = Vec::new();
        let _ = ours.read_to_end(&mut reply);
        let error = answer.join().expect("thread").expect_err("refused");
        (error, reply)
    })
}

#[test]
fn version_mismatch_is_refused_with_local_version() {
    let folder = folder();
    let mut hello = Vec::new();
    let (mut direction, mut outgoing) = (SendState::new(), Outgoing::new());
    direction
        .encoder(&mut outgoing)
        .control(ControlKind::Hello, 1, 1, b"{}");
    outgoing.write_to(&mut hello, &[]).expect("in-memory I/O");
    for version in [2u16, 3, limits::FRAME_VERSION + 1] {
        hello[4..6].copy_from_slice(&version.to_le_bytes());
        for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
            let (error, reply) = send_raw(&choice, &hello, TIMEOUT);
            let text = crate::support::report::chain(&error);
            assert!(text.contains(&format!("version {version}")), "{text}");
            assert_eq!(&reply[..4], b"KMRI");
            assert_eq!(reply[4..6], limits::FRAME_VERSION.to_le_bytes());
            let mut reader = FrameReader::new();
            reader.fill(&mut &reply[..]).expect("in-memory I/O");
            let frame = reader.next().expect("valid frame").expect("complete frame");
            let refuse = Refuse::from_payload(frame.payload).expect("a refusal");
            assert_eq!(refuse.code, RefuseCode::Protocol);
            assert!(refuse.message.contains("install the same Kemari"));
        }
    }
}

#[test]
fn client_reports_server_version_on_mismatch() {
    let (ours, mut theirs) = sockets();
    let mut refuse = Vec::new();
    let (mut direction, mut outgoing) = (SendState::new(), Outgoing::new());
    direction
        .encoder(&mut outgoing)
        .control(ControlKind::Refuse, 0, 0, b"another format");
    outgoing.write_to(&mut refuse, &[]).expect("in-memory I/O");
    refuse[4..6].copy_from_slice(&99u16.to_le_bytes());
    theirs.write_all(&refuse).expect("write");
    let folder = folder();
    for (socket, choice) in [
        (ours.try_clone().expect("clone"), TransportChoice::Plain),
        (ours, tls(folder.path(), 1)),
    ] {
        theirs.write_all(&refuse).expect("write");
        let outcome = handshake::call(socket, &choice, Instant::now() + TIMEOUT);
        let text = error_text(outcome);
        assert!(text.contains("the peer uses protocol version 99"), "{text}");
    }
}

#[test]
fn unknown_protocol_is_reported_by_first_byte() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (error, reply) = send_raw(&choice, b"GET / HTTP/1.1\r\n\r\n", TIMEOUT);
        assert!(
            crate::support::report::chain(&error)
                .contains("not a Kemari engine: its first byte is 0x47")
        );
        assert!(reply.is_empty());
        let (error, _) = send_raw(&choice, b"", TIMEOUT);
        assert!(matches!(error, LinkError::Closed));
    }
    let (error, _) = send_raw(
        &tls(folder.path(), 1),
        &[0x16, 3, 1, 0, 4, 1, 0, 0, 0],
        TIMEOUT,
    );
    assert!(crate::support::report::chain(&error).contains("TLS failed"));
}

#[test]
fn slow_client_cannot_extend_handshake_deadline() {
    let folder = folder();
    for (choice, byte) in [
        (TransportChoice::Plain, b'K'),
        (tls(folder.path(), 1), 0x16),
        (tls(folder.path(), 1), b'K'),
    ] {
        let (mut ours, theirs) = sockets();
        let deadline = Instant::now() + Duration::from_millis(300);
        let error = thread::scope(|scope| {
            let answer = scope.spawn(|| handshake::answer(theirs, &choice, deadline).map(|_| ()));
            // Trickle bytes so that no single read times out.
            while !answer.is_finished() {
                let _ = ours.write_all(&[byte]);
                thread::sleep(Duration::from_millis(20));
            }
            answer.join().expect("thread").expect_err("refused")
        });
        assert!(
            Instant::now() >= deadline || !matches!(error, LinkError::Io(_)),
            "{error:?}"
        );
    }
}
