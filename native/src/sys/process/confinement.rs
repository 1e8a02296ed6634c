//! Makes a child process drop its privileges. The preload library does the work; see `native/preload/src/confine.rs`.
//!
//! The child starts as root, so it can open files that only root may read. The caller confines it before it receives any
//! data from the guest or the peer.

use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process::Command;

use crate::limits::QEMU_START_TIMEOUT;

/// What a confined process can still reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Files {
    /// Only its own descriptors. It can open no file and no outgoing connection.
    OwnDescriptors,
    /// The network, and the files that any user may access. A network client needs both when it reconnects.
    Public,
}

/// The pending confinement of one child process.
#[derive(Debug)]
pub struct Confinement(UnixStream);

impl Confinement {
    /// Prepares `command`, which must load the preload library. The child must inherit the returned descriptor.
    ///
    /// # Errors
    /// The error from `socketpair(2)`.
    pub fn prepare(command: &mut Command) -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_read_timeout(Some(QEMU_START_TIMEOUT))?;
        command.env("KEMARI_PRELOAD_CONFINE", theirs.as_raw_fd().to_string());
        // Without TZ, the C library looks for this file again at each mktime(3), and uses UTC if it is unreachable.
        if command.get_envs().all(|(name, _)| name != "TZ") {
            command.env("TZ", ":/etc/localtime");
        }
        Ok((Self(ours), theirs.into()))
    }

    /// Waits until all threads of the child run as a user of their own, without capabilities. Does nothing if the engine
    /// does not run as root, because it could not switch users.
    ///
    /// # Errors
    /// The error of the step that failed in the child. The caller must then kill the child.
    pub fn apply(mut self, files: Files) -> io::Result<()> {
        if !rustix::process::geteuid().is_root() {
            return Ok(());
        }
        let request = u8::from(files == Files::OwnDescriptors);
        self.0.write_all(&[request])?;
        let mut reply = [0];
        self.0.read_exact(&mut reply)?;
        match reply {
            [0] => Ok(()),
            [errno] => Err(io::Error::from_raw_os_error(errno.into())),
        }
    }
}
