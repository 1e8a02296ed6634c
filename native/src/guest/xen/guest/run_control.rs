//! Pauses, resumes, monitors and reboots the guest.

use std::os::fd::AsFd;
use std::time::{Instant, SystemTime};

use super::Guest;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::exit;
use crate::guest::xen::device_model::with_heartbeat;
use crate::guest::xen::error::XenError;
use crate::guest::xen::instance::Instance;
use crate::guest::xen::vcpus::Ending;
use crate::guest::{GuestEvent, GuestTime, RunControl, RunState, Start};
use crate::limits::{QEMU_EXIT_GRACE, XEN_POLL_INTERVAL};

impl RunControl for Guest {
    fn pause(&mut self) -> Result<(), GuestError> {
        self.should_run = false;
        self.stop_vcpus()?;
        self.instance.qemu.monitor.stop()?;
        self.collect_events();
        Ok(())
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        self.should_run = true;
        self.instance.qemu.console_input.open();
        self.run()
    }

    fn reset(&mut self) -> Result<(), GuestError> {
        self.instance.vcpus.reset();
        self.is_ending_reported = false;
        self.collect_events();
        Ok(())
    }

    fn needs_restart(&self) -> bool {
        self.instance.vcpus.ending() == Some(Ending::Reboot)
    }

    fn restart(&mut self, on_wait: &mut dyn FnMut()) -> Result<(), GuestError> {
        // Complete the disk requests, so that none of them overtakes a request of the next boot.
        self.stop_vcpus()?;
        let monitor = &mut self.instance.qemu.monitor;
        with_heartbeat(on_wait, move || monitor.stop())?;
        let was_tracked = self.instance.is_tracked;
        self.instance.destroy(on_wait);
        self.instance = Instance::create(
            &self.spec,
            &self.layout,
            Start::Cold,
            &self.services,
            on_wait,
        )?;
        self.is_ending_reported = false;
        self.postponement.end();
        if was_tracked {
            self.start_dirty_log()?;
            self.is_all_dirty = true;
        }
        // The reboot is not a checkpoint pause, and the new clocks start from the host's.
        self.pauses.end();
        self.pauses.lag = std::time::Duration::ZERO;
        if self.should_run { self.run() } else { Ok(()) }
    }

    fn press_power_button(&mut self) -> Result<(), GuestError> {
        // PV drivers could take a shutdown request instead, but would then ignore suspend requests.
        (self.instance.domain.press_power_button())
            .map_err(call("pressing the Xen domain's power button"))
    }

    fn run_state(&mut self) -> Result<RunState, GuestError> {
        (self.instance.qemu.monitor).execute("query-status", &serde_json::Value::Null)?;
        self.observe()?;
        Ok(RunState::Healthy)
    }

    fn send_probe(&mut self) -> Result<(), GuestError> {
        (self.instance.domain.state()).map_err(call("querying the Xen domain"))?;
        Ok(self.instance.qemu.monitor.send_probe()?)
    }

    fn probe_answered(&mut self) -> Result<bool, GuestError> {
        Ok(self.instance.qemu.monitor.probe_answered()?)
    }

    fn pump_events(&mut self) -> Result<(), GuestError> {
        self.instance.qemu.monitor.pump()?;
        let now = Instant::now();
        if now < self.poll_due {
            self.collect_events();
            return Ok(());
        }
        self.poll_due = now + XEN_POLL_INTERVAL;
        self.instance.replica.release();
        self.observe()?;
        let instance = &mut self.instance;
        // A kept mapping would hold on to memory that a balloon driver returns.
        (instance.capture).set_stable_size(instance.vcpus.stable_size());
        // The guest may have followed a pending suspend request when the role no longer wants a save.
        if self.should_run && instance.vcpus.is_stopped() && !self.postponement.expects_attempt(now)
        {
            self.run()?;
        }
        Ok(())
    }

    fn next_event(&mut self) -> Option<GuestEvent> {
        self.events.pop_front()
    }

    fn exit_error(&mut self) -> GuestError {
        let qemu = &mut self.instance.qemu;
        if exit::is_signalled_within(qemu.pidfd.as_fd(), QEMU_EXIT_GRACE) {
            return exit::reap(&mut qemu.child, &qemu.log);
        }
        self.end();
        let name = self.spec.xen.as_ref().map(|xen| xen.domain.clone());
        XenError::Destroyed(name.unwrap_or_default()).into()
    }

    fn time(&self) -> Option<GuestTime> {
        Some(self.pauses.time())
    }

    fn stopped_at(&self) -> Option<SystemTime> {
        self.pauses.stopped_at()
    }
}

impl Guest {
    /// Stops the vCPUs without the guest's knowledge, and lets its disk requests complete.
    pub(super) fn stop_vcpus(&mut self) -> Result<(), GuestError> {
        self.services.disks.drain(true);
        self.pauses.begin();
        let Instance {
            vcpus,
            domain,
            qemu,
            ..
        } = &mut self.instance;
        vcpus.force_stop(domain, &mut |since| qemu.monitor.should_wait(since))
    }

    /// Starts QEMU's devices and then the vCPUs, unless the domain has ended.
    pub(super) fn run(&mut self) -> Result<(), GuestError> {
        self.services.disks.drain(false);
        let instance = &mut self.instance;
        if instance.vcpus.ending().is_some() {
            return Ok(());
        }
        if !instance.qemu.monitor.should_run() {
            // QEMU refuses to continue after a power-off.
            instance.qemu.monitor.pump()?;
            self.collect_events();
            if self.is_ending_reported {
                return Ok(());
            }
        }
        let instance = &mut self.instance;
        instance.qemu.monitor.cont_and_wait()?;
        // Take the time first, because the guest may run before the hypercall returns.
        self.events.extend(self.pauses.end());
        instance.vcpus.resume(&instance.domain)
    }

    /// Asks Xen and QEMU what the guest has done.
    pub(super) fn observe(&mut self) -> Result<(), GuestError> {
        self.instance.vcpus.observe(&self.instance.domain)?;
        self.collect_events();
        Ok(())
    }

    /// Queues the event for the end of the domain, once.
    ///
    /// Xen keeps only the first reason for a shutdown. It therefore drops a reset or a power-off that races with the suspend for a
    /// checkpoint. QEMU handles both for Xen, and reports them too.
    pub(super) fn collect_events(&mut self) {
        let Instance { vcpus, qemu, .. } = &mut self.instance;
        while let Some(event) = qemu.monitor.next_event() {
            match event {
                GuestEvent::PoweredOff => vcpus.end(Ending::PowerOff),
                GuestEvent::Reset => vcpus.end(Ending::Reboot),
                _ => {}
            }
        }
        if let Some(ending) = vcpus.ending()
            && !std::mem::replace(&mut self.is_ending_reported, true)
        {
            self.events.push_back(match ending {
                Ending::PowerOff => GuestEvent::PoweredOff,
                Ending::Reboot => GuestEvent::Reset,
                Ending::Crash => GuestEvent::Panicked,
            });
        }
    }
}
