//! Connects from the local sync address so that the peer recognizes the source address.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{bind, connect as begin, sockopt};

use crate::limits::SMC_SETUP_TIMEOUT;

/// Connects, blocking for at most `timeout`, plus [`SMC_SETUP_TIMEOUT`] with `rdma`. If `from` is unspecified, the kernel selects the source address.
///
/// # Errors
/// Any system call error, or `TimedOut`.
pub(super) fn connect(
    from: IpAddr,
    to: SocketAddr,
    rdma: bool,
    timeout: Duration,
) -> io::Result<TcpStream> {
    let socket = super::rdma::socket(to, rdma)?;
    if from.is_ipv4() == to.is_ipv4() {
        // Unlike the listener, this socket requires the address. No reply could reach an address that the host lacks.
        bind(&socket, &SocketAddr::new(from, 0)).map_err(|error| bind_error(from, error))?;
    }
    let mut total = timeout;
    if rdma {
        // An unreachable peer must still fail after `timeout`, or the kernel's SYN backoff would delay a reconnection.
        let timeout_ms = u32::try_from(timeout.as_millis()).map_err(io::Error::other)?;
        sockopt::set_tcp_user_timeout(&socket, timeout_ms)?;
        total += SMC_SETUP_TIMEOUT;
    }
    match begin(&socket, &to) {
        Ok(()) => {}
        Err(Errno::INPROGRESS) => {
            let timeout = Timespec::try_from(total).map_err(io::Error::other)?;
            let mut polled = [PollFd::new(&socket, PollFlags::OUT)];
            if poll(&mut polled, Some(&timeout))? == 0 {
                return Err(io::ErrorKind::TimedOut.into());
            }
            sockopt::socket_error(&socket)??;
        }
        Err(error) => return Err(error.into()),
    }
    let socket = TcpStream::from(socket);
    if rdma {
        // `SO_ERROR` of an SMC socket reports a refusal, but not an unreachable peer.
        (socket.peer_addr()).map_err(|_| io::ErrorKind::TimedOut)?;
        sockopt::set_tcp_user_timeout(&socket, 0)?;
    }
    socket.set_nonblocking(false)?;
    Ok(socket)
}

fn bind_error(from: IpAddr, error: Errno) -> io::Error {
    if error != Errno::ADDRNOTAVAIL {
        return error.into();
    }
    let message = format!(
        "the primary lacks its sync address {from}: bring up the sync interface, or correct the address"
    );
    io::Error::new(io::ErrorKind::AddrNotAvailable, message)
}
