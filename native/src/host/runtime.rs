//! Implements the event loops' ports with `poll(2)`.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::services::HostServices;
use super::{Host, HostedVm};
use crate::disk::ServedRole;
use crate::guest::GuestError;
use crate::guest::qemu::qmp::QmpError;
use crate::limits::{HEARTBEAT, QEMU_EXIT_GRACE, QEMU_EXIT_MAX};
use crate::link::{Channel, Link};
use crate::release::{Egress, HostDevice};
use crate::role::{Fatal, Interests, PeerLink, Ready, Runtime};
use crate::spec::Spec;
use crate::support::wake::Wake;

impl<G: HostedVm> Runtime for Host<G> {
    type Services = HostServices;

    fn start_services(&self, spec: &Spec, guest: &G, role: ServedRole) -> HostServices {
        HostServices::start(spec, guest, role)
    }

    fn wait_as_primary(
        &self,
        guest: &G,
        link: Option<&PeerLink<Self>>,
        egress: &Egress<HostDevice>,
        interests: Interests,
        timeout: Duration,
    ) -> Result<Ready, Fatal> {
        let descriptors = guest.descriptors();
        let next_poll = guest.next_poll();
        let timeout = next_poll.map_or(timeout, |at| {
            timeout.min(at.saturating_duration_since(Instant::now()))
        });
        let agent_port = descriptors.agent_port.filter(|_| interests.agent_input);
        let mut agent = self.agent.borrow_mut();
        let [client, port] = agent.interests(agent_port);
        let sources = [
            link_source(link),
            (interests.output.then_some(descriptors.net), PollFlags::IN),
            (interests.inbound.then(|| egress.as_fd()), PollFlags::IN),
            (Some(self.wake.as_fd()), PollFlags::IN),
            (Some(descriptors.events), PollFlags::IN),
            (Some(descriptors.exit), PollFlags::IN),
            client,
            port,
        ];
        let [
            link,
            guest,
            inbound,
            commands,
            guest_events,
            guest_exited,
            client,
            port,
        ] = wait(&self.wake, sources, timeout)?;
        if client || port {
            agent.serve(agent_port);
        }
        if commands {
            self.wake.clear();
        }
        Ok(Ready {
            link,
            guest,
            inbound,
            commands,
            guest_events: guest_events || next_poll.is_some_and(|at| Instant::now() >= at),
            guest_exited,
        })
    }

    fn wait_as_forwarder(
        &self,
        link: Option<&PeerLink<Self>>,
        egress: &Egress<HostDevice>,
        timeout: Duration,
    ) -> Result<Ready, Fatal> {
        let sources = [
            link_source(link),
            (Some(egress.as_fd()), PollFlags::IN),
            (Some(self.wake.as_fd()), PollFlags::IN),
        ];
        let [link, inbound, commands] = wait(&self.wake, sources, timeout)?;
        Ok(Ready {
            link,
            inbound,
            commands,
            ..Ready::default()
        })
    }

    fn wait_as_secondary(
        &self,
        guest: &G,
        follower: Option<BorrowedFd<'_>>,
        link: Option<&PeerLink<Self>>,
        egress: &Egress<HostDevice>,
        timeout: Duration,
    ) -> Result<Ready, Fatal> {
        let sources = [
            link_source(link),
            (Some(self.wake.as_fd()), PollFlags::IN),
            (Some(egress.as_fd()), PollFlags::IN),
            (Some(guest.descriptors().exit), PollFlags::IN),
            (follower, PollFlags::IN),
        ];
        let [link, commands, inbound, guest_exited, _] = wait(&self.wake, sources, timeout)?;
        if commands {
            self.wake.clear();
        }
        Ok(Ready {
            link,
            inbound,
            commands,
            guest_exited,
            ..Ready::default()
        })
    }

    fn open_agent(&self) -> Option<&'static str> {
        let mut agent = self.agent.borrow_mut();
        agent.open();
        agent.take_shutdown_failure(Instant::now())
    }

    fn close_agent(&self) {
        self.agent.borrow_mut().close();
    }

    fn has_exited(&self, guest: &G, error: &Fatal) -> bool {
        match error {
            Fatal::Guest(GuestError::Qmp(QmpError::Closed)) => true,
            Fatal::Guest(_) | Fatal::Network(_) => {
                guest.has_exited_within(QEMU_EXIT_GRACE)
                    || (is_exiting(guest.pid()) && guest.has_exited_within(QEMU_EXIT_MAX))
            }
            _ => false,
        }
    }

    fn kill(&self, guest: &mut G) {
        guest.kill();
    }

    fn drop_in_background(&self, value: impl Send + 'static) {
        thread::spawn(move || drop(value));
    }
}

/// Whether process `pid` has begun to exit. Its flags are field 9 of `proc_pid_stat(5)`, and the state after its name is field 3.
fn is_exiting(pid: u32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let flags = || {
        stat.rsplit_once(") ")?
            .1
            .split(' ')
            .nth(6)?
            .parse::<u32>()
            .ok()
    };
    flags().is_some_and(|flags| flags & libc::PF_EXITING.cast_unsigned() != 0)
}

/// The descriptor and poll flags of a link. The flags include writability only while output is queued.
fn link_source(link: Option<&Link<Channel>>) -> (Option<BorrowedFd<'_>>, PollFlags) {
    let flags = if link.is_some_and(Link::awaits_room) {
        PollFlags::IN | PollFlags::OUT
    } else {
        PollFlags::IN
    };
    (link.map(AsFd::as_fd), flags)
}

/// Waits until a descriptor is ready or `timeout` expires, and returns the readiness of each. A `None` slot is never ready.
fn wait<const N: usize>(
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
