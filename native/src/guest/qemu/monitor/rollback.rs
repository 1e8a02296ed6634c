//! Stops a follower and loads a device state into it, without waiting for QEMU.

use std::os::fd::{AsFd, BorrowedFd};

use serde_json::{Value, json};

use super::drives::pass;
use super::snapshot_image::{SnapshotImage, TAG};
use super::{Monitor, STOP};
use crate::guest::GuestEvent;
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::qmp::{QmpError, Ticket};
use crate::limits::QMP_TIMEOUT;
use crate::support::deadline::Deadline;

const LOAD: &str = "snapshot-load";
/// The name of the block node and of the job.
const NAME: &str = "rollback";

/// The requests to the QEMU of a follower. Every method takes that QEMU's monitor.
#[derive(Debug)]
pub(crate) struct Rollback {
    image: SnapshotImage,
    /// The incomplete request.
    request: Option<(Request, Deadline)>,
}

#[derive(Debug, Clone, Copy)]
enum Request {
    Stop(Ticket),
    Load,
}

impl Rollback {
    /// Gives QEMU the image from which it loads each state.
    pub(crate) fn prepare(monitor: &mut Monitor) -> Result<Self, GuestError> {
        let image = SnapshotImage::create().map_err(call("creating the snapshot image"))?;
        let set = pass(monitor, "add-fd", &Value::Null, image.as_fd())?["fdset-id"].take();
        let options = json!({
            "driver": "qcow2", "node-name": NAME, "cache": {"no-flush": true},
            "file": {"driver": "file", "filename": format!("/dev/fdset/{set}"), "locking": "off"},
        });
        monitor.execute("blockdev-add", &options)?;
        // Each load asks the guest to announce its addresses. With no round at all, QEMU crashes at the next load.
        monitor.execute("migrate-set-parameters", &json!({"announce-rounds": 1}))?;
        let request = None;
        Ok(Self { image, request })
    }

    /// The connections on which QEMU reports the end of a request.
    pub(crate) fn descriptors(monitor: &Monitor) -> [BorrowedFd<'_>; 2] {
        [monitor.general.as_fd(), monitor.run_control.as_fd()]
    }

    pub(crate) fn request_stop(&mut self, monitor: &mut Monitor) -> Result<(), QmpError> {
        if std::mem::take(&mut monitor.running) {
            let ticket = monitor.run_control.send_unawaited(STOP, &Value::Null)?;
            self.request = Some((Request::Stop(ticket), Deadline::after(QMP_TIMEOUT)));
        }
        Ok(())
    }

    /// Waits for a requested stop.
    pub(crate) fn await_stop(&self, monitor: &mut Monitor) -> Result<(), QmpError> {
        if let Some((Request::Stop(ticket), _)) = self.request {
            monitor.run_control.wait(ticket, STOP)?;
        }
        Ok(())
    }

    /// QEMU resets the devices before it loads their state.
    pub(crate) fn request_load(
        &mut self,
        monitor: &mut Monitor,
        device_state: &[u8],
    ) -> Result<(), QmpError> {
        self.image.set_state(device_state);
        let arguments = json!({"job-id": NAME, "tag": TAG, "vmstate": NAME, "devices": [NAME]});
        monitor.run_control.send_unawaited(LOAD, &arguments)?;
        self.request = Some((Request::Load, Deadline::after(QMP_TIMEOUT)));
        Ok(())
    }

    /// Handles QEMU's messages. Returns whether the last request is complete.
    pub(crate) fn poll(&mut self, monitor: &mut Monitor) -> Result<bool, GuestError> {
        // In this order, the STOP event is read no later than the reply that follows it.
        monitor.run_control.pump()?;
        monitor.general.pump()?;
        while let Some(event) = monitor.next_event() {
            self.handle(monitor, &event)?;
        }
        if monitor.general.is_suspended() {
            return Err(stopped_by_itself("suspended to RAM"));
        }
        let (command, deadline) = match &mut self.request {
            None => return Ok(true),
            Some((Request::Stop(ticket), _)) if monitor.run_control.has_reply(*ticket) => {
                self.request = None;
                return Ok(true);
            }
            Some((Request::Stop(_), deadline)) => (STOP, deadline),
            Some((Request::Load, deadline)) => (LOAD, deadline),
        };
        if deadline.is_over() {
            let waited = QMP_TIMEOUT;
            return Err(QmpError::Timeout { command, waited }.into());
        }
        Ok(false)
    }

    fn handle(&mut self, monitor: &mut Monitor, event: &GuestEvent) -> Result<(), GuestError> {
        match event {
            GuestEvent::Loaded => {
                self.request = None;
                (monitor.run_control).send_unawaited("job-dismiss", &json!({"id": NAME}))?;
                Ok(())
            }
            GuestEvent::LoadFailed => {
                let jobs = monitor.execute("query-jobs", &Value::Null)?;
                let output = jobs[0]["error"].as_str().unwrap_or_default().to_owned();
                Err(GuestError::Load { output })
            }
            GuestEvent::PoweredOff => Err(stopped_by_itself("powered off")),
            GuestEvent::Panicked => Err(stopped_by_itself("panicked")),
            // A rollback cannot bring the device back.
            GuestEvent::Ejected => Err(stopped_by_itself("ejected a device")),
            GuestEvent::Stopped(_) if self.request.is_none() => Err(stopped_by_itself("stopped")),
            GuestEvent::Stopped(_)
            | GuestEvent::Resumed(_)
            | GuestEvent::Reset
            | GuestEvent::Watchdog
            | GuestEvent::CrashLoaded => Ok(()),
        }
    }
}

fn stopped_by_itself(how: &str) -> GuestError {
    GuestError::Follower(format!("its guest has {how}"))
}
