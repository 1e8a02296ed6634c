//! An `LD_PRELOAD` library for the tasks that must run inside the QEMU process:
//!
//! - it opens two userfaultfds of QEMU's address space and passes them to the engine over an inherited socket;
//! - it gives the engine access to KVM's dirty log: see [`dirty_log`];
//! - it backs video memory with the engine's memory file: see [`video`];
//! - it gives QEMU's monitor a low-latency packet socket: see [`qmp_socket`];
//! - it lets QEMU save its devices while the engine captures guest RAM: see [`state_pipe`];
//! - it presents the guest's network sockets as TAP devices: see [`tap`];
//! - it adapts KVM requests to frequent pauses: see [`kvm`];
//! - it corrects the guest's clocks: see `kemari_guest_clock`, [`trap`] and [`clock`];
//! - it drops the privileges of QEMU and `qemu-storage-daemon`: see [`confine`] and [`fallocate`].
//!
//! The library removes its environment variables, so QEMU's children are unaffected. In the interpreter of a wrapper script
//! that ends in `exec qemu…`, it stays inactive and leaves the environment intact.

mod clock;
mod confine;
mod dirty_log;
mod fallocate;
mod file_identity;
mod ioctl;
mod kvm;
mod main_thread;
mod mmap;
mod qmp_socket;
mod state_pipe;
mod tap;
mod trap;
mod userfault;
mod video;
mod writev;

use std::ffi::{CStr, c_char, c_int};

const SOCKET_VARIABLE: &CStr = c"KEMARI_PRELOAD_SOCKET";
const QMP_VARIABLE: &CStr = c"KEMARI_PRELOAD_ORDERS";
const CLOCK_VARIABLE: &CStr = c"KEMARI_PRELOAD_CLOCK";
const CONFINE_VARIABLE: &CStr = c"KEMARI_PRELOAD_CONFINE";
const DIRTY_LOG_VARIABLE: &CStr = c"KEMARI_PRELOAD_DIRTY_LOG";
const STATE_VARIABLE: &CStr = c"KEMARI_PRELOAD_STATE";
const TAPS_VARIABLE: &CStr = c"KEMARI_PRELOAD_TAPS";
const VIDEO_VARIABLE: &CStr = c"KEMARI_PRELOAD_VIDEO";

#[used]
#[unsafe(link_section = ".init_array")]
static CONSTRUCTOR: extern "C" fn() = init;

extern "C" fn init() {
    kvm::kick::original();
    if is_interpreter() {
        return;
    }
    let (socket, qmp_socket, page) = (
        take(SOCKET_VARIABLE),
        take(QMP_VARIABLE),
        take(CLOCK_VARIABLE),
    );
    let taps = take_text(TAPS_VARIABLE, tap::register);
    let confine = take(CONFINE_VARIABLE);
    if socket.or(qmp_socket).or(page).or(confine).is_none() && taps.is_none() {
        return;
    }
    // SAFETY: a constructor runs before any other thread exists, so the environment cannot change meanwhile.
    unsafe { libc::unsetenv(c"LD_PRELOAD".as_ptr()) };
    take_text(VIDEO_VARIABLE, video::expect);
    if let Some(reader) = take(STATE_VARIABLE) {
        state_pipe::init(reader);
    }
    let dirty_log = take_text(DIRTY_LOG_VARIABLE, dirty_log::parse).flatten();
    // This starts a thread, so it must follow all changes to the environment.
    if let Some(confine) = confine {
        confine::init(confine);
    }
    // This thread must inherit the restrictions from the previous step.
    if let Some(descriptors) = dirty_log {
        dirty_log::init(descriptors);
    }
    if let Some(qmp_socket) = qmp_socket {
        qmp_socket::init(qmp_socket);
    }
    if let Some(page) = page {
        clock::init(page);
    } else if qmp_socket.is_some() {
        // Xen keeps the guest's clocks, so its device model needs no correction.
        clock::resolve();
    }
    if let Some(socket) = socket {
        userfault::init(socket);
    }
}

/// Detects a script interpreter: the file passed to exec (getauxval(3), `AT_EXECFN`) differs from the running executable.
fn is_interpreter() -> bool {
    // SAFETY: the call takes no pointers. The returned string lives as long as the process.
    let executed = unsafe { libc::getauxval(libc::AT_EXECFN) } as *const c_char;
    if executed.is_null() {
        return false;
    }
    match (file(executed), file(c"/proc/self/exe".as_ptr())) {
        (Some(executed), Some(program)) => executed != program,
        _ => false,
    }
}

/// Device and inode of the file at `path`.
fn file(path: *const c_char) -> Option<(libc::dev_t, libc::ino_t)> {
    // SAFETY: stat is plain data, for which all zeros is a valid value.
    let mut status: libc::stat = unsafe { std::mem::zeroed() };
    // SAFETY: `path` is NUL-terminated and `status` is a valid local.
    let outcome = unsafe { libc::stat(path, &raw mut status) };
    (outcome == 0).then_some((status.st_dev, status.st_ino))
}

/// Reads a descriptor number from an environment variable and unsets the variable.
fn take(variable: &CStr) -> Option<c_int> {
    take_text(variable, |text| text.parse().ok())?
}

/// Parses an environment variable with `read` and unsets it.
fn take_text<T>(variable: &CStr, read: impl FnOnce(&str) -> T) -> Option<T> {
    // SAFETY: a constructor runs before any other thread exists, so the environment cannot change meanwhile.
    let value = unsafe { libc::getenv(variable.as_ptr()) };
    if value.is_null() {
        return None;
    }
    // SAFETY: getenv returned a NUL-terminated string, and no other thread can modify it.
    let result = unsafe { CStr::from_ptr(value) }.to_str().ok().map(read);
    // SAFETY: as above, single-threaded.
    unsafe { libc::unsetenv(variable.as_ptr()) };
    result
}
