//! The production implementation of the roles' ports: QEMU, TCP, the TAP device and the host clock.

use std::cell::RefCell;
use std::io;
use std::os::fd::BorrowedFd;
use std::rc::Rc;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::clock::HostClock;
use crate::guest::{Guest, GuestError, Platform, QemuTestRestore, StandbyQemu, Start};
use crate::limits::HEARTBEAT;
use crate::link::{Channel, Dialer, Listener};
use crate::release::{AgentServer, HostDevice};
use crate::role::{BufferSizes, Fatal, Ports, SecondaryBuffers};
use crate::spec::Spec;
use crate::sys::bridge;
use crate::wake::Wake;
use crate::wire::Fingerprint;

/// The host resources that the roles use.
#[derive(Debug)]
pub struct Host {
    /// The accelerator, dirty-page tracker and disk bitmaps.
    pub platform: Platform,
    /// Signalled on control commands, incoming connections and completed connection attempts.
    pub wake: Wake,
    /// The guest agent socket.
    pub agent: Rc<RefCell<AgentServer>>,
}

impl Ports for Host {
    type Vm = Guest;
    type Clock = HostClock;
    type Device = HostDevice;
    type Transport = Channel;
    type Dialer = Dialer;
    type Accept = Listener;
    type TestRestore = QemuTestRestore;
    type Standby = StandbyQemu<SecondaryBuffers>;

    fn start_guest(&self, spec: &Spec, how: Start) -> Result<Guest, GuestError> {
        Guest::start(spec, &self.platform, how, self.wake.clone())
    }

    fn start_test_restore(
        &self,
        spec: &Spec,
        guest: &Guest,
    ) -> Result<QemuTestRestore, GuestError> {
        guest.start_test_restore(spec, self.wake.clone())
    }

    fn start_standby(
        &self,
        spec: &Spec,
        guest: &Guest,
        wanted: &Fingerprint,
        measures: BufferSizes,
    ) -> Result<StandbyQemu<SecondaryBuffers>, GuestError> {
        let secondary_buffers = || SecondaryBuffers::new(measures);
        guest.start_standby(
            spec,
            &self.platform,
            wanted,
            secondary_buffers,
            self.wake.clone(),
        )
    }

    fn request_agent_shutdown(&self) {
        self.agent.borrow_mut().request_shutdown(Instant::now());
    }

    fn flush_bridge_fdb(&self, bridge: &str) -> io::Result<()> {
        bridge::flush_bridge_fdb(bridge)
    }
}

/// The poll flags for a link. They include writability only while output is queued.
pub fn link_flags(anything_waits: bool) -> PollFlags {
    if anything_waits {
        PollFlags::IN | PollFlags::OUT
    } else {
        PollFlags::IN
    }
}

/// Waits until a descriptor is ready or `timeout` expires, and returns the readiness of each. A `None` slot is never ready.
///
/// # Errors
/// [`Fatal::Poll`].
pub fn wait<const N: usize>(
    wake: &Wake,
    descriptors: [(Option<BorrowedFd<'_>>, PollFlags); N],
    timeout: Duration,
) -> Result<[bool; N], Fatal> {
    // An unused slot polls the eventfd with no events, which is cheaper than a variable-length list.
    let mut polled = descriptors.map(|(descriptor, flags)| match descriptor {
        Some(descriptor) => PollFd::from_borrowed_fd(descriptor, flags),
        None => PollFd::new(wake, PollFlags::empty()),
    });
    let timeout =
        Timespec::try_from(timeout.min(HEARTBEAT)).map_err(|e| Fatal::Poll(io::Error::other(e)))?;
    match poll(&mut polled, Some(&timeout)) {
        Ok(_) | Err(rustix::io::Errno::INTR) => {
            Ok(polled.map(|descriptor| !descriptor.revents().is_empty()))
        }
        Err(error) => Err(Fatal::Poll(error.into())),
    }
}
