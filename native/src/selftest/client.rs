//! A UDP client of the guest. Each reply repeats the stamp of the previous one, so the client notices any rollback of a state
//! that it has seen.

use std::io::{self, ErrorKind};
use std::net::UdpSocket;
use std::process::Command;
use std::time::{Duration, Instant};

use kemari_selftest_guest::{Load, MESSAGE_BYTES, PORT, PageWrites, Request, Status};

use super::results::{Blame, Check, Outcome};
use super::wait::GUEST_TIMEOUT;
use crate::spec::Interface;

/// These addresses exist only in the test's network namespace.
const CLIENT: &str = "192.0.2.1";
const GUEST: &str = "192.0.2.2";
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(250);

/// Creates the bridge of the guest's `interface` in the current network namespace.
pub(super) fn create_network(interface: &Interface) -> io::Result<()> {
    let (bridge, mac) = (interface.bridge.as_deref().unwrap_or("br0"), &interface.mac);
    for arguments in [
        "link set lo up".to_owned(),
        // Otherwise the bridge inherits a port's address, which changes when an engine dies.
        format!("link add {bridge} address 02:00:00:00:00:01 type bridge forward_delay 0"),
        format!("link set {bridge} up"),
        format!("address add {CLIENT}/24 dev {bridge}"),
        // The guest does not answer ARP requests.
        format!("neighbour add {GUEST} lladdr {mac} dev {bridge} nud permanent"),
    ] {
        let why = match Command::new("ip").args(arguments.split(' ')).output() {
            Ok(output) if output.status.success() => continue,
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        return Err(io::Error::other(format!(
            "failed to run ip {arguments} ({why}): install iproute2, and load the kernel module bridge"
        )));
    }
    Ok(())
}

pub(super) struct Client {
    socket: UdpSocket,
    request: Request,
    /// The stamp in the last reply.
    stamp: u32,
}

impl Client {
    pub(super) fn open() -> io::Result<Self> {
        let socket = UdpSocket::bind((CLIENT, 0))?;
        socket.connect((GUEST, PORT))?;
        socket.set_read_timeout(Some(RETRANSMIT_INTERVAL))?;
        let request = Request {
            sequence: 0,
            load: Load::Idle,
            pages: PageWrites::default(),
        };
        Ok(Self {
            socket,
            request,
            stamp: 0,
        })
    }

    /// Sends the next request. The previous one must have its reply.
    pub(super) fn send(&mut self, load: Load, check: Check) -> Outcome {
        self.send_with(load, PageWrites::default(), check)
    }

    fn send_with(&mut self, load: Load, pages: PageWrites, check: Check) -> Outcome {
        self.request = Request {
            sequence: self.request.sequence + 1,
            load,
            pages,
        };
        self.transmit(check)
    }

    /// The number of the last request.
    pub(super) fn sequence(&self) -> u32 {
        self.request.sequence
    }

    /// Makes the otherwise idle guest write `pages`, and waits for its reply.
    pub(super) fn write_pages(&mut self, pages: PageWrites, check: Check) -> Outcome {
        self.send_with(Load::Idle, pages, check)?;
        self.receive(check).map(drop)
    }

    fn transmit(&self, check: Check) -> Outcome {
        (self.socket.send(&self.request.encode()).map(drop)).blame(check)
    }

    /// Waits briefly for the reply. Without one, sends the request again.
    pub(super) fn poll(&mut self, check: Check) -> Outcome<Option<Status>> {
        let mut message = [0; MESSAGE_BYTES];
        let sequence = self.request.sequence;
        let status = loop {
            match self.socket.recv(&mut message) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return self.transmit(check).map(|()| None);
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // A failover and a retransmission can repeat an earlier reply.
                received => match Request::decode_reply(&message[..received.blame(check)?]) {
                    Some((answered, status)) if answered == sequence => break status,
                    _ => {}
                },
            }
        };
        if (status.sequence, status.previous_stamp) != (sequence, self.stamp) {
            let detail = format!("the guest has forgotten its reply {}", sequence - 1);
            return Err(check.failure(detail));
        }
        self.stamp = status.stamp;
        Ok(Some(status))
    }

    pub(super) fn receive(&mut self, check: Check) -> Outcome<Status> {
        let started = Instant::now();
        while started.elapsed() < GUEST_TIMEOUT {
            if let Some(status) = self.poll(check)? {
                return Ok(status);
            }
        }
        let sequence = self.request.sequence;
        Err(check.failure(format!("the guest did not answer request {sequence}")))
    }

    pub(super) fn exchange(&mut self, load: Load, check: Check) -> Outcome<Status> {
        self.send(load, check)?;
        self.receive(check)
    }
}
