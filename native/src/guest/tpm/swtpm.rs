//! A swtpm process, and the client of its control and data channels.

use std::io::{self, PipeReader, Read, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::io::retry_on_intr;

use super::error::TpmError;
use super::protocol::{
    DECRYPTED, GET_CAPABILITY, GET_STATE_BLOB, HEADER_BYTES, INIT, MESSAGE_MAX_BYTES,
    PERMANENT_BLOB, SET_STATE_BLOB, STOP, encode, length_of, word_at,
};
use super::state_file::BLOB_MAX_BYTES;
use crate::limits::TPM_TIMEOUT;
use crate::sys::memory::MemoryFile;
use crate::sys::process::{Confinement, Files, spawn_bound};

const PROGRAM: &str = "/usr/bin/swtpm";

/// Dropping it kills the process.
#[derive(Debug)]
pub struct Swtpm {
    child: Child,
    control: UnixStream,
    data: UnixStream,
    /// Read only after a failure. The pipe does not block, so swtpm discards its messages when the pipe is full.
    stderr: PipeReader,
}

impl Swtpm {
    /// Starts a swtpm for a guest. It keeps its state in memory, and runs without privileges, files or network access.
    ///
    /// # Errors
    /// If the process cannot be started or confined.
    pub fn confined(preload: &Path) -> Result<Self, TpmError> {
        let call = |step| move |error| TpmError::Call(step, error);
        let state = MemoryFile::create("kemari-tpm", 0).map_err(call("memfd_create"))?;
        let mut command = Command::new(PROGRAM);
        // A descriptor number is a valid path in this directory, which also becomes the root directory.
        command.current_dir("/proc/self/fd").env_clear();
        command.env("LD_PRELOAD", preload);
        // swtpm's own filter would kill it when it drops its privileges.
        command.args(["socket", "--seccomp", "action=none"]);
        let (confinement, socket) =
            Confinement::prepare(&mut command).map_err(call("socketpair"))?;
        let storage = format!("backend-uri=file://{}", state.as_fd().as_raw_fd());
        let swtpm = Self::start(command, &storage, &[state.as_fd(), socket.as_fd()])?;
        drop(socket);
        (confinement.apply(Files::OwnDescriptors)).map_err(call("dropping swtpm's privileges"))?;
        Ok(swtpm)
    }

    /// Starts a swtpm on a state directory such as libvirt's.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn on_directory(directory: &Path) -> Result<Self, TpmError> {
        let mut command = Command::new(PROGRAM);
        // swtpm's option syntax cannot express every path.
        command.current_dir(directory).env_clear().arg("socket");
        Self::start(command, "dir=.,mode=0600", &[])
    }

    fn start(
        command: Command,
        storage: &str,
        inherit: &[BorrowedFd<'_>],
    ) -> Result<Self, TpmError> {
        let mut swtpm = Self::spawn(command, storage, inherit).map_err(TpmError::Spawn)?;
        swtpm.request(&encode(&[GET_CAPABILITY], &[]))?;
        Ok(swtpm)
    }

    fn spawn(mut command: Command, storage: &str, extra: &[BorrowedFd<'_>]) -> io::Result<Self> {
        let (control, their_control) = UnixStream::pair()?;
        let (data, their_data) = UnixStream::pair()?;
        let (stderr, their_stderr) = io::pipe()?;
        for end in [stderr.as_fd(), their_stderr.as_fd()] {
            rustix::io::ioctl_fionbio(end, true)?;
        }
        for socket in [&control, &data] {
            socket.set_read_timeout(Some(TPM_TIMEOUT))?;
            socket.set_write_timeout(Some(TPM_TIMEOUT))?;
        }
        let control_option = format!("type=unixio,clientfd={}", their_control.as_raw_fd());
        // This type accepts any connected stream socket.
        let data_option = format!("type=tcp,fd={}", their_data.as_raw_fd());
        command.args([
            "--tpm2",
            "--ctrl",
            &control_option,
            "--server",
            &data_option,
        ]);
        command.arg("--tpmstate").arg(storage);
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(their_stderr);
        let inherit = [&[their_control.as_fd(), their_data.as_fd()], extra].concat();
        Ok(Self {
            child: spawn_bound(command, &inherit)?,
            control,
            data,
            stderr,
        })
    }

    /// Sends a control request whose reply has no blob, and returns the reply.
    ///
    /// # Errors
    /// If swtpm does not answer.
    pub fn request(&mut self, request: &[u8]) -> Result<Vec<u8>, TpmError> {
        let mut reply = [0; 64];
        // swtpm writes a reply at once. Its length depends on the result.
        let read = (self.control.write_all(request)).and_then(|()| {
            Ok(retry_on_intr(|| {
                rustix::io::read(&self.control, &mut reply)
            })?)
        });
        match read {
            Ok(0) => Err(self.failure(&io::ErrorKind::UnexpectedEof.into())),
            Ok(length) => Ok(reply[..length].to_vec()),
            Err(error) => Err(self.failure(&error)),
        }
    }

    /// Powers the TPM on and off, with the permanent state `blob` if there is one. Returns the resulting permanent state.
    ///
    /// # Errors
    /// [`TpmError::Rejected`], or if swtpm does not answer.
    pub fn power_cycle(&mut self, blob: Option<&[u8]>) -> Result<Vec<u8>, TpmError> {
        if let Some(blob) = blob {
            let words = [SET_STATE_BLOB, 0, PERMANENT_BLOB, length_of(blob)];
            self.require(&encode(&words, blob))?;
        }
        self.require(&encode(&[INIT, 0], &[]))?;
        let permanent = self.blob(PERMANENT_BLOB)?;
        self.require(&encode(&[STOP], &[]))?;
        Ok(permanent)
    }

    fn require(&mut self, request: &[u8]) -> Result<(), TpmError> {
        match word_at(&self.request(request)?, 0) {
            Some(0) => Ok(()),
            result => {
                let code = format!("result {:#x}", result.unwrap_or(u32::MAX));
                Err(TpmError::Rejected(self.last_message().unwrap_or(code)))
            }
        }
    }

    /// Fetches a state blob of the running TPM.
    ///
    /// # Errors
    /// If swtpm refuses or does not answer.
    pub fn blob(&mut self, kind: u32) -> Result<Vec<u8>, TpmError> {
        let mut fetch = || {
            (self.control).write_all(&encode(&[GET_STATE_BLOB, DECRYPTED, kind, 0], &[]))?;
            // The result, the flags, the total length and the length of this part.
            let mut header = [0; 16];
            self.control.read_exact(&mut header[..4])?;
            if let Some(result @ 1..) = word_at(&header, 0) {
                return Err(io::Error::other(format!("blob {kind}: result {result:#x}")));
            }
            self.control.read_exact(&mut header[4..])?;
            let mut blob = vec![0; size_at(&header, 8, 1, BLOB_MAX_BYTES)?];
            self.control.read_exact(&mut blob).map(|()| blob)
        };
        fetch().map_err(|error| self.failure(&error))
    }

    /// Executes a TPM command and returns the response.
    ///
    /// # Errors
    /// If swtpm does not answer.
    pub fn execute(&mut self, command: &[u8]) -> Result<Vec<u8>, TpmError> {
        let mut exchange = || {
            self.data.write_all(command)?;
            let mut response = vec![0; HEADER_BYTES];
            self.data.read_exact(&mut response)?;
            response.resize(size_at(&response, 2, HEADER_BYTES, MESSAGE_MAX_BYTES)?, 0);
            (self.data.read_exact(&mut response[HEADER_BYTES..])).map(|()| response)
        };
        exchange().map_err(|error| self.failure(&error))
    }

    /// Duplicates both channels. A shutdown of the copies makes a pending request fail.
    ///
    /// # Errors
    /// The error from dup(2).
    pub fn channels(&self) -> io::Result<[UnixStream; 2]> {
        Ok([self.control.try_clone()?, self.data.try_clone()?])
    }

    /// Describes `error`, and adds swtpm's own message.
    pub fn failure(&mut self, error: &io::Error) -> TpmError {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof, WouldBlock};
        let what = match error.kind() {
            UnexpectedEof | BrokenPipe | ConnectionReset => "the connection has closed".to_owned(),
            WouldBlock => format!("no answer within {} s", TPM_TIMEOUT.as_secs()),
            _ => error.to_string(),
        };
        TpmError::Swtpm(match self.last_message() {
            Some(message) => format!("{what} ({message})"),
            None => what,
        })
    }

    fn last_message(&mut self) -> Option<String> {
        let mut output = vec![0; 64 << 10];
        let length = self.stderr.read(&mut output).ok()?;
        let output = String::from_utf8_lossy(&output[..length]);
        // swtpm reports the creation of its storage at every start.
        let mut lines = output.lines().filter(|line| !line.contains("Formatting"));
        let last = lines.rfind(|line| !line.trim().is_empty())?;
        Some(last.trim().chars().take(200).collect())
    }
}

fn size_at(message: &[u8], offset: usize, least: usize, most: usize) -> io::Result<usize> {
    let size = word_at(message, offset).unwrap_or_default() as usize;
    let is_valid = (least..=most).contains(&size);
    (is_valid.then_some(size)).ok_or_else(|| io::Error::other(format!("reply of {size} bytes")))
}

/// Becomes readable between two requests only if swtpm has exited.
impl AsFd for Swtpm {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.control.as_fd()
    }
}

impl Drop for Swtpm {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
