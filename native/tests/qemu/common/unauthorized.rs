//! An unauthorized client of the second engine's sync port.

use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use kemari_engine::link::Key;
use kemari_engine::wire::{
    ControlKind, Fingerprint, Frame, FrameKind, FrameReader, Hello, HelloRole, Nonce, Outgoing,
    Refuse, SendState, session,
};
use serde_json::Value;
use uuid::Uuid;

use super::endpoint::{Endpoint, connect_from};

/// The second engine's listening address.
pub const SYNC_ADDRESS: &str = "10.77.2.2:7900";
/// A source address that belongs to neither node.
pub const CLIENT_ADDRESS: &str = "10.77.2.12";

/// A connection to the second engine's sync port.
pub fn connect_sync_port(from: &str) -> TcpStream {
    let address: SocketAddr = SYNC_ADDRESS.parse().expect("an address");
    let socket = connect_from(from.parse().expect("an address"), address).expect("connect");
    let timeout = Some(Duration::from_secs(30));
    socket.set_read_timeout(timeout).expect("time-out");
    socket
}

/// Sends unencrypted bytes and returns the complete response.
pub fn send_plain(words: &[u8]) -> Vec<u8> {
    let mut socket = connect_sync_port(CLIENT_ADDRESS);
    let _ = socket.write_all(words);
    let mut received = Vec::new();
    let _ = socket.read_to_end(&mut received);
    received
}

/// Encodes the first frame of an unencrypted connection.
pub fn frame(kind: ControlKind, payload: &[u8]) -> Vec<u8> {
    let (mut direction, mut outgoing) = (SendState::new(), Outgoing::new());
    direction
        .encoder(&mut outgoing)
        .control(kind, 1, 1, payload);
    let mut bytes = Vec::new();
    outgoing.write_to(&mut bytes, &[]).expect("memory");
    bytes
}

/// A `Hello` for the VM in `spec`, with a higher generation than any test uses.
pub fn hello(spec: &Value) -> Hello {
    Hello {
        protocol: kemari_engine::wire::limits::PROTOCOL_MIN,
        protocol_max: None,
        resource: spec["resource"].as_str().expect("a name").to_owned(),
        vm_uuid: spec["machine"]["uuid"]
            .as_str()
            .and_then(|uuid| Uuid::parse_str(uuid).ok())
            .expect("a UUID"),
        node: "n7".to_owned(),
        engine_id: Uuid::from_u128(7),
        engine_version: "0".to_owned(),
        role: HelloRole::Primary,
        generation: 99,
        acked_epoch: 0,
        fingerprint: Fingerprint::default(),
        kernel: None,
        cpu: None,
    }
}

/// Sends `hello` over TLS with `key` and returns the engine's rejection.
pub fn handshake(key: &Path, hello: &Hello) -> Result<Refuse, String> {
    let key = Key::read(key).expect("a key");
    let endpoint = Endpoint::connect(connect_sync_port(CLIENT_ADDRESS), Some(key))
        .map_err(|error| error.to_string())?;
    let mut from = BufReader::with_capacity(1 << 16, &endpoint);
    let mut reader = FrameReader::new();
    let mut read_reply = |reader: &mut FrameReader| -> Result<Reply, String> {
        loop {
            if let Some(frame) = reader.next().map_err(|error| error.to_string())? {
                return parse_reply(frame);
            }
            let mut bytes = vec![0; 1 << 16];
            let count = from.read(&mut bytes).map_err(|error| error.to_string())?;
            if count == 0 {
                return Err("closed".to_owned());
            }
            reader.fill(&mut &bytes[..count]).expect("memory");
        }
    };
    let (mut direction, mut outgoing) = (SendState::new(), Outgoing::new());
    let call = Nonce::random();
    let mut say = |direction: &mut SendState, kind, payload: &[u8]| {
        direction
            .encoder(&mut outgoing)
            .control(kind, 1, 1, payload);
        outgoing
            .write_to(&mut &endpoint, &[])
            .map_err(|e| e.to_string())
    };
    say(&mut direction, ControlKind::Call, call.payload())?;
    let challenge = match read_reply(&mut reader)? {
        Reply::Challenge(half) => half,
        Reply::Refuse(refuse) => return Ok(refuse),
        Reply::DefinitionRequest | Reply::Other => return Err("no challenge".to_owned()),
    };
    direction.join(session(call, challenge));
    reader.join(session(call, challenge));
    let payload = hello.to_payload().expect("a hello");
    say(&mut direction, ControlKind::Hello, &payload)?;
    let mut reply = read_reply(&mut reader)?;
    if matches!(reply, Reply::DefinitionRequest) {
        // The engine cannot adopt an empty definition, so it reports how the machines differ.
        say(&mut direction, ControlKind::Definition, b"{}")?;
        reply = read_reply(&mut reader)?;
    }
    match reply {
        Reply::Refuse(refuse) => Ok(refuse),
        _ => Err("the engine accepted the handshake".to_owned()),
    }
}

/// A frame that the engine sends during the handshake.
enum Reply {
    Challenge(Nonce),
    DefinitionRequest,
    Refuse(Refuse),
    Other,
}

fn parse_reply(frame: Frame<'_>) -> Result<Reply, String> {
    match frame.header.kind {
        FrameKind::Refuse => Refuse::from_payload(frame.payload)
            .map(Reply::Refuse)
            .map_err(|error| error.to_string()),
        FrameKind::Challenge => Nonce::from_frame(&frame, FrameKind::Challenge)
            .map(Reply::Challenge)
            .map_err(|error| error.to_string()),
        FrameKind::DefinitionRequest => Ok(Reply::DefinitionRequest),
        _ => Ok(Reply::Other),
    }
}
