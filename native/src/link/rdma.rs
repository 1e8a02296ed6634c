//! Creates the sockets of the sync link, with SMC-R if that is configured. An SMC socket also talks to a plain TCP peer, so the two
//! nodes need not agree.

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;

use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with, sockopt};

use crate::sys::smc::{self, Fallback};

const BACKLOG: i32 = 128;

/// Creates a nonblocking socket for `address`. Uses TCP if the kernel has no SMC, because the guest needs its replica either way.
pub(super) fn socket(address: SocketAddr, rdma: bool) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    if rdma && let Ok(socket) = smc::socket(address.is_ipv6(), flags) {
        return Ok(socket);
    }
    let family = match address {
        SocketAddr::V4(_) => AddressFamily::INET,
        SocketAddr::V6(_) => AddressFamily::INET6,
    };
    Ok(socket_with(family, SocketType::STREAM, flags, None)?)
}

/// Whether the host must have the address of a new listener.
#[derive(Debug, Clone, Copy)]
pub(super) enum Presence {
    Required,
    /// The listener accepts connections as soon as the address appears (`IP_FREEBIND` in ip(7)).
    Optional,
}

/// Creates a nonblocking listener.
pub(super) fn listen(
    address: SocketAddr,
    rdma: bool,
    presence: Presence,
) -> io::Result<TcpListener> {
    let socket = socket(address, rdma)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    match (presence, address) {
        (Presence::Required, _) => {}
        (Presence::Optional, SocketAddr::V4(_)) => sockopt::set_ip_freebind(&socket, true)?,
        (Presence::Optional, SocketAddr::V6(_)) => sockopt::set_ipv6_freebind(&socket, true)?,
    }
    bind(&socket, &address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// Says why `connection` does not use RDMA, and what to do. Returns `None` if it does.
pub(super) fn obstacle(connection: &TcpStream) -> Option<String> {
    if smc::is_active(connection) {
        return None;
    }
    Some(match smc::fallback(connection) {
        Ok(Some(Fallback {
            reason,
            peer_reason: 0,
        })) => explain("this node", reason),
        Ok(Some(Fallback { peer_reason, .. })) => explain("the peer", peer_reason),
        Ok(None) => "this node opened its socket without SMC: run modprobe smc".to_owned(),
        Err(error) => {
            format!("failed to query SMC on this node ({error}): run modprobe -a smc smc_diag")
        }
    })
}

/// Explains the diagnosis code with which `node` declined SMC-R (`SMC_CLC_DECL_*` in Linux's `net/smc/smc_clc.h`).
fn explain(node: &str, code: u32) -> String {
    let cause = match code {
        0x0201_0000 | 0x0202_0000 => {
            "the RDMA devices cannot reach each other: allow UDP port 4791 on the sync network"
                .to_owned()
        }
        0x0301_0000 => {
            "the peer does not offer SMC: it needs this release, rdma=true and the module smc"
                .to_owned()
        }
        0x0303_0000..=0x0303_0008 => format!(
            "{node} found no usable RDMA device: check rdma link and the enterprise ID on both nodes"
        ),
        0x0307_0000 => "the sync addresses are in different subnets: use one subnet".to_owned(),
        _ => format!("{node} declined SMC-R: look up the code in Linux's net/smc/smc_clc.h"),
    };
    format!("{cause} (SMC code {code:#010x})")
}

/// A second descriptor of an SMC-R connection, which another thread closes when this value is dropped. The last close ignores
/// `O_NONBLOCK`, and waits for up to 12 s if the peer is dead.
#[derive(Debug)]
pub struct BackgroundClose(Option<TcpStream>);

impl BackgroundClose {
    /// Returns `None` if TCP carries `connection`.
    pub(super) fn of(connection: &TcpStream) -> Option<Self> {
        smc::is_active(connection).then(|| Self(connection.try_clone().ok()))
    }
}

impl Drop for BackgroundClose {
    fn drop(&mut self) {
        let socket = self.0.take();
        // If no thread can start, this one closes the socket.
        let _ = std::thread::Builder::new().spawn(move || drop(socket));
    }
}
