//! Replayed and modified traffic is rejected.

use super::*;

/// Runs a session through a relay and returns the bytes that the client sent.
fn record(choice: &TransportChoice) -> Vec<u8> {
    let (ours, near) = sockets();
    let (far, theirs) = sockets();
    let recorded = Arc::new(Mutex::new(Vec::new()));
    let relay = |mut from: TcpStream, mut to: TcpStream, into: Option<Arc<Mutex<Vec<u8>>>>| {
        thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count) = from.read(&mut bytes)
                && count > 0
            {
                if let Some(into) = &into {
                    into.lock().expect("record").extend(&bytes[..count]);
                }
                if to.write_all(&bytes[..count]).is_err() {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        })
    };
    let clone = |socket: &TcpStream| socket.try_clone().expect("clone");
    let there = relay(clone(&near), clone(&far), Some(Arc::clone(&recorded)));
    let back = relay(far, near, None);
    let (client, server) = connect_pair_over(ours, theirs, choice, choice);
    let (mut client, mut server) = (link(client), link(server));
    for kind in [
        ControlKind::Hello,
        ControlKind::Input,
        ControlKind::Handover,
    ] {
        client.encoder().control(kind, 1, 1, b"recorded");
        client.flush(&[]).expect("flush");
        assert_eq!(next_payload(&mut server), b"recorded");
    }
    drop((client, server));
    for thread in [there, back] {
        thread.join().expect("relay thread");
    }
    let recorded = recorded.lock().expect("record");
    recorded.clone()
}

#[test]
fn rejects_replayed_client_session() {
    let folder = folder();
    for choice in [TransportChoice::Plain, tls(folder.path(), 1)] {
        let recorded = record(&choice);
        assert!(!recorded.is_empty());
        let (mut ours, theirs) = sockets();
        ours.write_all(&recorded).expect("replay");
        let deadline = Instant::now() + TIMEOUT;
        let outcome = thread::scope(|scope| {
            let answer = scope.spawn(|| {
                let mut opened = handshake::answer(theirs, &choice, deadline)?;
                opened.receive(deadline, |frame| frame.header.kind)
            });
            let _ = ours.shutdown(Shutdown::Write);
            answer.join().expect("thread")
        });
        match choice {
            // The replayed `Call` is valid, but later frames belong to the old challenge.
            TransportChoice::Plain => assert!(
                matches!(
                    outcome,
                    Err(LinkError::Frame(FrameError::Session {
                        kind: FrameKind::Hello,
                        ..
                    }))
                ),
                "{outcome:?}"
            ),
            // The recorded TLS messages belong to another handshake.
            TransportChoice::Tls { .. } => {
                assert!(matches!(outcome, Err(LinkError::Secure(_))), "{outcome:?}");
            }
        }
    }
}

#[test]
fn rejects_replayed_server_frames() {
    // Record a secondary's `Welcome` from one session.
    let (client, server) = connect_pair(&TransportChoice::Plain, &TransportChoice::Plain);
    drop(client);
    let mut direction = server.expect("handshake succeeds").direction;
    let (mut outgoing, mut recorded) = (Outgoing::new(), Vec::new());
    direction
        .encoder(&mut outgoing)
        .control(ControlKind::Welcome, 1, 1, b"recorded");
    outgoing
        .write_to(&mut recorded, &[])
        .expect("in-memory I/O");
    let (mut replayed, _) = connect_pair(&TransportChoice::Plain, &TransportChoice::Plain);
    let reader = &mut replayed.as_mut().expect("handshake succeeds").reader;
    reader.fill(&mut &recorded[..]).expect("in-memory I/O");
    let error = reader.next().expect_err("another session");
    assert!(matches!(
        error,
        FrameError::Session {
            kind: FrameKind::Welcome,
            ..
        }
    ));
}

#[test]
fn forged_tls_record_closes_link() {
    let folder = folder();
    let (client, mut server) = links(&tls(folder.path(), 1));
    // Simulate a record injected on the network.
    let mut socket = client.transport.socket().try_clone().expect("clone");
    let forged = [&[0x17, 3, 3, 0, 40][..], &[5; 40]].concat();
    socket.write_all(&forged).expect("write");
    assert!(ready(&server));
    let error = server.fill().expect_err("forged");
    assert!(
        crate::support::report::chain(&error).contains("TLS failed"),
        "{error:?}"
    );
}
