//! SMC-R sockets (RFC 7609): TCP's interface, with the data carried by RDMA. The kernel falls back to TCP silently.
//!
//! Source: `include/uapi/linux/smc_diag.h` and `sock_diag(7)`.

use std::io;
use std::net::TcpStream;
use std::ops::ControlFlow::{self, Break, Continue};
use std::os::fd::OwnedFd;

use netlink_sys::Socket;
use netlink_sys::protocols::NETLINK_SOCK_DIAG;
use rustix::net::sockopt::socket_domain;
use rustix::net::{AddressFamily, Protocol, RawProtocol, SocketFlags, SocketType, socket_with};

const AF_SMC: u8 = 43;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST_DUMP: u16 = 0x301;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
const NETLINK_HEADER_BYTES: usize = 16;
/// `struct smc_diag_req` after the netlink header.
const REQUEST_BYTES: u8 = 16 + 52;
/// The size of `struct smc_diag_msg`, and the offset of `diag_inode`.
const MESSAGE_BYTES: usize = 64;
const INODE_AT: usize = 56;
const SMC_DIAG_FALLBACK: u16 = 5;

/// The diagnosis codes of a connection that uses TCP (`SMC_CLC_DECL_*` in `net/smc/smc_clc.h`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fallback {
    /// This host's code.
    pub reason: u32,
    /// The peer's code, or 0.
    pub peer_reason: u32,
}

/// Creates an unconnected SMC socket.
///
/// # Errors
/// `EAFNOSUPPORT` if the kernel lacks the module `smc`.
pub fn socket(is_ipv6: bool, flags: SocketFlags) -> io::Result<OwnedFd> {
    let protocol = RawProtocol::new(u32::from(is_ipv6)).map(Protocol::from_raw);
    let family = AddressFamily::from_raw(AF_SMC.into());
    Ok(socket_with(family, SocketType::STREAM, flags, protocol)?)
}

/// Whether SMC carries the data of `connection`. After a fallback, the socket reports the domain of TCP.
pub fn is_active(connection: &TcpStream) -> bool {
    socket_domain(connection) == Ok(AddressFamily::from_raw(AF_SMC.into()))
}

/// Asks the kernel why `connection` has fallen back to TCP. Returns `None` for an ordinary TCP socket.
///
/// # Errors
/// If the kernel lacks the module `smc_diag`.
pub fn fallback(connection: &TcpStream) -> io::Result<Option<Fallback>> {
    let inode = rustix::fs::fstat(connection)?.st_ino;
    let mut request = [0; REQUEST_BYTES as usize];
    request[..4].copy_from_slice(&u32::from(REQUEST_BYTES).to_ne_bytes());
    request[4..6].copy_from_slice(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    request[6..8].copy_from_slice(&NLM_F_REQUEST_DUMP.to_ne_bytes());
    request[NETLINK_HEADER_BYTES] = AF_SMC;
    let netlink = Socket::new(NETLINK_SOCK_DIAG)?;
    netlink.send(&request, 0)?;
    loop {
        if let Break(fallback) = find(&netlink.recv_from_full()?.0, inode)? {
            return Ok(fallback);
        }
    }
}

/// Searches one part of a dump.
fn find(mut messages: &[u8], inode: u64) -> io::Result<ControlFlow<Option<Fallback>>> {
    while let Some(length) = field(messages, 0).map(u32::from_ne_bytes) {
        let body = messages.get(NETLINK_HEADER_BYTES..length as usize);
        let body = body.ok_or(io::ErrorKind::InvalidData)?;
        match field(messages, 4).map(u16::from_ne_bytes) {
            Some(NLMSG_DONE) => return Ok(Break(None)),
            Some(NLMSG_ERROR) => return Err(io::ErrorKind::Unsupported.into()),
            _ => {}
        }
        if field(body, INODE_AT).map(u64::from_ne_bytes) == Some(inode) {
            let (reason, peer_reason) = reasons(&body[MESSAGE_BYTES..]).unwrap_or_default();
            return Ok(Break(Some(Fallback {
                reason,
                peer_reason,
            })));
        }
        messages = (messages.get((length as usize).next_multiple_of(4)..)).unwrap_or_default();
    }
    Ok(Continue(()))
}

fn reasons(mut attributes: &[u8]) -> Option<(u32, u32)> {
    while u16::from_ne_bytes(field(attributes, 2)?) != SMC_DIAG_FALLBACK {
        let length = usize::from(u16::from_ne_bytes(field(attributes, 0)?));
        attributes = attributes.get(length.max(4).next_multiple_of(4)..)?;
    }
    let code = |at| field(attributes, at).map(u32::from_ne_bytes);
    code(4).zip(code(8))
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(kind: u16, inode: u64) -> Vec<u8> {
        let mut body = vec![0; MESSAGE_BYTES];
        body[INODE_AT..].copy_from_slice(&inode.to_ne_bytes());
        // `SMC_DIAG_SHUTDOWN` precedes the codes.
        body.extend([5, 0, 3, 0, 0, 0, 0, 0, 12, 0, 5, 0, 7, 0, 0, 0, 8, 0, 0, 0]);
        let length = u32::try_from(NETLINK_HEADER_BYTES + body.len()).expect("a short message");
        [
            &length.to_ne_bytes()[..],
            &kind.to_ne_bytes(),
            &[0; 10],
            &body,
        ]
        .concat()
    }

    #[test]
    fn dump_gives_the_codes_of_the_wanted_socket() {
        let dump = [1, 2].map(|inode| message(SOCK_DIAG_BY_FAMILY, inode));
        let found = [2, 3].map(|inode| find(&dump.concat(), inode).expect("a valid dump"));
        let codes = Fallback {
            reason: 7,
            peer_reason: 8,
        };
        assert_eq!(found, [Break(Some(codes)), Continue(())]);
        assert_eq!(find(&message(NLMSG_DONE, 0), 1).ok(), Some(Break(None)));
        assert!(find(&message(NLMSG_ERROR, 0), 1).is_err());
        assert!(find(&dump[0][..40], 1).is_err());
    }
}
