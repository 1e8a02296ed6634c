//! Saves and loads the state of the vCPUs and the devices.
//!
//! ```text
//!  suspend the domain ─► QEMU stops and blocks at the gate ─► Xen's context, RAM ─► QEMU runs again ─► resume the domain
//! ```

use std::io;
use std::time::{Duration, Instant};

use super::Guest;
use super::pauses::unix_time;
use crate::disk::Disks;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::monitor::vnc;
use crate::guest::xen::instance::Instance;
use crate::guest::xen::saved_state::{Resumption, SavedState};
use crate::guest::xen::vcpus::{Ending, Kind};
use crate::guest::{AfterSave, CapturedAt, Devices, GuestEvent, SaveReadiness, Suspend};
use crate::limits::{DEVICE_STATE_MAX_BYTES, QMP_TIMEOUT};
use crate::sys::xen::Domain;

/// Poll interval while an abandoned save finishes.
const SAVE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The last saved state. Its buffers are allocated in advance.
#[derive(Debug)]
pub(super) struct Save {
    resumption: Resumption,
    context: Vec<u8>,
    context_bytes: usize,
    qemu: Vec<u8>,
    qemu_bytes: usize,
}

impl Save {
    pub(super) fn new(domain: &Domain) -> Result<Self, GuestError> {
        let capacity = domain
            .save_capacity()
            .map_err(call("reading the vCPUs from Xen"))?;
        Ok(Self {
            resumption: Resumption::Boot,
            // The context grows when the guest starts vCPUs and enables CPU features.
            context: vec![0; 2 * capacity],
            context_bytes: 0,
            qemu: vec![0; DEVICE_STATE_MAX_BYTES],
            qemu_bytes: 0,
        })
    }

    fn read_context(&mut self, domain: &Domain) -> io::Result<()> {
        self.context_bytes = match domain.save(&mut self.context) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                self.context.resize(domain.save_capacity()?, 0);
                domain.save(&mut self.context)?
            }
            saved => saved?,
        };
        Ok(())
    }
}

impl Devices for Guest {
    type Disks = Disks;

    fn disks(&self) -> &Disks {
        &self.services.disks
    }

    fn delays_save(&self) -> bool {
        self.postponement.lasts(Instant::now())
    }

    fn prepare_save(&mut self, on_wait: &mut dyn FnMut()) -> Result<SaveReadiness, GuestError> {
        let began = Instant::now();
        self.stop_for_save(on_wait)?;
        let vcpus = &self.instance.vcpus;
        let is_ready = match vcpus.ending() {
            // The replica keeps the state from before the reboot, until the new domain can be saved.
            Some(ending) => ending != Ending::Reboot,
            None => vcpus.resumption() != Resumption::Boot,
        };
        if is_ready {
            self.postponement.end();
            self.events.push_back(GuestEvent::Stopped(unix_time()));
            return Ok(SaveReadiness::Ready(began.elapsed()));
        }
        if vcpus.ending().is_some() {
            // The time until the new domain exists does not count against the guest.
            self.postponement.end();
        }
        // A guest that is paused until the next checkpoint must run too. It would otherwise never get ready.
        self.run()?;
        self.postponement.extend(began, Instant::now())?;
        Ok(SaveReadiness::Postponed)
    }

    fn suspend(&self) -> Option<Suspend> {
        Some(self.instance.vcpus.method())
    }

    fn stop_and_save(&mut self, after: AfterSave) -> Result<(), GuestError> {
        self.should_run &= after == AfterSave::Resume;
        self.stop_vcpus()?;
        let after = if self.should_run {
            after
        } else {
            AfterSave::StayPaused
        };
        let qemu = &mut self.instance.qemu;
        qemu.gate.shut().map_err(call("fcntl(F_SETPIPE_SZ)"))?;
        qemu.monitor.stop_and_save(after, &qemu.gate)?;
        self.collect_events();
        self.save.resumption = self.instance.vcpus.resumption();
        // QEMU raises no more interrupts, so the context is final.
        (self.save.read_context(&self.instance.domain)).map_err(call("reading the vCPUs from Xen"))
    }

    /// Unlike under KVM, this waits for QEMU's reply. Xen fails I/O requests until QEMU has started again.
    fn end_capture(&mut self) -> Result<(), GuestError> {
        let qemu = &mut self.instance.qemu;
        qemu.gate.verify_and_open(qemu.child.id())?;
        let read = qemu.gate.read(&mut self.save.qemu, QMP_TIMEOUT);
        self.save.qemu_bytes = read.map_err(call("reading the guest's device state"))?;
        qemu.monitor.finish_save(None)?;
        self.instance.capture.take_failure()?;
        if self.should_run {
            self.run()?;
        }
        self.instance.capture.release_fresh();
        Ok(())
    }

    fn read_device_state(&mut self, into: &mut [u8]) -> Result<usize, GuestError> {
        let save = &self.save;
        let state = SavedState {
            resumption: save.resumption,
            context: &save.context[..save.context_bytes],
            qemu: &save.qemu[..save.qemu_bytes],
        };
        (state.write(self.instance.capture.populated(), into))
            .map_err(call("storing the guest's device state"))
    }

    fn confirm_state(&mut self) -> Result<(), GuestError> {
        Ok(())
    }

    fn abort_save(&mut self) -> Result<(), GuestError> {
        let qemu = &mut self.instance.qemu;
        qemu.gate.open().map_err(call("fcntl(F_SETPIPE_SZ)"))?;
        let deadline = Instant::now() + QMP_TIMEOUT;
        loop {
            let is_saving = qemu.monitor.awaits_save()?;
            qemu.gate
                .empty()
                .map_err(call("reading the guest's device state"))?;
            if !is_saving {
                break;
            }
            if Instant::now() >= deadline {
                let error = io::ErrorKind::TimedOut.into();
                return Err(call("waiting for QEMU to finish an abandoned save")(error));
            }
            self.services.alive.beat();
            std::thread::sleep(SAVE_POLL_INTERVAL);
        }
        self.observe()?;
        if self.should_run { self.run() } else { Ok(()) }
    }

    fn load(&mut self, device_state: &[u8], captured: CapturedAt) -> Result<(), GuestError> {
        let (state, populated) = SavedState::parse(device_state, self.layout.pages())?;
        let Instance {
            qemu,
            replica,
            vcpus,
            domain,
            ..
        } = &mut self.instance;
        let incoming = qemu.incoming.take().ok_or(GuestError::Load {
            output: "QEMU is not waiting for incoming state".to_owned(),
        })?;
        vcpus.load(state.resumption);
        match state.resumption {
            Resumption::Boot => return Ok(()),
            Resumption::Transparent => self.pauses.lag = captured.lag + captured.at.elapsed(),
            Resumption::Cooperative => {}
        }
        (replica.attach(domain, &self.layout, &populated))
            .map_err(call("restoring the guest's memory map"))?;
        domain
            .load(state.context)
            .map_err(call("loading the vCPUs into Xen (see xl dmesg)"))?;
        incoming.load(&mut qemu.monitor, state.qemu, &qemu.log)
    }

    fn discard_port_input(&self) {
        self.instance.qemu.console_input.close();
        if let Some(port) = &self.services.agent {
            port.discard_input();
        }
    }

    fn start_vnc(&mut self) {
        if let Some(vnc) = self.spec.machine.vnc {
            let password = self.spec.vnc_password.as_ref();
            vnc::start(&mut self.instance.qemu.monitor, vnc, password);
        }
    }
}

impl Guest {
    /// Stops the guest in the way that its kind needs, if that is possible now.
    fn stop_for_save(&mut self, on_wait: &mut dyn FnMut()) -> Result<(), GuestError> {
        // A guest without PV drivers is checked after the stop, because it can start them at any time.
        if self.instance.vcpus.kind() != Kind::Plain {
            self.observe()?;
        }
        let vcpus = &self.instance.vcpus;
        match vcpus.kind() {
            _ if vcpus.ending().is_some() || vcpus.resumption() != Resumption::Boot => {}
            Kind::Plain => self.stop_vcpus()?,
            Kind::Paravirtual if vcpus.may_take_requests() => {
                self.run()?;
                self.services.disks.drain(true);
                self.pauses.begin();
                (self.instance.vcpus).request_suspend(&self.instance.domain, on_wait)?;
            }
            Kind::Loader | Kind::Paravirtual => {}
        }
        self.instance.qemu.monitor.pump()?;
        self.collect_events();
        Ok(())
    }
}
