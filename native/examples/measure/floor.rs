//! Measures the lower bound of a checkpoint pause. Whenever the guest sends packets, the engine's QMP client pauses it,
//! saves the device state and resumes it. RAM is not scanned, copied or sent.

use std::io::{BufRead, stdin};
use std::os::fd::AsFd;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use kemari_engine::guest::dirty::choice;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{Network, Platform, RunControl, Start, accel};
use kemari_engine::limits::{DEVICE_STATE_MAX_BYTES, PACKET_MAX_BYTES, PACKETS_PER_TURN};
use kemari_engine::network;
use kemari_engine::release::{Device, HostDevice};
use kemari_engine::selftest::floor;
use kemari_engine::spec::Spec;
use kemari_engine::support::alive::Alive;
use kemari_engine::support::wake::Wake;
use rustix::event::{PollFd, PollFlags, poll};

use super::{Outcome, Times};

/// A networked guest whose output is delayed only by the pause.
pub struct Floor {
    guest: Guest,
    tap: HostDevice,
    packet: Vec<u8>,
    outputs: Vec<Vec<u8>>,
    state: Vec<u8>,
    times: Times,
}

impl Floor {
    /// Starts the guest.
    pub fn begin(spec: &Path) -> Outcome<Self> {
        let spec = Spec::read(spec)?;
        let accel = accel::choose(spec.machine.accel)?;
        let platform = Platform {
            tracker: choice::choose(spec.machine.tracker, accel.accel, spec.machine.ram_bytes())?,
            accel,
            marks: Vec::new(),
            alive: Alive::default(),
        };
        let (ports, _) = network::open(&spec.machine.interfaces[..1], &spec.runtime_dir)?;
        let tap = HostDevice {
            ports,
            agent: Rc::default(),
        };
        let mut guest = Guest::start(&spec, &platform, Start::Cold, Wake::new()?)?;
        guest.resume()?;
        Ok(Self {
            guest,
            tap,
            packet: vec![0; PACKET_MAX_BYTES],
            outputs: Vec::new(),
            state: vec![0; DEVICE_STATE_MAX_BYTES],
            times: Times::default(),
        })
    }

    /// Runs the guest until standard input closes. For each input line, prints the timings since the previous line.
    pub fn run(mut self) -> Outcome<()> {
        let input = stdin();
        loop {
            let [from_stdin, from_network, from_guest, from_qmp] = self.wait(&input)?;
            if from_network {
                self.take_inputs()?;
            }
            if from_guest {
                self.take_outputs()?;
            }
            if from_qmp {
                self.guest.pump_events()?;
            }
            if from_stdin {
                let mut line = String::new();
                if input.lock().read_line(&mut line)? == 0 {
                    return Ok(());
                }
                std::mem::take(&mut self.times).print();
            }
        }
    }

    fn wait(&self, input: &impl AsFd) -> Outcome<[bool; 4]> {
        let net = self.guest.net();
        let mut polled = [
            PollFd::new(input, PollFlags::IN),
            PollFd::new(&self.tap, PollFlags::IN),
            PollFd::new(&net, PollFlags::IN),
            PollFd::new(&self.guest.monitor, PollFlags::IN),
        ];
        poll(&mut polled, None)?;
        Ok(polled.map(|descriptor| !descriptor.revents().is_empty()))
    }

    fn take_inputs(&mut self) -> Outcome<()> {
        for _ in 0..PACKETS_PER_TURN {
            self.tap
                .set_offloads(&|interface| self.guest.offloads(interface))?;
            let Some(length) = Device::receive(&self.tap, &mut self.packet)? else {
                break;
            };
            self.guest.deliver(&self.packet[..length])?;
        }
        Ok(())
    }

    fn take_outputs(&mut self) -> Outcome<()> {
        while let Some(length) = self.guest.receive(&mut self.packet)? {
            self.outputs.push(self.packet[..length].to_vec());
        }
        if !self.outputs.is_empty() {
            self.pause()?;
        }
        for output in self.outputs.drain(..) {
            self.tap.send(&output)?;
        }
        Ok(())
    }

    fn pause(&mut self) -> Outcome<()> {
        if let Some(parts) = floor::pause(&mut self.guest, &mut self.state)? {
            self.times.whole_us.push(us(parts.iter().sum()));
            for (name, part) in ["stop", "save", "cont"].into_iter().zip(parts) {
                self.times.parts_us.entry(name).or_default().push(us(part));
            }
        }
        Ok(())
    }
}

fn us(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}
