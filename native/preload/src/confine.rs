//! Drops the privileges of QEMU or `qemu-storage-daemon` once the program has opened its files.
//!
//! A thread waits for the engine's request on an inherited socket. The request is one byte: 1 also removes access to
//! files and the network, 0 keeps it. The reply is one byte: 0, or the errno of the step that failed.
//!
//! A QEMU that started as another user could not open root's images, backing files or firmware, and Kemari does not change the
//! owner of a user's files. QEMU's own `-runas` would clear the parent-death signal, and `qemu-storage-daemon` has no such
//! option. The user ID derives from the PID, so it needs no account or allocation table.

mod network;

use std::ffi::{c_int, c_ulong};
use std::io;
use std::mem::MaybeUninit;
use std::ptr;
use std::thread;

/// A process runs with this user and group ID plus its PID, so no two processes share an ID. systemd leaves the IDs
/// from here to 2147352575 unassigned (<https://systemd.io/UIDS-GIDS>), and a PID is at most 4194304.
const FIRST_ID: u32 = 0x7000_0000;
/// The ID inside a user namespace that does not map the range above.
const NOBODY: u32 = 65_534;

const ISOLATE: u8 = 1;

unsafe extern "C" {
    safe fn geteuid() -> libc::uid_t;
    safe fn tzset();
}

/// Starts the thread that serves `socket`. Call this before any other thread exists.
pub(crate) fn init(socket: c_int) {
    // An SELinux domain transition clears the parent-death signal. The engine may have died while it was clear.
    // Only an engine without privileges closes the socket before the reply.
    if die_with_parent().is_ok() && geteuid() == 0 && is_closed(socket) {
        // SAFETY: no pointers.
        unsafe { libc::_exit(1) };
    }
    forbid_new_privileges();
    if let Err(error) = network::forbid_rings() {
        reply(socket, errno_of(&error));
        return;
    }
    let parent = std::os::unix::process::parent_id();
    let serve = move || {
        let Some(request) = receive(socket) else {
            return;
        };
        let result = confine(request == ISOLATE, parent);
        reply(socket, result.err().map_or(0, |error| errno_of(&error)));
        // The parent-death signal belongs to this thread, so the thread must not exit.
        loop {
            thread::park();
        }
    };
    let started = with_signals_blocked(|| {
        let builder = thread::Builder::new().name("kemari-confine".to_owned());
        builder.spawn(serve)
    });
    if let Err(error) = started {
        reply(socket, errno_of(&error));
    }
}

/// Empties the capability bounding set and sets `no_new_privs`. Both are per thread, and later threads inherit them.
/// Neither affects the capabilities that the process has now.
fn forbid_new_privileges() {
    let mut capability = 0;
    // The call fails after the last capability.
    while prctl(libc::PR_CAPBSET_DROP, capability).is_ok() {
        capability += 1;
    }
    let _ = prctl(libc::PR_SET_NO_NEW_PRIVS, 1);
}

fn confine(isolate: bool, parent: u32) -> io::Result<()> {
    if isolate {
        // Load the time zone while its file is reachable. QEMU needs it for an RTC in local time.
        tzset();
        // This directory contains only the process's own descriptors. QEMU reopens the state gate there.
        std::os::unix::fs::chroot("/proc/self/fd")?;
        std::env::set_current_dir("/")?;
        network::forbid_connections()?;
    }
    // SAFETY: the list is empty, so the pointer is not read.
    check(unsafe { libc::setgroups(0, ptr::null()) })?;
    match switch_to(FIRST_ID + std::process::id()) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => switch_to(NOBODY)?,
        result => result?,
    }
    // SECBIT_NO_SETUID_FIXUP would have preserved the capabilities.
    // SAFETY: no pointers.
    if unsafe { libc::setuid(0) } == 0 {
        return Err(io::Error::from_raw_os_error(libc::EPERM));
    }
    // A change of credentials clears the parent-death signal. The parent may have died while it was clear.
    die_with_parent()?;
    if std::os::unix::process::parent_id() != parent {
        // SAFETY: no pointers.
        unsafe { libc::_exit(1) };
    }
    Ok(())
}

fn die_with_parent() -> io::Result<()> {
    prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL.unsigned_abs().into())
}

/// Whether the other end of `socket` is closed.
fn is_closed(socket: c_int) -> bool {
    let mut polled = libc::pollfd {
        fd: socket,
        events: 0,
        revents: 0,
    };
    // SAFETY: `polled` is a valid local.
    unsafe { libc::poll(&raw mut polled, 1, 0) == 1 && polled.revents & libc::POLLHUP != 0 }
}

/// The C library applies these calls to all threads (nptl(7)). The kernel then clears their capabilities.
fn switch_to(id: u32) -> io::Result<()> {
    // SAFETY: no pointers.
    check(unsafe { libc::setresgid(id, id, id) })?;
    // SAFETY: no pointers.
    check(unsafe { libc::setresuid(id, id, id) })
}

/// Runs `action` with all signals blocked, so that a new thread receives none of QEMU's signals.
pub(crate) fn with_signals_blocked<T>(action: impl FnOnce() -> T) -> T {
    let mut all = MaybeUninit::<libc::sigset_t>::zeroed();
    let mut before = MaybeUninit::<libc::sigset_t>::zeroed();
    // SAFETY: both sets are valid locals.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());
    }
    let result = action();
    // SAFETY: the call above filled `before`.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), ptr::null_mut()) };
    result
}

/// Returns `None` if the engine has closed the socket.
fn receive(socket: c_int) -> Option<u8> {
    let mut byte = 0u8;
    loop {
        // SAFETY: the buffer is a valid local of one byte.
        match unsafe { libc::recv(socket, (&raw mut byte).cast(), 1, 0) } {
            1 => return Some(byte),
            -1 if io::Error::last_os_error().kind() == io::ErrorKind::Interrupted => {}
            _ => return None,
        }
    }
}

fn reply(socket: c_int, status: u8) {
    // SAFETY: the buffer is a valid local of one byte, and this module is the only owner of the descriptor.
    unsafe {
        libc::send(socket, (&raw const status).cast(), 1, libc::MSG_NOSIGNAL);
        libc::close(socket);
    }
}

fn prctl(option: c_int, value: c_ulong) -> io::Result<()> {
    const UNUSED: c_ulong = 0;
    // SAFETY: the options used here take no pointers.
    check(unsafe { libc::prctl(option, value, UNUSED, UNUSED, UNUSED) })
}

fn check(result: c_int) -> io::Result<()> {
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn errno_of(error: &io::Error) -> u8 {
    let number = error.raw_os_error().and_then(|n| u8::try_from(n).ok());
    number.unwrap_or(u8::MAX)
}
