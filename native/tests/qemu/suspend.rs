//! The engine wakes a guest that suspends to RAM, because a checkpoint cannot represent a suspended guest.

use kemari_engine::guest::accel::Accel;
use kemari_engine::guest::qemu::Guest;
use kemari_engine::guest::{AfterSave, RunControl};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::common::engine::{protected_pair_of, spec};
use crate::common::{Lab, eventually, in_guest_lab, in_lab, shell};
use crate::kvm::firmware::{self, Command, STARTS, boot, checkpoint, counter, execute, wait_tick};

/// Suspends the guest and waits for QEMU's event without reading it.
fn suspend(guest: &mut Guest) {
    // The reply follows all earlier events, so the next message is the suspend.
    firmware::status(guest);
    execute(guest, Command::Suspend);
    eventually("QEMU reports the suspend", || {
        let mut monitor = [PollFd::new(&guest.monitor, PollFlags::IN)];
        (poll(&mut monitor, Some(&Timespec::default())) == Ok(1)).then_some(())
    });
}

/// Checks each operation that can be the first to meet a suspended guest.
pub fn check_wake_ups(lab: &Lab, accel: Accel) {
    let operations: [fn(&mut Guest); 5] = [
        |guest| drop(checkpoint(guest, AfterSave::Resume).expect("checkpoint")),
        |guest| drop(checkpoint(guest, AfterSave::StayPaused).expect("checkpoint")),
        |guest| guest.pause().expect("pause"),
        |guest| guest.pump_events().expect("events"),
        |guest| guest.run_state().map(drop).expect("run state"),
    ];
    let mut guest = boot(lab, &firmware::spec(lab, 1), accel);
    for (operation, starts) in operations.into_iter().zip(2..) {
        suspend(&mut guest);
        operation(&mut guest);
        guest.resume().expect("resume");
        wait_tick(&guest);
        assert_eq!(counter(&guest, STARTS), starts);
    }
}

#[test]
fn suspended_guest_is_woken_by_the_next_operation() {
    in_lab(|lab| check_wake_ups(lab, Accel::Tcg));
}

#[test]
fn linux_survives_a_suspend_and_a_failover() {
    in_guest_lab(|lab| {
        let (first, second, mut traffic) = protected_pair_of([1, 2].map(|node| {
            let mut spec = spec(lab, node);
            shell::add_to_cmdline(&mut spec, "kemari.shell=1");
            spec
        }));
        let reply = shell::run(
            "echo deep > /sys/power/mem_sleep && echo mem > /sys/power/state && echo awake",
        );
        assert_eq!(reply, "awake");
        assert_eq!(first.log_count("suspended to RAM"), 1);
        traffic.wait_progress(20);
        first.kill();
        second.promote("hot", 2).expect("promote");
        traffic.wait_progress(20);
        traffic.finish();
    });
}
