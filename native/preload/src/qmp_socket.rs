//! Substitutes a private packet socket for the UDP socket of QEMU's monitor.
//!
//! QEMU reads monitor commands one byte at a time, with several system calls per byte. Only the UDP back end reads a whole
//! packet at once, but other processes could reach a real UDP socket. QEMU's first request for a UDP socket therefore
//! returns one end of a socket pair inherited from the engine.

use std::ffi::{c_char, c_int, c_void};
use std::mem::transmute;
use std::sync::atomic::{AtomicI32, Ordering};

use crate::clock;

type Getaddrinfo = unsafe extern "C" fn(
    *const c_char,
    *const c_char,
    *const libc::addrinfo,
    *mut *mut libc::addrinfo,
) -> c_int;

const NONE: c_int = -1;

/// The descriptor to return for the first UDP socket.
static PENDING: AtomicI32 = AtomicI32::new(NONE);
/// That descriptor, once QEMU has received it.
static SUBSTITUTED: AtomicI32 = AtomicI32::new(NONE);

/// Makes the next request for a UDP socket return `descriptor`.
pub(crate) fn init(descriptor: c_int) {
    PENDING.store(descriptor, Ordering::Release);
}

fn is_substituted(descriptor: c_int) -> bool {
    descriptor != NONE && descriptor == SUBSTITUTED.load(Ordering::Acquire)
}

/// Interposes getaddrinfo(3). QEMU resolves the monitor's placeholder address with `AI_ADDRCONFIG`, which rejects it on a host
/// without IPv4.
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getaddrinfo(
    node: *const c_char,
    service: *const c_char,
    hints: *const libc::addrinfo,
    result: *mut *mut libc::addrinfo,
) -> c_int {
    // SAFETY: the symbol is null or has this signature.
    let real =
        unsafe { transmute::<*mut c_void, Option<Getaddrinfo>>(clock::next(c"getaddrinfo")) };
    let Some(real) = real else {
        return libc::EAI_FAIL;
    };
    // SAFETY: the caller guarantees that `hints` is null or readable.
    let mut hints = unsafe { hints.as_ref() }.copied();
    if let Some(hints) = &mut hints
        && hints.ai_socktype == libc::SOCK_DGRAM
        && PENDING.load(Ordering::Acquire) != NONE
    {
        hints.ai_flags &= !libc::AI_ADDRCONFIG;
    }
    let hints = hints.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
    // SAFETY: `hints` is null or a local copy, and the other arguments are the caller's.
    unsafe { real(node, service, hints, result) }
}

/// Interposes socket(2).
///
/// # Safety
/// The requirements of the libc function apply.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
    let is_udp = domain == libc::AF_INET
        && kind & !(libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK) == libc::SOCK_DGRAM;
    if is_udp {
        let descriptor = PENDING.swap(NONE, Ordering::AcqRel);
        if descriptor != NONE {
            SUBSTITUTED.store(descriptor, Ordering::Release);
            // SAFETY: the call takes no pointers. It only keeps QEMU's children from inheriting the descriptor.
            unsafe { libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC) };
            return descriptor;
        }
    }
    // SAFETY: no pointers.
    narrow(unsafe { libc::syscall(libc::SYS_socket, domain, kind, protocol) })
}

/// Interposes bind(2). The substituted socket needs no address.
///
/// # Safety
/// `address` must point to `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn bind(
    descriptor: c_int,
    address: *const libc::sockaddr,
    length: libc::socklen_t,
) -> c_int {
    if is_substituted(descriptor) {
        return 0;
    }
    // SAFETY: the caller's arguments are forwarded unchanged.
    narrow(unsafe { libc::syscall(libc::SYS_bind, descriptor, address, length) })
}

/// Interposes connect(2). The substituted socket is already connected.
///
/// # Safety
/// `address` must point to `length` bytes.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn connect(
    descriptor: c_int,
    address: *const libc::sockaddr,
    length: libc::socklen_t,
) -> c_int {
    if is_substituted(descriptor) {
        return 0;
    }
    // SAFETY: the caller's arguments are forwarded unchanged.
    narrow(unsafe { libc::syscall(libc::SYS_connect, descriptor, address, length) })
}

/// Converts a system call result that is known to fit in an `int`.
fn narrow(result: libc::c_long) -> c_int {
    c_int::try_from(result).unwrap_or(NONE)
}
