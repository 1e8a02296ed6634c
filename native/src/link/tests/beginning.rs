//! Rejected handshakes and the errors that both nodes report.

use super::*;

fn said(outcome: Outcome) -> String {
    crate::report::chain(&outcome.expect_err("refused"))
}

#[test]
fn key_mismatch_reports_fingerprints_on_both_nodes() {
    let folder = folder();
    let (ours, theirs) = (tls(folder.path(), 1), tls(folder.path(), 2));
    let fingerprint = |choice: &TransportChoice| match choice {
        TransportChoice::Tls { key } => Key::read(key).expect("key").fingerprint().to_owned(),
        TransportChoice::Plain => String::new(),
    };
    let (caller, host) = meet(&ours, &theirs);
    let (caller, host) = (said(caller), said(host));
    assert!(
        caller.contains(&fingerprint(&ours)) && caller.contains(&fingerprint(&theirs)),
        "{caller}"
    );
    assert!(caller.contains("copy the key file"), "{caller}");
    assert!(host.contains("rejected the local sync key"), "{host}");
    assert!(host.contains(&fingerprint(&theirs)), "{host}");
}

#[test]
fn transport_mismatch_is_reported_on_both_nodes() {
    let folder = folder();
    let (plain, tls) = (TransportChoice::Plain, tls(folder.path(), 1));
    let (caller, host) = meet(&plain, &tls);
    let Err(LinkError::Refused(refuse)) = &caller else {
        panic!("{caller:?}");
    };
    assert_eq!(refuse.code, RefuseCode::Transport);
    for text in [said(caller), said(host)] {
        assert!(
            text.contains("uses TLS but its peer uses plain TCP"),
            "{text}"
        );
    }
    let (caller, host) = meet(&tls, &plain);
    // A plaintext reply is unauthenticated, so the client reports its own message.
    for (text, local, peer) in [
        (said(caller), "TLS", "plain TCP"),
        (said(host), "plain TCP", "TLS"),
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
    let (caller, host) = meet(&tls(folder.path(), 1), &missing);
    assert!(said(host).contains("/nonexistent/sync.key"));
    assert!(said(caller).contains("disconnected during the TLS handshake"));
}

/// Sends `bytes` to a server. Returns the server's error and its complete reply.
fn say(choice: &TransportChoice, words: &[u8], patience: Duration) -> (LinkError, Vec<u8>) {
    let (mut ours, theirs) = sockets();
    thread::scope(|scope| {
        let answer =
            scope.spawn(|| opening::answer(theirs, choice, Instant::now() + patience).map(|_| ()));
        // The server may already have closed the connection.
        let _ = ours.write_all(words);
        let _ = ours.shutdown(Shutdown::Write);
        let mut heard = Vec::new();
        let _ = ours.read_to_end(&mut heard);
        let error = answer.join().expect("thread").expect_err("refused");
        (error, heard)
    })
}

#[test]
fn version_mismatch_is_refused_with_local_version() {
    let folder = folder();
    let mut hello = Vec::new();
    let (mut direction, mut outgoing) = (Direction::new(), Outgoing::new());
    direction
        .encoder(&mut outgoing)
        .control(ControlKind::Hello, 1, 1, b"{}");
    outgoing.write_to(&mut hello, &[]).expect("in-memory I/O");
    for version in [2u16, 3, limits::PROTOCOL_VERSION + 1] {
        hello[4..6].copy_from_slice(&version.to_le_bytes());
        for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
            let (error, heard) = say(&choice, &hello, PATIENCE);
            let text = crate::report::chain(&error);
            assert!(text.contains(&format!("version {version}")), "{text}");
            assert_eq!(&heard[..4], b"KMRI");
            assert_eq!(heard[4..6], limits::PROTOCOL_VERSION.to_le_bytes());
            let mut reader = FrameReader::new();
            reader.fill(&mut &heard[..]).expect("in-memory I/O");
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
    let (mut direction, mut outgoing) = (Direction::new(), Outgoing::new());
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
        let outcome = opening::call(socket, &choice, Instant::now() + PATIENCE);
        let text = said(outcome);
        assert!(text.contains("the peer uses protocol version 99"), "{text}");
    }
}

#[test]
fn unknown_protocol_is_reported_by_first_byte() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let (error, heard) = say(&choice, b"GET / HTTP/1.1\r\n\r\n", PATIENCE);
        assert!(
            crate::report::chain(&error).contains("not a Kemari engine: its first byte is 0x47")
        );
        assert!(heard.is_empty());
        let (error, _) = say(&choice, b"", PATIENCE);
        assert!(matches!(error, LinkError::Closed));
    }
    let (error, _) = say(
        &tls(folder.path(), 1),
        &[0x16, 3, 1, 0, 4, 1, 0, 0, 0],
        PATIENCE,
    );
    assert!(crate::report::chain(&error).contains("TLS failed"));
}

#[test]
fn slow_client_cannot_extend_handshake_deadline() {
    let folder = folder();
    for (choice, word) in [
        (TransportChoice::Plain, b'K'),
        (tls(folder.path(), 1), 0x16),
        (tls(folder.path(), 1), b'K'),
    ] {
        let (mut ours, theirs) = sockets();
        let deadline = Instant::now() + Duration::from_millis(300);
        let error = thread::scope(|scope| {
            let answer = scope.spawn(|| opening::answer(theirs, &choice, deadline).map(|_| ()));
            // Trickle bytes so that no single read times out.
            while !answer.is_finished() {
                let _ = ours.write_all(&[word]);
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
