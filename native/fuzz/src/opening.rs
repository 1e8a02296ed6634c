//! Fuzzes connection setup on both sides: transport detection, TLS and the two session frames.
//!
//! Input: a mode byte, then data. Bit 0 selects the client side. Bit 1 selects TLS. With bit 2, the data consists of `{ u8
//! kind, u8 compression, u16 length, length bytes }` records that become frames. Otherwise it is sent unchanged.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use kemari_engine::link::{answer, call};
use kemari_engine::spec::TransportChoice;

use crate::{frames, key};

/// The input must fit into the socket buffer.
const MAX_INPUT_BYTES: usize = 100_000;

pub fn run(data: &[u8]) {
    let Some((&how, rest)) = data.split_first() else {
        return;
    };
    let words = if how & 4 != 0 {
        framed(rest)
    } else {
        rest.to_vec()
    };
    let (ours, mut theirs) = sockets();
    theirs
        .write_all(&words[..words.len().min(MAX_INPUT_BYTES)])
        .expect("write the test data");
    theirs
        .shutdown(Shutdown::Write)
        .expect("socket operation succeeds");
    let choice = match how & 2 {
        0 => TransportChoice::Plain,
        _ => TransportChoice::Tls { key: key::path() },
    };
    let deadline = Instant::now() + Duration::from_secs(5);
    let opened = match how & 1 {
        0 => answer(ours, &choice, deadline),
        _ => call(ours, &choice, deadline),
    };
    assert!(
        Instant::now() < deadline,
        "connection setup blocked until its deadline"
    );
    match opened {
        Ok(_) => assert!(
            choice == TransportChoice::Plain,
            "TLS setup succeeded without the key"
        ),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

/// A Unix socket pair wrapped as `TcpStream`. The code under test does not depend on TCP.
pub fn sockets() -> (TcpStream, TcpStream) {
    let (ours, theirs) = UnixStream::pair().expect("create a socket pair");
    (OwnedFd::from(ours).into(), OwnedFd::from(theirs).into())
}

fn framed(data: &[u8]) -> Vec<u8> {
    let (mut rest, mut bytes, mut sequence) = (data, Vec::new(), 0);
    while let [kind, compression, low, high, payload @ ..] = rest {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let (payload, later) = payload.split_at(length.min(payload.len()));
        rest = later;
        bytes.extend(frames::frame(
            *kind,
            compression & 3,
            (0, 0),
            sequence,
            payload,
        ));
        sequence += 1;
    }
    bytes
}

pub fn seeds() -> Vec<Vec<u8>> {
    let one = |how: u8, kind: u8, payload: &[u8]| {
        let length = u16::try_from(payload.len()).expect("the value fits the integer type");
        [&[how, kind, 0][..], &length.to_le_bytes(), payload].concat()
    };
    let refuse = br#"{"code":"transport","message":"set the same"}"#;
    let mut seeds = vec![
        one(4, frames::CALL, &[1; 16]),
        one(6, frames::CALL, &[1; 16]),
        one(5, frames::CHALLENGE, &[2; 16]),
        one(5, frames::REFUSE, refuse),
        one(7, frames::REFUSE, refuse),
    ];
    // The first TLS flights of a client and a server.
    for (how, flight) in [(2, client_hello()), (3, server_hello())] {
        seeds.push([&[how][..], &flight].concat());
    }
    seeds
}

/// Records a TLS `ClientHello`.
fn client_hello() -> Vec<u8> {
    let (ours, theirs) = sockets();
    theirs
        .shutdown(Shutdown::Write)
        .expect("socket operation succeeds");
    let choice = TransportChoice::Tls { key: key::path() };
    let deadline = Instant::now() + Duration::from_secs(5);
    let _ = call(ours, &choice, deadline);
    heard(theirs)
}

/// Records the server's reply to a `ClientHello`.
fn server_hello() -> Vec<u8> {
    let (ours, mut theirs) = sockets();
    theirs
        .write_all(&client_hello())
        .expect("write the test data");
    theirs
        .shutdown(Shutdown::Write)
        .expect("socket operation succeeds");
    let choice = TransportChoice::Tls { key: key::path() };
    let deadline = Instant::now() + Duration::from_secs(5);
    let _ = answer(ours, &choice, deadline);
    heard(theirs)
}

fn heard(mut socket: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    std::io::Read::read_to_end(&mut socket, &mut bytes).expect("socket operation succeeds");
    bytes
}
