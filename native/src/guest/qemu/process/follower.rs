//! The follower of compare mode, as a second QEMU. It starts like a cold boot that never runs, and `snapshot-load` gives it each
//! device state.

use std::io;
use std::mem;
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::thread;

use rustix::event::epoll;

use super::{Guest, StandbyQemu};
use crate::compare::{Reason, Unmatched};
use crate::disk::{Load, Overlay};
use crate::guest::allocation::{self, Use};
use crate::guest::error::{GuestError, call};
use crate::guest::qemu::monitor::rollback::Rollback;
use crate::guest::qemu::{repair, supplement};
use crate::guest::{CapturedAt, Follower, Memory, Network, RunControl, StartingFollower, Vm};
use crate::limits::PAGE_BYTES;
use crate::spec::{Machine, Spec};
use crate::support::page_set::PageSet;
use crate::support::report;
use crate::wire::Fingerprint;

const LOG: &str = "qemu-follower.log";
/// Pages that one copy restores.
const RESTORE_PAGES: usize = 16;

struct QemuFollower {
    process: Process,
    parts: Parts,
    has_requested_disks: bool,
    scratch: Box<[u8]>,
}

/// What a follower has in addition to its QEMU.
struct Parts {
    rollback: Rollback,
    overlay: Arc<Overlay>,
    /// An epoll instance for the network and the monitors.
    events: OwnedFd,
}

/// Reaps QEMU in the background, because the primary may be waiting for an ack.
struct Process(Option<Guest>);

impl Process {
    fn get(&self) -> &Guest {
        self.0.as_ref().expect("only the drop takes the guest")
    }

    fn get_mut(&mut self) -> &mut Guest {
        self.0.as_mut().expect("only the drop takes the guest")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Some(guest) = self.0.take() {
            guest.end();
            // Without a thread, the drop happens here.
            let _ = thread::Builder::new().spawn(move || drop(guest));
        }
    }
}

impl Drop for Parts {
    /// Releases the NBD workers that wait for room.
    fn drop(&mut self) {
        self.overlay.drain();
    }
}

/// Names the first part of `machine` that a follower could change outside its overlay, or that a rollback would not restore.
fn unsupported_part(machine: &Machine) -> Option<String> {
    let disk = machine.disks.iter().find_map(|disk| match disk.bus {
        bus if bus.is_tpm() => Some("a TPM".to_owned()),
        bus if bus.is_chip() => Some("UEFI variables".to_owned()),
        _ if disk.marks.is_none() => Some(format!("the shared or read-only disk {}", disk.name)),
        _ => None,
    });
    let has_arguments = !machine.qemu_arguments.is_empty();
    disk.or_else(|| has_arguments.then(|| "extra QEMU arguments".to_owned()))
}

impl Guest {
    /// Starts a follower of this waiting QEMU in a background thread. Its fingerprint must equal `wanted`.
    ///
    /// # Errors
    /// The reason why this guest cannot have a follower.
    pub fn start_follower(
        &self,
        spec: &Spec,
        wanted: &Fingerprint,
    ) -> Result<Box<dyn StartingFollower<Self>>, Unmatched> {
        let (spec, wanted) = (self.current_spec(spec), wanted.clone());
        let tracker = (!self.tracks_without_full_capture()).then(|| "tracker=compare".to_owned());
        if let Some(part) = unsupported_part(&spec.machine).or(tracker) {
            let detail = format!("compare mode does not support {part}: set sync_mode=adaptive");
            return Err(Unmatched::because(Reason::Unsupported, detail));
        }
        let (disks, overlay) = self.disks.overlaid_view();
        let (platform, wake) = (self.drives.platform.clone(), self.drives.wake.clone());
        let (bytes, purpose) = (self.ram_file.bytes(), Use::Follower);
        let starting = StandbyQemu::start(wake.clone(), move || {
            let ram = allocation::allocate("kemari-follower", bytes, purpose, &spec)?;
            let mut guest = Self::start_on(ram, LOG, &spec, &platform, purpose, Some(disks), wake)?;
            let found = guest.fingerprint(&spec)?;
            if !found.is_same_build(&wanted) || found.extended != wanted.extended {
                return Err(GuestError::Replaced(found.changes_from(&wanted)));
            }
            guest.console_input.set_muted(true);
            guest.track()?;
            while !guest.track_more()? {}
            let parts = Parts {
                rollback: Rollback::prepare(&mut guest.monitor)?,
                events: watch(&guest).map_err(call("epoll_create"))?,
                overlay,
            };
            Ok((guest, parts))
        });
        Ok(Box::new(starting.map_err(|error| explain(&error))?))
    }
}

fn watch(guest: &Guest) -> io::Result<OwnedFd> {
    let events = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let [general, run_control] = Rollback::descriptors(&guest.monitor);
    for source in [guest.net(), general, run_control] {
        let data = epoll::EventData::new_u64(0);
        epoll::add(&events, source, data, epoll::EventFlags::IN)?;
    }
    Ok(events)
}

fn explain(error: &GuestError) -> Unmatched {
    if matches!(error, GuestError::Memory(_)) {
        let detail = "not enough memory for a second copy of the guest's RAM: free some";
        return Unmatched::because(Reason::Memory, detail);
    }
    let cause = report::chain(error);
    let detail = format!("the follower did not start on the secondary: {cause}");
    Unmatched::because(Reason::Failed, detail)
}

impl StartingFollower<Guest> for StandbyQemu<Parts> {
    fn outcome(&mut self) -> Option<Result<Box<dyn Follower<Guest>>, Unmatched>> {
        Some(match self.try_take()? {
            Ok((guest, parts)) => Ok(Box::new(QemuFollower {
                process: Process(Some(guest)),
                parts,
                has_requested_disks: false,
                scratch: vec![0; RESTORE_PAGES * PAGE_BYTES].into(),
            })),
            Err(error) => Err(explain(&error)),
        })
    }
}

impl Follower<Guest> for QemuFollower {
    fn poll(&mut self) -> Result<bool, GuestError> {
        let guest = self.process.get_mut();
        let is_idle = (self.parts.rollback.poll(&mut guest.monitor)).map_err(|error| {
            // The next follower overwrites the log.
            let (error, printed) = (report::chain(&error), guest.output.last_line());
            GuestError::Follower(format!("{error} (QEMU: {printed})"))
        })?;
        let read_error = self.parts.overlay.read_error();
        read_error.map_or(Ok(is_idle), |error| Err(GuestError::Follower(error)))
    }

    fn request_stop(&mut self) -> Result<(), GuestError> {
        self.parts.overlay.drain();
        Ok((self.parts.rollback).request_stop(&mut self.process.get_mut().monitor)?)
    }

    fn stop(&mut self) -> Result<(), GuestError> {
        self.request_stop()?;
        (self.parts.rollback).await_stop(&mut self.process.get_mut().monitor)?;
        self.poll().map(drop)
    }

    fn request_load(
        &mut self,
        device_state: &[u8],
        captured: CapturedAt,
        disk_limit: Load,
    ) -> Result<(), GuestError> {
        let guest = self.process.get_mut();
        self.parts.overlay.discard(disk_limit);
        guest.clock.reload(captured);
        if let Some(tracker) = &mut guest.tracker {
            // The tracker ages its working set by these calls.
            tracker.begin_pause();
            tracker.end_pause();
        }
        let device_state = supplement::begin_load(guest.clock.page(), device_state)?;
        let device_state = repair::apply(&guest.identity.version, guest.accel, device_state);
        Ok((self.parts.rollback).request_load(&mut guest.monitor, &device_state)?)
    }

    fn collect_dirty(&mut self, pages: &mut PageSet) -> Result<(), GuestError> {
        self.process.get_mut().collect_dirty(pages, &mut || ())
    }

    fn restore(&mut self, replica: &Guest, pages: Range<usize>) {
        let guest = self.process.get_mut();
        for first in pages.clone().step_by(RESTORE_PAGES) {
            let contents = &mut self.scratch[..RESTORE_PAGES.min(pages.end - first) * PAGE_BYTES];
            replica.ram.copy_out(first * PAGE_BYTES, contents);
            guest.ram.copy_in(first * PAGE_BYTES, contents);
            // The tracker compares some pages with their last capture.
            guest.capture(first * PAGE_BYTES, contents);
        }
    }

    fn open_disks(&mut self, replica: &Guest) -> bool {
        let is_open = self.parts.overlay.is_readable();
        if !mem::replace(&mut self.has_requested_disks, !is_open) && !is_open {
            replica.disks.open_replicas();
        }
        is_open
    }

    fn resume(&mut self) -> Result<(), GuestError> {
        let guest = self.process.get_mut();
        supplement::end_load(guest.clock.page());
        Ok(guest.monitor.cont()?)
    }

    fn receive(&self, into: &mut [u8]) -> io::Result<Option<usize>> {
        self.process.get().receive(into)
    }

    fn deliver(&self, packet: &[u8]) -> io::Result<bool> {
        self.process.get().deliver(packet)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.parts.events.as_fd())
    }

    fn replace(mut self: Box<Self>, replica: &mut Guest) -> Result<(), GuestError> {
        let guest = self.process.get_mut();
        guest.vcpus.refresh(&mut guest.monitor)?;
        guest.set_time_catch_up(replica.clock.catch_up_max());
        guest.console_input.set_muted(false);
        self.parts.overlay.attach();
        // The owner of the disks stays. The drop of `self` ends the QEMU that was waiting.
        mem::swap(&mut guest.disks, &mut replica.disks);
        mem::swap(guest, replica);
        Ok(())
    }
}
