//! QEMU's side of the `kvm-log` tracker, which `guest/dirty/kvm_log` of the engine describes.
//!
//! The library maps guest RAM a second time, and gives KVM that mapping instead of QEMU's. A slot that the library does not
//! recognize stays on QEMU's mapping, where the engine sees every access. That is slower, but loses no write.

mod server;
mod slots;
mod vcpus;

use std::ffi::{c_int, c_void};
use std::io;
use std::ops::Range;
use std::os::fd::FromRawFd;
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::{ptr, thread};

use kemari_dirty_log::{Channel, Message};

use crate::confine::with_signals_blocked;
use crate::file_identity::{FileIdentity, status_of};
use crate::kvm;

/// `KVM_CAP_MANUAL_DIRTY_LOG_PROTECT2` and its flag `KVM_DIRTY_LOG_INITIALLY_SET`.
const MANUAL_PROTECT: usize = 168;
const INITIALLY_SET: c_int = 2;

/// The engine's memory file.
struct MemoryFile {
    identity: FileIdentity,
    /// The address of KVM's mapping.
    in_kvm: u64,
}

static FILE: OnceLock<MemoryFile> = OnceLock::new();
/// The addresses of guest RAM in QEMU's mapping. Video memory is not included, because QEMU uses its dirty log itself.
static IN_QEMU: OnceLock<Range<u64>> = OnceLock::new();

/// Parses the descriptors `SOCKET:FILE`.
pub(crate) fn parse(text: &str) -> Option<[c_int; 2]> {
    let (socket, file) = text.split_once(':')?;
    Some([socket.parse().ok()?, file.parse().ok()?])
}

/// Maps `file` and starts the thread that serves `socket`. The engine detects a failure by the closed socket.
pub(crate) fn init([socket, file]: [c_int; 2]) {
    // SAFETY: this library is the only owner of the inherited descriptor.
    let mut channel = Channel::new(unsafe { UnixStream::from_raw_fd(socket) });
    let Some(file) = map(file) else {
        return;
    };
    let address = FILE.get_or_init(|| file).in_kvm;
    let serve = move || -> io::Result<()> {
        channel.send(Message::Mapped(address))?;
        server::run(&mut channel)
    };
    let builder = thread::Builder::new().name("kemari-kvm-log".to_owned());
    let _ = with_signals_blocked(|| builder.spawn(serve));
}

fn map(file: c_int) -> Option<MemoryFile> {
    let identity = FileIdentity::of(file)?;
    let bytes = usize::try_from(status_of(file)?.st_size).ok()?;
    let access = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: a new mapping at an address of the kernel's choice.
    let start = unsafe { libc::mmap(ptr::null_mut(), bytes, access, libc::MAP_SHARED, file, 0) };
    (start != libc::MAP_FAILED).then(|| MemoryFile {
        identity,
        in_kvm: start.addr() as u64,
    })
}

/// Whether the engine uses this tracker.
pub(crate) fn is_enabled() -> bool {
    FILE.get().is_some()
}

/// Records that QEMU has mapped the start of the file `descriptor` at `addresses`.
pub(crate) fn note_mapping(descriptor: c_int, addresses: Range<u64>) {
    if let Some(file) = FILE.get()
        && FileIdentity::of(descriptor) == Some(file.identity)
    {
        let _ = IN_QEMU.set(addresses);
    }
}

/// Like [`kvm::forward`], but also adjusts the requests that affect the dirty log.
///
/// # Safety
/// The requirements of ioctl(2) apply.
pub(crate) unsafe fn forward(descriptor: c_int, request: u64, argument: *mut c_void) -> c_int {
    // SAFETY: the caller guarantees that `argument` is valid for `request`.
    unsafe {
        let pass = || kvm::forward(descriptor, request, argument);
        match (request, FILE.get().zip(IN_QEMU.get())) {
            // With this flag, a new slot reports all its pages. Each reset of the guest replaces the slot of its low RAM.
            (kvm::CHECK_EXTENSION, _) if argument.addr() == MANUAL_PROTECT => {
                pass() & !INITIALLY_SET
            }
            (slots::SET_REGION | slots::SET_REGION2, Some((file, in_qemu))) => {
                slots::set(descriptor, request, argument.cast(), in_qemu, file.in_kvm)
            }
            // QEMU would hide writes from the engine. The argument starts with the number of the slot.
            (slots::CLEAR_LOG, _) if slots::is_logged(argument.cast::<u32>().read()) => 0,
            _ => vcpus::in_kvm(request == kvm::RUN, pass),
        }
    }
}
