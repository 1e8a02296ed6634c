//! Opens ports as the engine does, and checks which frames pass between them.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::process::Command;

use kemari_engine::network::{self, Cleanup, Port, Watch};
use kemari_engine::support::interfaces::Interfaces;
use kemari_engine::sys::interface::Tap;
use serde_json::{Value, json};

use crate::common::{GUEST_MACS, Lab, eventually};

pub type Mac = [u8; 6];
pub type Frame = Vec<u8>;

pub const GUEST: Mac = GUEST_MACS[0];
pub const PEER: Mac = [2, 0, 0, 0, 0, 7];
pub const STRANGER: Mac = [2, 0, 0, 0, 0, 8];
pub const BROADCAST: Mac = [0xff; 6];
pub const UDP: u8 = 17;
pub const TCP: u8 = 6;
/// An Ethernet type for experiments.
const OTHER_TYPE: u16 = 0x88b5;
/// Ends each frame of a test, which distinguishes it from the kernel's own.
const MARK: &[u8] = b"a frame of a test, and long enough";
const HEADER: [u8; 10] = [0; 10];

/// Runs a command line and returns its output.
pub fn run(line: &str) -> String {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().expect("a program"));
    let output = (command.args(words).output()).unwrap_or_else(|error| panic!("{line}: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{line}: {errors}");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// An open port of a guest that does not exist.
pub struct TestPort {
    ports: Interfaces<Port>,
    _cleanup: Cleanup,
}

impl TestPort {
    pub fn try_open(lab: &Lab, name: &str, bridge: Option<&str>, port: &Value) -> io::Result<Self> {
        // The bridge would drop the IP packets of these tests, which have no checksums.
        for family in ["ip", "ip6"] {
            let _ = fs::write(
                format!("/proc/sys/net/bridge/bridge-nf-call-{family}tables"),
                "0",
            );
        }
        let mac = if name == "guest" {
            "52:54:00:6b:00:01"
        } else {
            "02:00:00:00:00:07"
        };
        let interface =
            json!({"mac": mac, "model": "virtio", "tap": name, "bridge": bridge, "port": port});
        let folder = tempfile::tempdir_in(lab.folder())?.keep();
        let (ports, cleanup) = network::open(&[serde_json::from_value(interface)?], &folder)?;
        Ok(Self {
            ports,
            _cleanup: cleanup,
        })
    }

    /// The port `guest` has the address [`GUEST`], and every other port has [`PEER`].
    pub fn open(lab: &Lab, name: &str, bridge: Option<&str>, port: &Value) -> Self {
        Self::try_open(lab, name, bridge, port).unwrap_or_else(|error| panic!("{port}: {error}"))
    }

    pub fn port(&self) -> &Port {
        self.ports.first()
    }

    pub fn watch(&self) -> Watch {
        Watch::start(&self.ports).expect("start the watch")
    }

    pub fn send(&self, frame: &[u8]) {
        self.port()
            .send(&[&HEADER, frame].concat())
            .expect("write a frame");
    }

    /// The test frames that have arrived since the last call.
    pub fn receive(&self) -> Vec<Frame> {
        let mut frames = receive_all(self.port().tap());
        frames.retain(|frame| frame.ends_with(MARK));
        frames
    }

    /// Sends `sent` until `to` has received each of `expected`, and fails if it receives any other test frame.
    pub fn assert_delivers(&self, to: &Self, sent: &[Frame], expected: &[Frame]) {
        let mut missing = expected.to_vec();
        eventually(&format!("the frames {expected:02x?}"), || {
            for frame in sent {
                self.send(frame);
            }
            for frame in to.receive() {
                assert!(expected.contains(&frame), "unexpected frame {frame:02x?}");
                missing.retain(|one| *one != frame);
            }
            missing.is_empty().then_some(())
        });
    }

    /// Asserts that only `passed` reaches `to`.
    pub fn assert_filters(&self, to: &Self, passed: &[Frame], dropped: &[Frame]) {
        self.assert_delivers(to, &[dropped, passed].concat(), passed);
    }
}

/// All frames that have arrived since the last call.
pub fn receive_all(tap: &Tap) -> Vec<Frame> {
    let (mut frames, mut buffer) = (Vec::new(), vec![0; 70_000]);
    while let Some(length) = tap.receive(&mut buffer).expect("read a frame") {
        frames.push(buffer[HEADER.len()..length].to_vec());
    }
    frames
}

pub fn ethernet(from: Mac, to: Mac, kind: u16, payload: &[u8]) -> Frame {
    [&to[..], &from, &kind.to_be_bytes(), payload, MARK].concat()
}

/// A frame of no common protocol.
pub fn plain(from: Mac, to: Mac, payload: &[u8]) -> Frame {
    ethernet(from, to, OTHER_TYPE, payload)
}

pub fn tagged(vlan: u16, frame: &[u8]) -> Frame {
    [&frame[..12], &[0x81, 0], &vlan.to_be_bytes(), &frame[12..]].concat()
}

fn octets(address: &str) -> [u8; 4] {
    address.parse::<Ipv4Addr>().expect("an address").octets()
}

pub fn ipv4(from: Mac, to: Mac, source: &str, destination: &str, protocol: u8) -> Frame {
    let start = [0x45, 0, 0, 40, 0, 0, 0, 0, 64, protocol, 0, 0];
    let header = [&start[..], &octets(source), &octets(destination)].concat();
    ethernet(from, to, 0x0800, &header)
}

pub fn ipv6(source: &str, destination: &str, protocol: u8) -> Frame {
    let [source, destination] =
        [source, destination].map(|one| one.parse::<Ipv6Addr>().expect("an address").octets());
    let header = [
        &[0x60, 0, 0, 0, 0, 20, protocol, 64][..],
        &source,
        &destination,
    ]
    .concat();
    ethernet(GUEST, PEER, 0x86dd, &header)
}

/// A request in which `from` claims that `sender` has `address`.
pub fn arp(from: Mac, sender: Mac, address: &str) -> Frame {
    let request = [
        &[0, 1, 8, 0, 6, 4, 0, 1][..],
        &sender,
        &octets(address),
        &[0; 6],
        &[10, 9, 9, 9],
    ];
    ethernet(from, BROADCAST, 0x0806, &request.concat())
}

/// The frame with which QEMU announces `mac` from the guest's interface.
pub fn announcement(mac: Mac) -> Frame {
    let request = [&[0, 1, 8, 0, 6, 4, 0, 3][..], &mac, &[0; 4], &mac, &[0; 4]];
    ethernet(GUEST, BROADCAST, 0x8035, &request.concat())
}
