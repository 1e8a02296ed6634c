//! Seccomp filters that forbid outgoing connections, such as those to another VM's VNC server. The process can still
//! listen on TCP, because QEMU's own VNC server starts later.

use std::io;
use std::mem::offset_of;

use libc::{
    BPF_ABS, BPF_ALU, BPF_AND, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W, c_long,
    c_ulong, seccomp_data, sock_filter,
};

/// `AUDIT_ARCH_X86_64` in `linux/audit.h`.
const X86_64: u32 = 0xc000_003e;
/// The first system call number of the x32 ABI.
const X32: u32 = 0x4000_0000;
/// The bits of a socket type without its flags.
const SOCKET_TYPE: u32 = 0xf;

const ALLOW: sock_filter = statement(BPF_RET, libc::SECCOMP_RET_ALLOW);
const DENY: sock_filter = statement(
    BPF_RET,
    libc::SECCOMP_RET_ERRNO | libc::EPERM.unsigned_abs(),
);

/// Applies the filter to all threads. `no_new_privs` must be set.
pub(super) fn forbid_connections() -> io::Result<()> {
    install(connection_filter(), libc::SECCOMP_FILTER_FLAG_TSYNC)
}

/// Forbids `io_uring` in this thread and in all later ones, because a ring can connect without a system call. This must
/// precede the program's start: QEMU 10.2 and later create rings for their event loops, and use epoll if that fails.
/// `no_new_privs` must be set.
pub(super) fn forbid_rings() -> io::Result<()> {
    let mut filter = load_call();
    filter.extend(on_call(libc::SYS_io_uring_setup, &[DENY]));
    filter.push(ALLOW);
    install(filter, 0)
}

fn install(mut filter: Vec<sock_filter>, flags: c_ulong) -> io::Result<()> {
    let program = libc::sock_fprog {
        len: u16::try_from(filter.len()).map_err(io::Error::other)?,
        filter: filter.as_mut_ptr(),
    };
    let operation = libc::SECCOMP_SET_MODE_FILTER;
    // SAFETY: `program` describes `filter`, and both outlive the call.
    match unsafe { libc::syscall(libc::SYS_seccomp, operation, flags, &raw const program) } {
        0 => Ok(()),
        -1 => Err(io::Error::last_os_error()),
        // The ID of a thread that has a different filter.
        _ => Err(io::Error::from_raw_os_error(libc::ESRCH)),
    }
}

/// Denies the calls of other ABIs, and loads the number of the system call.
fn load_call() -> Vec<sock_filter> {
    let mut filter = vec![load(offset_of!(seccomp_data, arch))];
    filter.extend(deny_unless(&[X86_64]));
    filter.push(load(offset_of!(seccomp_data, nr)));
    filter.extend([jump(BPF_JGE, X32, 0, 1), DENY]);
    filter
}

fn connection_filter() -> Vec<sock_filter> {
    let mut filter = load_call();
    filter.extend(on_call(libc::SYS_connect, &[DENY]));
    // TCP Fast Open connects through the flags of a send call.
    let fast_open = jump(BPF_JSET, libc::MSG_FASTOPEN.unsigned_abs(), 0, 1);
    for (call, flags) in [
        (libc::SYS_sendto, 3),
        (libc::SYS_sendmsg, 2),
        (libc::SYS_sendmmsg, 3),
    ] {
        filter.extend(on_call(call, &[argument(flags), fast_open, DENY, ALLOW]));
    }
    // Other protocols can send without a connection.
    let mut tcp_only = vec![argument(0)];
    tcp_only.extend(deny_unless(
        &[libc::AF_INET, libc::AF_INET6].map(i32::unsigned_abs),
    ));
    tcp_only.extend([argument(1), statement(BPF_ALU | BPF_AND, SOCKET_TYPE)]);
    tcp_only.extend(deny_unless(&[libc::SOCK_STREAM.unsigned_abs()]));
    tcp_only.push(argument(2));
    tcp_only.extend(deny_unless(&[0, libc::IPPROTO_TCP.unsigned_abs()]));
    tcp_only.push(ALLOW);
    filter.extend(on_call(libc::SYS_socket, &tcp_only));
    filter.push(ALLOW);
    filter
}

/// Runs `rule` if the accumulator holds the number `call`. Every path through `rule` must return.
fn on_call(call: c_long, rule: &[sock_filter]) -> Vec<sock_filter> {
    let number = u32::try_from(call).expect("a system call number");
    [&[jump(BPF_JEQ, number, 0, rule.len())], rule].concat()
}

/// Denies the call unless the accumulator holds one of `values`.
fn deny_unless(values: &[u32]) -> Vec<sock_filter> {
    let tests = values.iter().enumerate();
    let tests = tests.map(|(index, &value)| jump(BPF_JEQ, value, values.len() - index, 0));
    tests.chain([DENY]).collect()
}

/// Loads the low 32 bits of an argument.
fn argument(index: usize) -> sock_filter {
    load(offset_of!(seccomp_data, args) + index * size_of::<u64>())
}

fn load(offset: usize) -> sock_filter {
    let offset = u32::try_from(offset).expect("a small offset");
    statement(BPF_LD | BPF_W | BPF_ABS, offset)
}

/// Skips `if_true` or `if_false` instructions.
fn jump(test: u32, value: u32, if_true: usize, if_false: usize) -> sock_filter {
    let [jt, jf] = [if_true, if_false].map(|count| u8::try_from(count).expect("a short jump"));
    sock_filter {
        jt,
        jf,
        ..statement(BPF_JMP | test, value)
    }
}

#[allow(clippy::cast_possible_truncation)] // An opcode has 16 bits.
const fn statement(code: u32, k: u32) -> sock_filter {
    sock_filter {
        code: code as u16,
        jt: 0,
        jf: 0,
        k,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixDatagram;

    fn is_denied<T>(result: io::Result<T>) -> bool {
        result.is_err_and(|error| error.raw_os_error() == Some(libc::EPERM))
    }

    #[test]
    fn later_threads_cannot_create_a_ring() {
        let create = || {
            // SAFETY: the kernel rejects the null pointer.
            unsafe { libc::syscall(libc::SYS_io_uring_setup, 1, std::ptr::null::<u8>()) };
            Err::<(), _>(io::Error::last_os_error())
        };
        let filtered = std::thread::spawn(move || {
            super::super::prctl(libc::PR_SET_NO_NEW_PRIVS, 1).expect("prctl");
            forbid_rings().expect("seccomp");
            std::thread::spawn(create).join().expect("a later thread")
        });
        assert!(is_denied(filtered.join().expect("the filtered thread")));
    }

    #[test]
    fn filter_allows_listening_but_no_new_connection() {
        let server = TcpListener::bind("127.0.0.1:0").expect("bind");
        let address = server.local_addr().expect("an address");
        let mut existing = TcpStream::connect(address).expect("connect");
        let filtered = std::thread::spawn(move || {
            super::super::prctl(libc::PR_SET_NO_NEW_PRIVS, 1).expect("prctl");
            install(connection_filter(), 0).expect("seccomp");
            assert!(is_denied(TcpStream::connect(address)));
            assert!(is_denied(UdpSocket::bind("127.0.0.1:0")));
            assert!(is_denied(UnixDatagram::unbound()));
            let (socket, flags) = (existing.as_raw_fd(), libc::MSG_FASTOPEN);
            // SAFETY: the buffer has one byte.
            let sent = unsafe { libc::send(socket, c"".as_ptr().cast(), 1, flags) };
            assert!(sent == -1 && is_denied::<()>(Err(io::Error::last_os_error())));
            TcpListener::bind("127.0.0.1:0").expect("listening is allowed");
            existing.write_all(b"x").expect("write");
        });
        filtered.join().expect("the filtered thread");
        let mut received = Vec::new();
        let (mut accepted, _) = server.accept().expect("accept");
        accepted.read_to_end(&mut received).expect("read");
        assert_eq!(received, b"x");
    }
}
