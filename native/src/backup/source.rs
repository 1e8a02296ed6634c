//! The client side of `disks.sock`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

use serde::de::DeserializeOwned;
use uuid::Uuid;

use super::BackupError;
use crate::disk::protocol::{Batch, Command, Outcome, Reply, Request, VERSION};

/// A connection to the engine.
#[derive(Debug)]
pub(super) struct Source {
    socket: BufReader<UnixStream>,
    /// The base of each disk, until the first batch has been requested.
    bases: Vec<Option<Uuid>>,
    /// The data of the last batch.
    data: Vec<u8>,
}

impl Source {
    pub(super) fn connect(path: &Path, bases: Vec<Option<Uuid>>) -> Result<Self, BackupError> {
        let socket = UnixStream::connect(path).map_err(BackupError::Connection)?;
        Ok(Self {
            socket: BufReader::new(socket),
            bases,
            data: Vec::new(),
        })
    }

    pub(super) fn sizes(&mut self) -> Result<Vec<u64>, BackupError> {
        self.request(Command::Sizes)
    }

    /// Returns the next batch and the concatenated data of its extents.
    pub(super) fn next(
        &mut self,
        read_bytes: u64,
        is_final: bool,
    ) -> Result<(Batch, &[u8]), BackupError> {
        let bases = std::mem::take(&mut self.bases);
        let batch: Batch = self.request(Command::Next {
            read_bytes,
            bases,
            is_final,
        })?;
        let with_data = batch.extents.iter().filter(|extent| !extent.is_zero);
        let bytes: u64 = with_data.map(|extent| extent.bytes).sum();
        let bytes = usize::try_from(bytes).expect("a batch fits in memory");
        self.data.resize(bytes, 0);
        let received = self.socket.read_exact(&mut self.data);
        received.map_err(BackupError::Connection)?;
        Ok((batch, &self.data))
    }

    fn request<T: DeserializeOwned>(&mut self, command: Command) -> Result<T, BackupError> {
        match self.exchange(command).map_err(BackupError::Connection)? {
            Outcome::Ok(value) => Ok(value),
            Outcome::Error(message) => Err(BackupError::Engine(message)),
        }
    }

    fn exchange<T: DeserializeOwned>(&mut self, command: Command) -> io::Result<Outcome<T>> {
        let (v, id) = (VERSION, 1);
        let mut line = serde_json::to_vec(&Request { v, id, command })?;
        line.push(b'\n');
        self.socket.get_mut().write_all(&line)?;
        line.clear();
        self.socket.read_until(b'\n', &mut line)?;
        if !line.ends_with(b"\n") {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(serde_json::from_slice::<Reply<T>>(&line)?.outcome)
    }
}
