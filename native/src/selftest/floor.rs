//! The floor of a checkpoint pause: QEMU stops the guest, saves the device state and resumes. No RAM is scanned or copied.

use std::thread;
use std::time::{Duration, SystemTime};

use kemari_selftest_guest::Load;

use super::results::{Blame, Check, Outcome};
use super::test_guest::TestGuest;
use super::wait;
use crate::control::messages::Quantiles;
use crate::guest::qemu::Guest;
use crate::guest::{AfterSave, Devices, GuestError, GuestEvent, RunControl};
use crate::limits::QMP_TIMEOUT;

/// Pauses the guest once, and times the stop, the save and the resume in the same way as the engine. `state` receives the device
/// state. Returns `None` if the host's clock was stepped back.
///
/// # Errors
/// Fails if QEMU does.
pub fn pause(guest: &mut Guest, state: &mut [u8]) -> Result<Option<[Duration; 3]>, GuestError> {
    // The events of an earlier pause must not count for this one.
    guest.pump_events()?;
    while guest.next_event().is_some() {}
    let paused_at = SystemTime::now();
    guest.stop_and_save(AfterSave::Resume)?;
    let saved_at = SystemTime::now();
    guest.end_capture()?;
    guest.read_device_state(state)?;
    guest.confirm_state()?;
    let stopped_at = event_time(guest, |event| matches!(event, GuestEvent::Stopped(_)))?;
    let resumed_at = event_time(guest, |event| matches!(event, GuestEvent::Resumed(_)))?;
    let page = guest.clock.page();
    wait::holds(|| page.have_vcpus_resumed());
    let resumed_at = resumed_at + Duration::from_nanos(page.resume_lag_ns());
    let moments = [paused_at, stopped_at, saved_at, resumed_at];
    let part = |index: usize| moments[index + 1].duration_since(moments[index]).ok();
    let parts = part(0).zip(part(1)).zip(part(2));
    Ok(parts.map(|((stop, save), cont)| [stop, save, cont]))
}

/// Waits for QEMU's STOP or RESUME event and returns its timestamp.
fn event_time(
    guest: &mut Guest,
    is_wanted: fn(&GuestEvent) -> bool,
) -> Result<SystemTime, GuestError> {
    match (guest.monitor).wait_event("STOP or RESUME event", QMP_TIMEOUT, is_wanted)? {
        GuestEvent::Stopped(at) | GuestEvent::Resumed(at) => Ok(SystemTime::UNIX_EPOCH + at),
        other => unreachable!("{other:?} was not awaited"),
    }
}

/// Pauses the idle guest after each reply.
pub(super) fn measure(test: &mut TestGuest) -> Outcome<Option<Quantiles>> {
    wait::measure(|| {
        test.exchange(Load::Idle)?;
        let parts = pause(&mut test.guest, &mut test.state).blame(Check::Qmp)?;
        let paused = parts.map(|parts| parts.iter().sum());
        // The engine would wait for an ack. Otherwise the next pause would include the wake-up of the idle vCPUs.
        thread::sleep(paused.unwrap_or_default());
        Ok(paused)
    })
}
