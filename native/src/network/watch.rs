//! Repairs the ports after a change of the host's network, and reports whether each one reaches an uplink.
//!
//! A thread inspects the ports when the kernel reports a change of any link. It also polls for Open vSwitch and for LACP,
//! because a change of the database or of a partner's state causes no such report.

use std::cmp::Reverse;
use std::io;
use std::os::fd::AsFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::{Deserialize, Serialize};

use super::attachment::{Attachment, Finding};
use super::links::Links;
use super::port::Port;
use super::uplink::Reach;
use crate::limits::{PORT_CHECK_INTERVAL, PORT_POLL_INTERVAL, PORT_RETRY_INTERVAL};
use crate::support::alive::millis;
use crate::support::interfaces::Interfaces;
use crate::support::wake::Wake;
use crate::sys::link_events::LinkEvents;

/// Whether a port connects the guest to anything beyond this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PortState {
    /// An uplink works.
    Up,
    /// Some of the port's VLANs have a working uplink, and the others have none.
    Partial,
    /// The port is attached, but has no uplink.
    Isolated,
    /// The port is not attached, or no uplink works.
    Down,
}

/// The status of one guest interface on this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PortStatus {
    /// The name of the TAP or macvtap device.
    pub device: String,
    /// The result of the last inspection.
    pub state: PortState,
    /// The number of VLANs without an uplink, in the state `partial`.
    pub missing_vlans: usize,
    /// Why the port is not up.
    pub reason: Option<String>,
    /// Milliseconds since the state changed or the port was attached again.
    pub unchanged_ms: u64,
    /// How often that has happened.
    pub changes: u64,
}

/// The results of the inspections. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Report(Arc<Mutex<Results>>);

#[derive(Debug, Default)]
struct Results {
    /// The latest status of each port, with the time of its last change.
    ports: Vec<(PortStatus, Instant)>,
    error: Option<String>,
}

impl Report {
    fn lock(&self) -> MutexGuard<'_, Results> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Why the last inspection failed. The status of a port may then be outdated or missing.
    pub fn error(&self) -> Option<String> {
        self.lock().error.clone()
    }

    /// One entry for each interface. Empty until the first inspection has succeeded.
    pub fn ports(&self) -> Vec<PortStatus> {
        let dated = |(status, changed_at): &(PortStatus, Instant)| PortStatus {
            unchanged_ms: millis(changed_at.elapsed()),
            ..status.clone()
        };
        self.lock().ports.iter().map(dated).collect()
    }

    /// Call this in the order of the interfaces.
    fn record(&self, number: usize, device: &str, reach: Reach, is_reconnected: bool) {
        let (state, missing_vlans, reason) = match reach {
            Reach::Up => (PortState::Up, 0, None),
            Reach::Partial(Reverse(missing), reason) => (PortState::Partial, missing, Some(reason)),
            Reach::Isolated(reason) => (PortState::Isolated, 0, Some(reason)),
            Reach::Down(reason) => (PortState::Down, 0, Some(reason)),
        };
        let ports = &mut self.lock().ports;
        let Some((status, changed_at)) = ports.get_mut(number) else {
            let (device, unchanged_ms, changes) = (device.to_owned(), 0, 0);
            let status = PortStatus {
                device,
                state,
                missing_vlans,
                reason,
                unchanged_ms,
                changes,
            };
            return ports.push((status, Instant::now()));
        };
        if (status.state, status.missing_vlans) != (state, missing_vlans) || is_reconnected {
            tracing::info!(
                device,
                ?state,
                reason,
                is_reconnected,
                "a network port has changed"
            );
            (status.changes, *changed_at) = (status.changes + 1, Instant::now());
        }
        (status.state, status.missing_vlans, status.reason) = (state, missing_vlans, reason);
    }
}

/// Stops its thread when it is dropped. Drop it before the [`Cleanup`](super::Cleanup), or it would undo that.
#[derive(Debug)]
pub struct Watch {
    report: Report,
    stop: Wake,
    thread: Option<JoinHandle<()>>,
}

impl Watch {
    /// Starts the thread.
    ///
    /// # Errors
    /// If the thread or a file descriptor cannot be created.
    pub fn start(ports: &Interfaces<Port>) -> io::Result<Self> {
        let (report, stop) = (Report::default(), Wake::new()?);
        let inspector = Inspector {
            ports: ports.iter().map(Port::attachment).collect(),
            events: LinkEvents::subscribe()?,
            report: report.clone(),
            stop: stop.clone(),
        };
        let builder = thread::Builder::new().name("network".to_owned());
        let thread = Some(builder.spawn(move || inspector.run())?);
        Ok(Self {
            report,
            stop,
            thread,
        })
    }

    /// The results.
    pub fn report(&self) -> Report {
        self.report.clone()
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.stop.signal();
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

struct Inspector {
    ports: Vec<Arc<Attachment>>,
    events: LinkEvents,
    report: Report,
    stop: Wake,
}

impl Inspector {
    fn run(&self) {
        let has_openvswitch =
            (self.ports.iter()).any(|port| port.interface.port.openvswitch.is_some());
        let (mut inspected_at, mut is_due, mut has_failed) = (Instant::now(), true, false);
        let mut has_lacp = false;
        loop {
            if is_due {
                inspected_at = Instant::now();
                let inspected = Links::read().and_then(|links| {
                    has_lacp = links.has_lacp();
                    self.inspect_all(&links)
                });
                self.report.lock().error = inspected.as_ref().err().map(io::Error::to_string);
                let outcome = inspected.and_then(|repaired| repaired);
                if let (Err(error), false) = (&outcome, has_failed) {
                    tracing::warn!(%error, "failed to inspect or repair a network port; retrying");
                }
                has_failed = outcome.is_err();
            }
            let is_polled = has_openvswitch || has_lacp;
            let delay = if has_failed {
                // A failed repair causes events, so they must not shorten this wait.
                PORT_RETRY_INTERVAL
            } else if self.ports.iter().any(|port| port.may_lose_rules()) {
                PORT_CHECK_INTERVAL
            } else {
                let timeout = PORT_POLL_INTERVAL.saturating_sub(inspected_at.elapsed());
                self.wait_for_event(is_polled.then_some(timeout));
                // One change of the network causes several events. The rest of the interval collects them.
                let passed = inspected_at.elapsed().as_nanos() % PORT_CHECK_INTERVAL.as_nanos();
                PORT_CHECK_INTERVAL.saturating_sub(Duration::from_nanos_u128(passed))
            };
            if self.is_stopped_within(delay) {
                return;
            }
            is_due = self.events.take()
                || has_failed
                || self.ports.iter().any(|port| port.has_lost_rules())
                || (is_polled && inspected_at.elapsed() >= PORT_POLL_INTERVAL);
        }
    }

    /// Waits for a link event or for the request to stop, and consumes neither.
    fn wait_for_event(&self, timeout: Option<Duration>) {
        let timeout = timeout.map(|time| Timespec::try_from(time).unwrap_or_default());
        let mut polled = [self.stop.as_fd(), self.events.as_fd()]
            .map(|descriptor| PollFd::from_borrowed_fd(descriptor, PollFlags::IN));
        let _ = poll(&mut polled, timeout.as_ref());
    }

    fn is_stopped_within(&self, time: Duration) -> bool {
        let timeout = Timespec::try_from(time).unwrap_or_default();
        let mut polled = [PollFd::from_borrowed_fd(self.stop.as_fd(), PollFlags::IN)];
        poll(&mut polled, Some(&timeout)).is_ok_and(|ready| ready > 0)
    }

    /// A port that cannot be inspected keeps its status. One that cannot be repaired is down. The outer result is that of
    /// the inspections, and the inner one that of the repairs.
    fn inspect_all(&self, links: &Links) -> io::Result<io::Result<()>> {
        let (mut inspected, mut outcome) = (Ok(()), Ok(()));
        for (number, port) in self.ports.iter().enumerate() {
            let finding = match port.inspect(links) {
                Ok(finding) => finding,
                // The report must not have a gap.
                Err(error) if number >= self.report.ports().len() => return Err(error),
                Err(error) => {
                    inspected = Err(error);
                    continue;
                }
            };
            let is_detached = matches!(finding, Finding::Detached);
            let repaired = repair(port, links, finding);
            let is_reconnected = is_detached && repaired.is_ok();
            let reach = repaired.unwrap_or_else(|error| {
                let reach = Reach::Down(error.to_string());
                outcome = Err(error);
                reach
            });
            self.report
                .record(number, port.tap.name(), reach, is_reconnected);
        }
        inspected.map(|()| outcome)
    }
}

fn repair(port: &Attachment, links: &Links, finding: Finding) -> io::Result<Reach> {
    let name = port.tap.name();
    if links.find(name).is_some() && port.has_lost_rules() {
        port.restore_rules()?;
        tracing::warn!(
            device = name,
            "the nft process of a port has ended; installed its rules again"
        );
    }
    port.restore_mtu(links)?;
    if let Finding::Reach(reach) = finding {
        return Ok(reach);
    }
    port.reconnect()?;
    match port.inspect(&Links::read()?)? {
        Finding::Reach(reach) => Ok(reach),
        Finding::Detached => Err(io::Error::other(format!(
            "another program keeps detaching {name}"
        ))),
    }
}
