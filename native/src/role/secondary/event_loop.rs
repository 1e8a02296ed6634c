//! The secondary's event loop on a real host.

use std::os::fd::AsFd;
use std::time::Duration;

use rustix::event::PollFlags;

use super::super::cpu_latency::CpuLatency;
use super::super::{Engine, Fatal, Next, Ready};
use super::role_reversal::Tracking;
use super::{Secondary, StepOutcome};
use crate::disk::{DiskServer, ServedRole};
use crate::guest::Devices;
use crate::host::{self, Host, link_flags};
use crate::limits::HEARTBEAT;
use crate::link::Link;

impl Secondary<Host> {
    /// Runs until promoted or stopped.
    ///
    /// # Errors
    /// [`Fatal`] if QEMU is lost.
    pub fn run(self, engine: &mut Engine<Host>) -> Result<Next<Host>, Fatal> {
        let mut secondary = Box::new(self);
        let mut cpu_latency = CpuLatency::new(engine.spec.limits.wake_latency_us, engine.now());
        let disks = secondary.guest.disks();
        let disk_server = disks.start_server(&engine.spec.runtime_dir, ServedRole::Secondary);
        loop {
            let ready = secondary.wait(engine)?;
            if (disk_server.as_ref()).is_some_and(DiskServer::take_open_request)
                && secondary.replica.is_complete()
            {
                secondary.guest.disks().open_replicas();
            }
            match secondary.step(engine, ready)? {
                StepOutcome::Stay(same) => secondary = same,
                StepOutcome::Leave(next) => return Ok(next),
            }
            let now = engine.now();
            cpu_latency.set_max(engine.spec.limits.wake_latency_us, now);
            cpu_latency.sample(secondary.replica.epoch, now);
        }
    }

    fn wait(&self, engine: &Engine<Host>) -> Result<Ready, Fatal> {
        let link = self.link.as_ref().map(|connection| &connection.link);
        let wants_write = link.is_some_and(Link::wants_write);
        let wake = &engine.ports.wake;
        let [link, commands, inbound, guest_exited] = host::wait(
            wake,
            [
                (link.map(AsFd::as_fd), link_flags(wants_write)),
                (Some(wake.as_fd()), PollFlags::IN),
                (Some(engine.egress.as_fd()), PollFlags::IN),
                (Some(self.guest.pidfd()), PollFlags::IN),
            ],
            self.poll_timeout(engine),
        )?;
        if commands {
            wake.clear();
        }
        Ok(Ready {
            link,
            inbound,
            commands,
            guest_exited,
            ..Ready::default()
        })
    }

    fn poll_timeout(&self, engine: &Engine<Host>) -> Duration {
        if matches!(self.tracking, Tracking::Beginning { .. }) {
            return Duration::ZERO;
        }
        let now = engine.now();
        let until_silence = self
            .ingress_buffer
            .time_until_start(now)
            .filter(|_| self.replica.is_complete());
        let until_look = (self.link.as_ref())
            .map(|connection| connection.link.next_check().saturating_duration_since(now));
        [until_silence, until_look]
            .into_iter()
            .flatten()
            .fold(HEARTBEAT, Duration::min)
    }
}
