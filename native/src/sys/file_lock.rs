//! Single-byte open file description (OFD) locks; see `fcntl(2)`.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// Takes a shared lock on `byte`. Closing the last descriptor of the open file description releases it.
///
/// # Errors
/// The error from `fcntl(2)`. Not every file system supports locks.
pub fn share(file: &File, byte: u32) -> io::Result<()> {
    lock_command(file, libc::F_OFD_SETLK, libc::F_RDLCK, byte).map(|_| ())
}

/// Releases the lock on `byte`.
///
/// # Errors
/// See [`share`].
pub fn free(file: &File, byte: u32) -> io::Result<()> {
    lock_command(file, libc::F_OFD_SETLK, libc::F_UNLCK, byte).map(|_| ())
}

/// Whether another open file description holds a lock on `byte`.
///
/// # Errors
/// See [`share`].
pub fn is_locked(file: &File, byte: u32) -> io::Result<bool> {
    let found = lock_command(file, libc::F_OFD_GETLK, libc::F_WRLCK, byte)?;
    Ok(i32::from(found) != libc::F_UNLCK)
}

/// Runs a lock command and returns the resulting `l_type`.
fn lock_command(file: &File, command: i32, kind: i32, byte: u32) -> io::Result<i16> {
    // SAFETY: all fields are integers, for which zero is valid.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = i16::try_from(kind).expect("the lock type fits in i16");
    lock.l_whence = i16::try_from(libc::SEEK_SET).expect("SEEK_SET fits in i16");
    lock.l_start = byte.into();
    lock.l_len = 1;
    // SAFETY: the kernel reads and writes this structure only, and only during the call.
    let done = unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) };
    if done == -1 {
        return Err(io::Error::last_os_error());
    }
    Ok(lock.l_type)
}
