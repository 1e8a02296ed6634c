//! The kernel's view of a TCP connection.

use std::io;
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::Duration;

/// Byte offsets in `struct tcp_info` of `linux/tcp.h`. The C library's declaration ends before most of them.
const UNACKED: usize = 24;
const RTT: usize = 68;
const TOTAL_RETRANS: usize = 100;
const BYTES_ACKED: usize = 120;
const MIN_RTT: usize = 148;
const DSACK_DUPS: usize = 216;
const RCV_OOOPACK: usize = 224;
const LENGTH: usize = 228;

/// A sample of a connection.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TcpInfo {
    /// Whether segments are on their way. If none are, the peer has all data or has closed its window.
    pub is_transmitting: bool,
    /// The bytes that the peer's kernel has acknowledged.
    pub acked_bytes: u64,
    /// The bytes that were written and are not acknowledged yet.
    pub unacked_bytes: u32,
    /// Grows with each loss in either direction: necessary retransmissions, and segments that arrived behind a gap.
    pub losses: i64,
    /// The smoothed round-trip time.
    pub rtt: Duration,
    /// The shortest recent round-trip time.
    pub min_rtt: Duration,
}

/// Samples `socket`.
///
/// # Errors
/// The error from getsockopt(2) or ioctl(2), or `Unsupported` if the kernel reports too few fields.
pub fn sample(socket: &TcpStream) -> io::Result<TcpInfo> {
    let mut bytes = [0_u8; LENGTH];
    let mut length = libc::socklen_t::try_from(LENGTH).map_err(io::Error::other)?;
    let (descriptor, into) = (socket.as_raw_fd(), bytes.as_mut_ptr().cast());
    // SAFETY: the kernel writes at most `length` bytes, which is the size of the array.
    let result = unsafe {
        libc::getsockopt(
            descriptor,
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            into,
            &raw mut length,
        )
    };
    if result != 0 {
        return Err(io::Error::last_os_error());
    }
    if (length as usize) < LENGTH {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let word = |at: usize| u32::from_ne_bytes(std::array::from_fn(|index| bytes[at + index]));
    let count = |at| i64::from(word(at));
    Ok(TcpInfo {
        is_transmitting: word(UNACKED) > 0,
        acked_bytes: u64::from_ne_bytes(std::array::from_fn(|index| bytes[BYTES_ACKED + index])),
        unacked_bytes: super::send_queue::unacked_bytes(socket)?,
        losses: count(TOTAL_RETRANS) - count(DSACK_DUPS) + count(RCV_OOOPACK),
        rtt: Duration::from_micros(word(RTT).into()),
        min_rtt: Duration::from_micros(word(MIN_RTT).into()),
    })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn sample_shows_an_answered_request() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let mut client =
            TcpStream::connect(listener.local_addr().expect("address")).expect("connect");
        let (mut server, _) = listener.accept().expect("accept");
        let before = sample(&client).expect("sample");
        client.write_all(&[0; 1000]).expect("request");
        server.read_exact(&mut [0; 1000]).expect("request");
        server.write_all(&[0]).expect("reply");
        client.read_exact(&mut [0]).expect("reply");
        let after = sample(&client).expect("sample");
        assert_eq!(after.acked_bytes - before.acked_bytes, 1000);
        assert_eq!(
            (after.is_transmitting, after.unacked_bytes, after.losses),
            (false, 0, 0)
        );
        assert!(after.min_rtt <= after.rtt && !after.rtt.is_zero() && after.rtt.as_secs() < 5);
    }
}
