//! The primary's event loop on a real host.

use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::PollFlags;

use super::super::cpu_latency::CpuLatency;
use super::initial_sync::InitialSync;
use super::pause::EpochBound;
use super::{Engine, Fatal, Mode, Next, Ports, Primary, Ready};
use crate::disk::{ServedRole, Storage};
use crate::guest::qemu::qmp::QmpError;
use crate::guest::{Devices, GuestError, RunControl, Vm};
use crate::host::{self, Host, link_flags};
use crate::limits::{HEARTBEAT, QEMU_EXIT_GRACE};
use crate::link::Link;
use crate::sys::affinity::CpuIsolation;

impl Primary<Host> {
    /// Runs until demoted or stopped.
    ///
    /// # Errors
    /// [`Fatal`] if the guest is lost.
    pub fn run(mut self, engine: &mut Engine<Host>) -> Result<Next<Host>, Fatal> {
        let outcome = self.event_loop(engine);
        engine.ports.agent.borrow_mut().close();
        engine.handle_memory();
        let fatal = match outcome {
            Ok(next @ Next::Replica(_)) => {
                // QEMU takes about 100 ms to exit. Reap it in the background, because the new primary is waiting for
                // this replica.
                self.guest.end();
                thread::spawn(move || drop(self));
                return Ok(next);
            }
            Ok(next) => return Ok(next),
            // An I/O error is often seen before QEMU's exit. Prefer the exit reason, which is more informative.
            Err(Fatal::Guest(error))
                if matches!(error, GuestError::Qmp(QmpError::Closed))
                    || self.guest.exits_within(QEMU_EXIT_GRACE) =>
            {
                self.guest.exit_error().into()
            }
            Err(fatal) => fatal,
        };
        engine.failed_guest = Some(Box::new(self));
        Err(fatal)
    }

    fn event_loop(&mut self, engine: &mut Engine<Host>) -> Result<Next<Host>, Fatal> {
        let mut cpu_latency = CpuLatency::new(engine.spec.limits.wake_latency_us, Instant::now());
        let mut apart = None;
        let disks = self.guest.disks();
        let _disk_server = disks.start_server(&engine.spec.runtime_dir, ServedRole::Primary);
        loop {
            self.update_agent(engine)?;
            let ready = self.wait(engine)?;
            if let Some(next) = self.step(engine, ready)? {
                return Ok(next);
            }
            let now = Instant::now();
            cpu_latency.set_max(engine.spec.limits.wake_latency_us, now);
            match cpu_latency.sample(engine.statistics.checkpoints(), now) {
                Some(true) => apart = self.separate_cpus(engine),
                Some(false) => drop(apart.take()),
                None => {}
            }
        }
    }

    /// Keeps QEMU and this thread on separate CPUs, because both work on a checkpoint in parallel. With few CPUs, the
    /// scheduler queues a woken thread behind its waker even if another CPU is idle.
    fn separate_cpus(&self, engine: &Engine<Host>) -> Option<CpuIsolation> {
        let apart = CpuIsolation::keep(self.guest.pid(), u32::from(engine.spec.machine.vcpus));
        tracing::debug!(?apart, "CPU placement");
        apart.unwrap_or_else(|error| {
            tracing::info!(%error, "failed to place QEMU and the engine on separate CPUs");
            None
        })
    }

    /// Waits for an event or the next deadline.
    fn wait(&self, engine: &Engine<Host>) -> Result<Ready, Fatal> {
        if let Some(until) = self.forwarding_until {
            return self.wait_forwarding(engine, until);
        }
        let now = Instant::now();
        self.poll(
            engine,
            self.next_deadline(now).saturating_duration_since(now),
        )
    }

    fn poll(&self, engine: &Engine<Host>, timeout: Duration) -> Result<Ready, Fatal> {
        let wants_write = self.peer.link().is_some_and(Link::wants_write);
        // While the output buffer is full, packets stay in the guest's socket.
        let net = (!self.output.buffer().is_full()).then(|| self.guest.net());
        let inbound = (!self.ingress.is_blocked()).then(|| engine.egress.as_fd());
        let wake = &engine.ports.wake;
        let mut agent = engine.ports.agent.borrow_mut();
        let [client, port] = agent.interests(self.agent_port());
        let [
            link,
            guest,
            inbound,
            commands,
            guest_events,
            guest_exited,
            client,
            port,
        ] = host::wait(
            wake,
            [
                (self.peer.link().map(AsFd::as_fd), link_flags(wants_write)),
                (net, PollFlags::IN),
                (inbound, PollFlags::IN),
                (Some(wake.as_fd()), PollFlags::IN),
                (Some(self.guest.monitor.as_fd()), PollFlags::IN),
                (Some(self.guest.pidfd()), PollFlags::IN),
                client,
                port,
            ],
            timeout,
        )?;
        if client || port {
            agent.serve(self.agent_port());
        }
        if commands {
            wake.clear();
        }
        Ok(Ready {
            link,
            guest,
            inbound,
            commands,
            guest_events,
            guest_exited,
        })
    }

    fn wait_forwarding(&self, engine: &Engine<Host>, until: Instant) -> Result<Ready, Fatal> {
        let wants_write = self.peer.link().is_some_and(Link::wants_write);
        // Leave the wake-up pending for the next role.
        let wake = &engine.ports.wake;
        let [link, inbound, commands] = host::wait(
            wake,
            [
                (self.peer.link().map(AsFd::as_fd), link_flags(wants_write)),
                (Some(engine.egress.as_fd()), PollFlags::IN),
                (Some(wake.as_fd()), PollFlags::IN),
            ],
            self.peer
                .link()
                .map_or(until, |link| until.min(link.next_check()))
                .saturating_duration_since(Instant::now()),
        )?;
        Ok(Ready {
            link,
            inbound,
            commands,
            ..Ready::default()
        })
    }
}

impl<P: Ports> Primary<P> {
    /// The earliest time at which the event loop has work without an event.
    pub(crate) fn next_deadline(&self, now: Instant) -> Instant {
        let mut deadline = now + HEARTBEAT;
        if let Some(due) = self.ingress.next_poll(now) {
            deadline = deadline.min(due);
        }
        let is_link_free = self
            .peer
            .link()
            .is_some_and(|link| link.outgoing.is_empty());
        if !self.output.is_writing_back()
            && !self.guest.disks().are_failing()
            && is_link_free
            && let Some(next) =
                (self.initial_sync.as_ref()).and_then(|initial_sync| initial_sync.next(now))
        {
            deadline = deadline.min(next);
        }
        if let Some(due) = self
            .initial_sync
            .as_ref()
            .and_then(InitialSync::throttle_due)
        {
            deadline = deadline.min(due);
        }
        if let Some(due) = self.checkpoint_due() {
            deadline = deadline.min(due);
        }
        if let Some(bound) = self.epoch_bound() {
            let age = match bound {
                EpochBound::Checkpoint => self.policy.full_at(),
                EpochBound::Link => None,
            };
            let bounds = [self.scan_due(), age];
            deadline = bounds.into_iter().flatten().fold(deadline, Instant::min);
        }
        // A demotion cannot advance until the disk write-back completes.
        if let Some(demotion) = &self.demotion
            && !matches!(self.output.mode(), Mode::EnteringSolo(_))
        {
            deadline = deadline.min(demotion.due());
        }
        if let Some(link) = self.peer.link() {
            deadline = deadline.min(link.next_check());
        }
        deadline
    }
}
