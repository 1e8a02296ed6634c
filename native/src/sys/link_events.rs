//! Notices changes of network devices, of bridge ports and of their VLANs.
//!
//! Source: rtnetlink(7), `RTMGRP_LINK`.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use netlink_sys::protocols::NETLINK_ROUTE;
use netlink_sys::{Socket, SocketAddr};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

/// A subscription in the network namespace of the thread that created it.
#[derive(Debug)]
pub struct LinkEvents(Socket);

/// The descriptor is readable while [`LinkEvents::take`] would return true.
impl AsFd for LinkEvents {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl LinkEvents {
    /// Subscribes.
    ///
    /// # Errors
    /// The error from socket(2) or bind(2).
    pub fn subscribe() -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind(&SocketAddr::new(0, libc::RTMGRP_LINK.unsigned_abs()))?;
        Ok(Self(socket))
    }

    /// Whether anything has changed since the last call. Does not wait.
    pub fn take(&self) -> bool {
        let mut has_changed = false;
        // `ENOBUFS` means that the kernel has dropped events.
        while let Ok(_) | Err(Errno::NOBUFS) = recv(&self.0, &mut [0; 1], RecvFlags::DONTWAIT) {
            has_changed = true;
        }
        has_changed
    }
}
