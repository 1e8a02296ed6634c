//! `kemari-engine console`: connects the terminal to a console socket.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};

/// Ctrl-], as in `virsh console`.
const ESCAPE: u8 = 0x1d;

/// Why a session has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// The user pressed the escape key, or the input ended.
    Left,
    /// QEMU has exited, or another client has connected.
    Disconnected,
}

/// Runs a session on standard input and output.
///
/// # Errors
/// Fails if the socket does not exist or the terminal cannot be used.
pub fn attach(socket: &Path) -> io::Result<Ending> {
    let console = UnixStream::connect(socket)?;
    // The standard streams buffer, which would hide pending bytes from poll(2).
    let keys = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let screen = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let _raw = RawMode::enter(&keys)?;
    run_session(&console, &keys, &screen)
}

/// Keeps reading keys while the guest takes no input, so that the escape key always works.
pub(super) fn run_session(
    mut console: &UnixStream,
    mut keys: &File,
    mut screen: &File,
) -> io::Result<Ending> {
    console.set_nonblocking(true)?;
    let mut buffer = [0; 4096];
    let mut typed = Vec::new();
    loop {
        let mut interest = PollFlags::IN;
        interest.set(PollFlags::OUT, !typed.is_empty());
        let mut fds = [
            PollFd::new(console, interest),
            PollFd::new(keys, PollFlags::IN),
        ];
        rustix::io::retry_on_intr(|| poll(&mut fds, None))?;
        let has_keys = !fds[1].revents().is_empty();
        match console.read(&mut buffer) {
            Ok(length @ 1..) => screen.write_all(&buffer[..length])?,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Ok(0) | Err(_) => return Ok(Ending::Disconnected),
        }
        let mut has_left = false;
        if has_keys {
            let length = keys.read(&mut buffer)?;
            let escape = buffer[..length].iter().position(|&key| key == ESCAPE);
            typed.extend_from_slice(&buffer[..escape.unwrap_or(length)]);
            has_left = length == 0 || escape.is_some();
        }
        // The next read reports a broken connection.
        let sent = console.write(&typed).unwrap_or(0);
        typed.drain(..sent);
        if has_left {
            return Ok(Ending::Left);
        }
    }
}

/// Passes every key to the guest, including Ctrl-C. Restores the terminal on drop.
struct RawMode<'a> {
    terminal: &'a File,
    saved: Termios,
}

impl<'a> RawMode<'a> {
    /// Returns `None` if the input is not a terminal.
    fn enter(terminal: &'a File) -> io::Result<Option<Self>> {
        let Ok(saved) = tcgetattr(terminal) else {
            return Ok(None);
        };
        let mut raw = saved.clone();
        raw.make_raw();
        tcsetattr(terminal, OptionalActions::Now, &raw)?;
        Ok(Some(Self { terminal, saved }))
    }
}

impl Drop for RawMode<'_> {
    fn drop(&mut self) {
        // The terminal may have hung up.
        let _ = tcsetattr(self.terminal, OptionalActions::Now, &self.saved);
    }
}
