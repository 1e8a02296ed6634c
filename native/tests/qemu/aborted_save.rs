//! An aborted device state save preserves the guest's run state.

use crate::common::engine::spec;
use crate::common::guest::{emulated, track};
use crate::common::{eventually, in_guest_lab};
use kemari_engine::checkpoint::Staging;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, Devices, GuestEvent, RunControl, RunState};
use kemari_engine::limits::Sizes;

/// Counts the pending QMP `STOP` and `RESUME` events.
fn run_events(guest: &mut Guest) -> [usize; 2] {
    let mut run_events = [0; 2];
    guest.pump_events().expect("QMP reply");
    while let Some(event) = guest.next_event() {
        run_events[0] += usize::from(matches!(event, GuestEvent::Stopped(_)));
        run_events[1] += usize::from(matches!(event, GuestEvent::Resumed(_)));
    }
    run_events
}

#[test]
fn aborted_save_resumes_the_guest_and_the_next_save_succeeds() {
    in_guest_lab(|lab| {
        let (mut guest, _) = emulated(lab, &spec(lab, 1));
        let mut staging = Staging::new(Sizes::FULL).expect("staging");
        track(&mut guest);
        guest.resume().expect("boot");
        // Abort once before RAM capture, and once because the state exceeds the buffer.
        for too_long in [false, true] {
            guest.stop_and_save(AfterSave::Resume).expect("saved");
            if too_long {
                guest.end_capture().expect("release");
                let read = guest.read_device_state(&mut [0; 5000]);
                read.expect_err("the device state exceeds the buffer");
            }
            guest.abort_save().expect("QMP reply");
            assert_eq!(guest.run_state().expect("QMP reply"), RunState::Healthy);
            let (mut stopped, mut resumed) = (0, 0);
            eventually("the guest resumes", || {
                let run_events = run_events(&mut guest);
                (stopped, resumed) = (stopped + run_events[0], resumed + run_events[1]);
                (stopped > 0 && resumed >= stopped).then_some(())
            });
        }
        // A paused guest stays paused.
        guest.stop_and_save(AfterSave::StayPaused).expect("saved");
        run_events(&mut guest);
        guest.abort_save().expect("QMP reply");
        guest.press_power_button().expect("QMP reply");
        // QEMU has sent all earlier events by the time it replies.
        assert_eq!(run_events(&mut guest)[1], 0);
        guest.resume().expect("resume");

        guest.stop_and_save(AfterSave::Resume).expect("saved");
        guest.end_capture().expect("release");
        let state = staging.read_device_state(&mut guest).expect("a state");
        guest.confirm_state().expect("confirm the device state");
        assert!(state.len() > 5000);
    });
}
