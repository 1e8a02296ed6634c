//! Transfers the running guest's definition during the handshake.
//!
//! ```text
//!  primary                                secondary
//!    │ Hello ─────────────────────────────▶ │  the fingerprints differ
//!    │ ◀───────────────── DefinitionRequest │
//!    │ Definition ────────────────────────▶ │  binds and validates it
//!    │ ◀─────────────────── BootFileRequest │  for each file that it lacks
//!    │ BootFile* ─────────────────────────▶ │  restarts its QEMU
//!    │ ◀───────────────── Welcome or Refuse │
//! ```
//!
//! Both sides use blocking I/O outside the data thread.

use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::handshake::Opened;
use super::{Channel, LinkError};
use crate::definition::{BootFile, Definition, DefinitionError, Description, Registry};
use crate::wire::limits::MAX_HELLO;
use crate::wire::{ControlKind, Frame, FrameKind};

/// The time allowed for each frame, and for the secondary's reply after the transfer.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);
/// The payload size of a `BootFile` frame.
const PIECE_BYTES: usize = MAX_HELLO;

/// The deadline for the next frame of a transfer.
fn deadline() -> Instant {
    Instant::now() + FRAME_TIMEOUT
}

/// Why the secondary failed to obtain the definition.
#[derive(Debug, thiserror::Error)]
pub(super) enum FetchError {
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("failed to receive a boot file")]
    BootFile(#[from] io::Error),
    #[error(transparent)]
    Definition(#[from] DefinitionError),
}

/// The secondary's next frame after `Hello`.
enum Request<T> {
    Definition,
    BootFile(String),
    /// The reply to `Hello`.
    Done(T),
}

/// Answers the secondary's requests for `definition`. Passes the first other frame to `parse`.
pub(super) fn serve<T>(
    opened: &mut Opened<Channel>,
    definition: Option<&Definition>,
    mut until: Instant,
    parse: impl Fn(Frame<'_>) -> T,
) -> Result<T, LinkError> {
    let Some(definition) = definition else {
        return opened.receive(until, parse);
    };
    // The secondary requests each file once. It requests the definition again if its restarted QEMU still differs.
    for _ in 0..definition.description().files.len() + 2 {
        let request = opened.receive(until, |frame| match frame.header.kind {
            FrameKind::DefinitionRequest => Request::Definition,
            FrameKind::BootFileRequest => {
                Request::BootFile(String::from_utf8_lossy(frame.payload).into_owned())
            }
            _ => Request::Done(parse(frame)),
        })?;
        match request {
            Request::Definition => send_definition(opened, definition)?,
            Request::BootFile(digest) => send_boot_file(opened, definition, &digest)?,
            Request::Done(reply) => return Ok(reply),
        }
        until = deadline();
    }
    opened.receive(until, parse)
}

/// Answers a `DefinitionRequest`.
fn send_definition(opened: &mut Opened<Channel>, definition: &Definition) -> Result<(), LinkError> {
    let payload = serde_json::to_vec(definition.description()).map_err(io::Error::other)?;
    if payload.len() > MAX_HELLO {
        return Err(io::Error::other("the guest's definition does not fit in a frame").into());
    }
    opened.send(ControlKind::Definition, &payload, deadline())
}

/// Answers a `BootFileRequest`.
fn send_boot_file(
    opened: &mut Opened<Channel>,
    definition: &Definition,
    digest: &str,
) -> Result<(), LinkError> {
    let file = definition.file(digest).ok_or(LinkError::UnexpectedFrame {
        found: FrameKind::BootFileRequest,
        state: "the guest has no such boot file",
    })?;
    let (mut piece, mut offset) = (vec![0; PIECE_BYTES], 0);
    loop {
        let count = file.read_at(&mut piece, offset)?;
        if count == 0 {
            return Ok(());
        }
        opened.send(ControlKind::BootFile, &piece[..count], deadline())?;
        offset += count as u64;
    }
}

/// Requests the primary's definition, validates it, and requests the boot files that this engine lacks.
pub(super) fn fetch(
    opened: &mut Opened<Channel>,
    registry: &Registry,
) -> Result<Definition, FetchError> {
    opened
        .channel
        .socket()
        .set_nonblocking(false)
        .map_err(LinkError::from)?;
    opened.send(ControlKind::DefinitionRequest, &[], deadline())?;
    let payload = receive(opened, FrameKind::Definition)?;
    let description: Description =
        serde_json::from_slice(&payload).map_err(DefinitionError::from)?;
    let bound = registry.bind(&description)?;
    let (known, mut files) = (registry.known(), Vec::new());
    for (digest, &bytes) in &bound.files {
        if let Some(file) = known.iter().find_map(|definition| definition.file(digest)) {
            files.push(file.clone());
            continue;
        }
        opened.send(ControlKind::BootFileRequest, digest.as_bytes(), deadline())?;
        let pieces = Pieces {
            opened,
            piece: Cursor::default(),
        };
        files.push(Arc::new(BootFile::read_from(pieces.take(bytes))?));
    }
    Ok(Definition::assemble(bound, files)?)
}

fn receive(opened: &mut Opened<Channel>, expected: FrameKind) -> Result<Vec<u8>, LinkError> {
    opened.receive(deadline(), |frame| match frame.header.kind {
        found if found == expected => Ok(frame.payload.to_vec()),
        found => Err(LinkError::UnexpectedFrame {
            found,
            state: "the guest's definition is being transferred",
        }),
    })?
}

/// Reads the payloads of consecutive `BootFile` frames. An empty payload ends the stream.
struct Pieces<'a> {
    opened: &'a mut Opened<Channel>,
    piece: Cursor<Vec<u8>>,
}

impl Read for Pieces<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            let piece = receive(self.opened, FrameKind::BootFile).map_err(io::Error::other)?;
            self.piece = Cursor::new(piece);
        }
        self.piece.read(into)
    }
}
