//! Serves QEMU's `tpm-emulator` back end (`backends/tpm/tpm_emulator.c`) from a swtpm.
//!
//! QEMU asks for three state blobs at each save, after it has waited for the running command. The relay answers from a cache
//! while the TPM is idle. A TPM 2.0 has no third blob, so that one carries the RAM blocks of the TPM device.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::activity::Activity;
use crate::disk::Chip;
use crate::guest::qemu::machine::device_memory::DeviceMemory;
use crate::guest::tpm::protocol::{
    CAPABILITIES, GET_CAPABILITY, GET_ESTABLISHED, GET_STATE_BLOB, HEADER_BYTES, INIT,
    MESSAGE_MAX_BYTES, PERMANENT_BLOB, RESET_ESTABLISHED, SAVED_BLOB, SET_BUFFER_SIZE,
    SET_DATA_SOCKET, SET_LOCALITY, SET_STATE_BLOB, SHUTDOWN, STOP, VOLATILE_BLOB, encode,
    length_of, word_at,
};
use crate::guest::tpm::state_file::{BLOB_MAX_BYTES, next_write};
use crate::guest::tpm::{Swtpm, TpmError};
use crate::limits::TPM_PROBE_INTERVAL;
use crate::support::report;
use crate::sys::descriptor;

const SUCCESS: [u8; 4] = [0; 4];
/// The response `TPM_RC_COMMAND_SIZE`.
const MALFORMED: [u8; HEADER_BYTES] = [0x80, 1, 0, 0, 0, 10, 0, 0, 1, 0x42];

/// Why the relay ends.
enum End {
    /// QEMU has exited.
    Closed,
    Failed(TpmError),
}

impl From<TpmError> for End {
    fn from(error: TpmError) -> Self {
        Self::Failed(error)
    }
}

/// Only the sockets of QEMU use this conversion.
impl From<io::Error> for End {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

fn failed(step: &'static str) -> impl Fn(io::Error) -> End {
    move |error| TpmError::Call(step, error).into()
}

fn invalid(what: String) -> End {
    failed("relaying a TPM request of QEMU")(io::Error::other(what))
}

pub(super) struct Relay {
    swtpm: Swtpm,
    /// The TPM state file. A test restore has none.
    chip: Option<Chip>,
    activity: Arc<Activity>,
    /// The RAM blocks of the device. A test restore does not locate them.
    memory: Arc<OnceLock<Vec<DeviceMemory>>>,
    /// QEMU's data channel.
    data: Option<UnixStream>,
    /// The current permanent state, while the TPM is powered on.
    permanent: Option<Vec<u8>>,
    /// The volatile state, if it is unchanged since the last save.
    volatile: Option<Vec<u8>>,
}

impl Relay {
    pub(super) fn new(
        swtpm: Swtpm,
        chip: Option<Chip>,
        activity: Arc<Activity>,
        memory: Arc<OnceLock<Vec<DeviceMemory>>>,
    ) -> Self {
        Self {
            swtpm,
            chip,
            activity,
            memory,
            data: None,
            permanent: None,
            volatile: None,
        }
    }

    /// After a failure, the closed sockets make every save fail. No checkpoint therefore contains a broken TPM.
    pub(super) fn run(mut self, mut control: UnixStream) {
        let end = loop {
            if let Err(end) = self.step(&mut control) {
                break end;
            }
        };
        if let End::Failed(error) = end {
            let error = report::chain(&error);
            tracing::error!(error, "the TPM has stopped");
            self.activity.fail(error);
        }
    }

    fn step(&mut self, control: &mut UnixStream) -> Result<(), End> {
        let mut ready = [
            PollFd::new(control, PollFlags::IN),
            PollFd::new(self.data.as_ref().unwrap_or(control), PollFlags::IN),
            PollFd::new(&self.swtpm, PollFlags::IN),
        ];
        // The swtpm of a waiting QEMU is powered off and gets no request, so only a probe shows that it hangs.
        let interval = Timespec::try_from(TPM_PROBE_INTERVAL).ok();
        let timeout = interval.filter(|_| self.permanent.is_none());
        match poll(&mut ready, timeout.as_ref()) {
            Ok(0) => {
                self.swtpm.request(&encode(&[GET_CAPABILITY], &[]))?;
                return Ok(());
            }
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(failed("poll")(error.into())),
        }
        match ready.map(|one| !one.revents().is_empty()) {
            [true, ..] => {
                let reply = self.answer(control)?;
                Ok(control.write_all(&reply)?)
            }
            [_, true, _] => self.relay_command(),
            [.., true] => Err((self.swtpm.failure(&io::ErrorKind::UnexpectedEof.into())).into()),
            _ => Ok(()),
        }
    }

    fn relay_command(&mut self) -> Result<(), End> {
        let mut data = self.data.take().ok_or(End::Closed)?;
        // QEMU writes a command at once. The size in its header comes from the guest and may be wrong.
        let mut buffer = [0; MESSAGE_MAX_BYTES];
        let length = data.read(&mut buffer)?;
        let response = match &buffer[..length] {
            [] => return Err(End::Closed),
            // swtpm would wait for a complete header, or take the zeros for the framing of a TPM simulator.
            command if length < HEADER_BYTES || command.starts_with(&[0, 0]) => MALFORMED.to_vec(),
            command => Arc::clone(&self.activity).execute(|| self.execute(command))?,
        };
        Ok(self.data.insert(data).write_all(&response)?)
    }

    fn execute(&mut self, command: &[u8]) -> Result<Vec<u8>, End> {
        self.volatile = None;
        let response = self.swtpm.execute(command)?;
        if self.permanent.is_some() {
            self.store_permanent()?;
        }
        Ok(response)
    }

    /// Fetches the permanent state, and writes it to the file if it has changed.
    fn store_permanent(&mut self) -> Result<(), End> {
        let blob = self.swtpm.blob(PERMANENT_BLOB)?;
        if let Some(chip) = &self.chip
            && self.permanent.as_ref() != Some(&blob)
        {
            let write = || chip.update(|file, is_pending| next_write(file, is_pending, &blob));
            self.activity.store(write).map_err(|failure| {
                failed("writing the TPM state file")(io::Error::other(format!("{failure:?}")))
            })?;
        }
        self.permanent = Some(blob);
        Ok(())
    }

    /// Reads one control request and returns the reply.
    fn answer(&mut self, control: &mut UnixStream) -> Result<Vec<u8>, End> {
        let mut number = [0; 4];
        let passed = descriptor::read_with_descriptor(control, &mut number)?;
        let command = u32::from_be_bytes(number);
        let argument_bytes = match command {
            GET_CAPABILITY | SHUTDOWN | GET_ESTABLISHED | STOP | SET_DATA_SOCKET => 0,
            INIT | SET_LOCALITY | RESET_ESTABLISHED | SET_BUFFER_SIZE => 4,
            GET_STATE_BLOB | SET_STATE_BLOB => 12,
            _ => return Err(invalid(format!("unknown command {command}"))),
        };
        let mut request = number.to_vec();
        read_more(control, &mut request, argument_bytes)?;
        let kind = word_at(&request, 8).unwrap_or_default();
        match command {
            GET_CAPABILITY => Ok(encode(&[0, CAPABILITIES], &[])),
            SHUTDOWN => Ok(SUCCESS.to_vec()),
            SET_DATA_SOCKET => {
                self.data = passed.map(UnixStream::from);
                Ok(SUCCESS.to_vec())
            }
            GET_STATE_BLOB => {
                let blob = self.blob(kind)?;
                Ok(encode(&[0, 0, length_of(&blob), length_of(&blob)], &blob))
            }
            SET_STATE_BLOB => {
                let (start, length) = (request.len(), word_at(&request, 12).unwrap_or_default());
                if length as usize > BLOB_MAX_BYTES {
                    return Err(invalid(format!("a blob of {length} bytes")));
                }
                read_more(control, &mut request, length as usize)?;
                if kind == SAVED_BLOB {
                    return (self.restore_memory(&request[start..])).map(|()| SUCCESS.to_vec());
                }
                self.forward(command, &request)
            }
            _ => self.forward(command, &request),
        }
    }

    fn forward(&mut self, command: u32, request: &[u8]) -> Result<Vec<u8>, End> {
        self.volatile = None;
        if matches!(command, INIT | STOP) {
            self.permanent = None;
        }
        let reply = self.swtpm.request(request)?;
        if command == INIT && reply.starts_with(&SUCCESS) {
            self.store_permanent()?;
        }
        Ok(reply)
    }

    fn blob(&mut self, kind: u32) -> Result<Vec<u8>, End> {
        match (kind, &self.permanent, &self.volatile) {
            (PERMANENT_BLOB, Some(blob), _) | (VOLATILE_BLOB, _, Some(blob)) => Ok(blob.clone()),
            (VOLATILE_BLOB, ..) => {
                let blob = self.activity.execute(|| self.swtpm.blob(kind))?;
                Ok(self.volatile.insert(blob).clone())
            }
            (SAVED_BLOB, ..) => {
                let blocks = self.memory.get().into_iter().flatten();
                let blocks: io::Result<Vec<_>> = blocks.map(DeviceMemory::read).collect();
                Ok((blocks.map_err(failed("reading the memory of the TPM device"))?).concat())
            }
            _ => Err(invalid(format!("blob {kind} is not available"))),
        }
    }

    fn restore_memory(&self, mut contents: &[u8]) -> Result<(), End> {
        let failed = failed("writing the memory of the TPM device");
        for block in self.memory.get().into_iter().flatten() {
            let part = contents.split_off(..block.bytes());
            let part = part.ok_or_else(|| failed(io::ErrorKind::UnexpectedEof.into()))?;
            block.write(part).map_err(&failed)?;
        }
        Ok(())
    }
}

fn read_more(socket: &mut UnixStream, message: &mut Vec<u8>, bytes: usize) -> io::Result<()> {
    let start = message.len();
    message.resize(start + bytes, 0);
    socket.read_exact(&mut message[start..])
}
