//! Injects data into a TLS stream. The receiver must read only a prefix of the peer's plaintext.
//!
//! Input: records of `{ u8 who, u8 length, length bytes }`. If `who` is odd, the bytes are injected raw. Otherwise the peer
//! sends them over TLS.

use std::io::{Read, Write};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use kemari_engine::link::Key;
use kemari_engine::link::secure::{SecureStream, accept, connect};
use kemari_engine::wire::limits::READ_MIN_BYTES;

use crate::{key, opening};

pub fn run(data: &[u8]) {
    let (mut ours, mut theirs) = streams();
    let (mut rest, mut inbound) = (data, Vec::new());
    while let [who, length, piece @ ..] = rest {
        let (piece, later) = piece.split_at(usize::from(*length).min(piece.len()));
        rest = later;
        // Stop when the socket buffer is full.
        let written = if who % 2 == 1 {
            theirs.socket().write_all(piece)
        } else {
            inbound.extend_from_slice(piece);
            theirs.write_all(piece)
        };
        if written.is_err() {
            break;
        }
    }
    drop(theirs);
    let (mut heard, mut failures) = (Vec::new(), 0);
    let mut room = vec![0; READ_MIN_BYTES];
    while failures < 3 {
        match ours.read(&mut room) {
            Ok(0) => break,
            Ok(bytes) => heard.extend_from_slice(&room[..bytes]),
            // A real engine closes the link at the first error.
            Err(_) => failures += 1,
        }
    }
    assert!(
        inbound.starts_with(&heard),
        "received data that the peer did not send"
    );
}

/// Returns both non-blocking ends of an established TLS connection.
fn streams() -> (SecureStream, SecureStream) {
    static KEY: OnceLock<Key> = OnceLock::new();
    let key = KEY.get_or_init(|| Key::read(&key::path()).expect("read the key"));
    let (ours, theirs) = opening::sockets();
    let deadline = Instant::now() + Duration::from_secs(60);
    thread::scope(|scope| {
        let called = scope
            .spawn(|| accept(&ours, key.clone(), deadline).expect("complete the TLS handshake"));
        let caller = connect(&theirs, key.clone(), deadline).expect("complete the TLS handshake");
        let streams = (called.join().expect("join the thread"), caller);
        for stream in [&streams.0, &streams.1] {
            let socket = stream.socket();
            socket
                .set_nonblocking(true)
                .expect("socket operation succeeds");
        }
        streams
    })
}

pub fn seeds() -> Vec<Vec<u8>> {
    let piece = |who: u8, bytes: &[u8]| {
        let length = u8::try_from(bytes.len()).expect("the value fits the integer type");
        [&[who, length][..], bytes].concat()
    };
    // A plaintext alert, a truncated record and a complete record.
    let alert = [0x15, 3, 3, 0, 2, 1, 0];
    let begun = [0x17, 3, 3, 0, 200, 9, 9];
    let record = [&[0x17, 3, 3, 0, 20][..], &[5; 20]].concat();
    vec![
        [piece(0, b"one"), piece(0, &[7; 255])].concat(),
        [piece(0, b"one"), piece(1, &alert), piece(0, b"two")].concat(),
        [piece(0, b"one"), piece(1, &begun), piece(0, &[7; 255])].concat(),
        [piece(1, &record), piece(0, b"one")].concat(),
    ]
}
