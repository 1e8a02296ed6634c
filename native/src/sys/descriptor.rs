//! Socket pairs and file descriptor passing.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use rustix::io::retry_on_intr;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};

/// A connected pair of datagram sockets, each able to queue `bytes` bytes.
///
/// # Errors
/// The error from socketpair(2) or setsockopt(2); raising the limit needs `CAP_NET_ADMIN`.
pub fn datagram_pair(bytes: usize) -> io::Result<(OwnedFd, OwnedFd)> {
    let (one, other) = socketpair(
        AddressFamily::UNIX,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    for end in [&one, &other] {
        // Beyond net.core.wmem_max only the privileged form works.
        rustix::net::sockopt::set_socket_send_buffer_size_force(end, bytes)?;
    }
    Ok((one, other))
}

/// A connected pair of `SOCK_SEQPACKET` sockets, which preserve message boundaries and report a closed peer.
///
/// # Errors
/// The error from socketpair(2).
pub fn packet_pair() -> io::Result<(OwnedFd, OwnedFd)> {
    let kind = SocketType::SEQPACKET;
    Ok(socketpair(
        AddressFamily::UNIX,
        kind,
        SocketFlags::CLOEXEC,
        None,
    )?)
}

/// Receives the two descriptors that the preload library sends.
///
/// # Errors
/// The errno sent by the library, an unexpected EOF or a socket timeout.
pub fn receive(socket: &UnixStream) -> io::Result<[OwnedFd; 2]> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut byte = [0u8; 1];
    let mut content = [io::IoSliceMut::new(&mut byte)];
    let flags = RecvFlags::CMSG_CLOEXEC;
    // The kernel does not restart a call on a socket with a timeout, even if the signal has no handler.
    let received = retry_on_intr(|| recvmsg(socket, &mut content, &mut ancillary, flags))?;
    if received.bytes == 0 {
        return Err(io::Error::new(
            io::ErrorKind::UnexpectedEof,
            "the socket was closed before the descriptors arrived",
        ));
    }
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(mut descriptors) = message
            && let (Some(one), Some(other)) = (descriptors.next(), descriptors.next())
        {
            return Ok([one, other]);
        }
    }
    Err(io::Error::from_raw_os_error(i32::from(byte[0])))
}

/// Sends `descriptor` along with `bytes`, without blocking. Returns the number of bytes sent.
///
/// # Errors
/// The error from sendmsg(2).
pub fn send(socket: impl AsFd, bytes: &[u8], descriptor: BorrowedFd<'_>) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    let descriptors = [descriptor];
    ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    Ok(sendmsg(
        socket,
        &[IoSlice::new(bytes)],
        &mut ancillary,
        flags,
    )?)
}

/// Fills `buffer`, and returns the descriptor that accompanies its first byte, if any.
///
/// # Errors
/// The error from recvmsg(2), or an unexpected EOF.
pub fn read_with_descriptor(
    mut socket: &UnixStream,
    buffer: &mut [u8],
) -> io::Result<Option<OwnedFd>> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let mut content = [io::IoSliceMut::new(buffer)];
    let flags = RecvFlags::CMSG_CLOEXEC;
    let received = retry_on_intr(|| recvmsg(socket, &mut content, &mut ancillary, flags))?;
    io::Read::read_exact(&mut socket, &mut buffer[received.bytes..])?;
    Ok(ancillary.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    }))
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::thread::JoinHandleExt;
    use std::thread;
    use std::time::Duration;

    use super::*;

    extern "C" fn ignore(_: libc::c_int) {}

    #[test]
    fn a_signal_does_not_end_the_wait_for_descriptors() {
        let (ours, mut theirs) = UnixStream::pair().expect("socketpair");
        (ours.set_read_timeout(Some(Duration::from_secs(60)))).expect("a timeout");
        // SAFETY: the handler does nothing.
        unsafe { libc::signal(libc::SIGURG, ignore as *const () as libc::sighandler_t) };
        let waiting = thread::spawn(move || receive(&ours));
        for _ in 0..20 {
            thread::sleep(Duration::from_millis(2));
            // SAFETY: the thread has not been joined.
            unsafe { libc::pthread_kill(waiting.as_pthread_t(), libc::SIGURG) };
        }
        theirs.write_all(&[1]).expect("the library's errno");
        let error = waiting.join().expect("no panic").expect_err("an errno");
        assert_eq!(error.raw_os_error(), Some(libc::EPERM));
    }
}
