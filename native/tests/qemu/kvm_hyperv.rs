//! Linux as a Hyper-V guest. With KVM's signature hidden, it keeps its time and its timers with the interfaces that Windows uses.

use std::time::Duration;

use serde_json::json;

use crate::common::Lab;
use crate::common::clock::GuestClocks;
use crate::common::engine::{Engine, spec};
use crate::common::kvm::in_kvm_guest_lab;
use crate::common::shell::{add_to_cmdline, run};

/// Allowed difference between the time that passes in the guest and on the host.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(250);
const CPU: &str = "qemu64,svm=off,vmx=off,kvm=off,hv-relaxed=on,hv-vapic=on,hv-time=on,hv-vpindex=on,hv-runtime=on,\
                   hv-frequencies=on,hv-synic=on,hv-stimer=on";

/// This machine type has no kvmclock device.
#[test]
fn synthetic_timers_in_direct_mode() {
    in_kvm_guest_lab(|lab| {
        move_and_fail_over(lab, "HVS", |spec| {
            spec["machine"]["type"] = json!("pc-i440fx-5.1");
            spec["machine"]["cpu"] = json!(format!("{CPU},hv-stimer-direct=on"));
        });
    });
}

/// Linux receives timer messages through its driver for the Hyper-V bus.
#[test]
fn synthetic_timers_with_messages() {
    in_kvm_guest_lab(|lab| {
        move_and_fail_over(lab, "HYP", |spec| {
            spec["machine"]["cpu"] = json!(CPU);
            spec["machine"]["qemu_arguments"] = json!(["-device", "vmbus-bridge"]);
            add_to_cmdline(spec, "kemari.modules=hv_vmbus");
        });
    });
}

/// `interrupt` is the line of /proc/interrupts that counts the timers.
fn move_and_fail_over(lab: &Lab, interrupt: &str, adapt: fn(&mut serde_json::Value)) {
    let [one, two] = [1, 2].map(|node| {
        let mut spec = spec(lab, node);
        spec["machine"]["accel"] = json!("kvm");
        spec["machine"]["vcpus"] = json!(2);
        add_to_cmdline(&mut spec, "kemari.clock=1 kemari.shell=1");
        adapt(&mut spec);
        spec
    });
    // The guest boots faster without a replica.
    let first = Engine::start(&one);
    first.promote("cold", 1).expect("cold start");
    let mut clocks = GuestClocks::watch();
    let (mut last_reading, mut last_counts) = (clocks.read(), [0; 2]);
    let mut verify = |event: &str| {
        println!("verifying the guest after: {event}");
        let counts = timer_interrupts(interrupt);
        assert!(counts[0] > last_counts[0] && counts[1] > last_counts[1]);
        let reading = clocks.read();
        assert_eq!(reading.clocksource, "hyperv_clocksource_tsc_page");
        reading.since(&last_reading).assert_kept_up(CLOCK_TOLERANCE);
        (last_reading, last_counts) = (reading, counts);
    };
    verify("boot");

    let second = Engine::start(&two);
    first.wait_state("protected");
    verify("initial sync");
    assert_eq!(first.verify_memory(), 0);

    let demote = json!({"command": "demote", "timeout_ms": 600_000, "swap_generation": 2});
    assert_eq!(first.command(demote).expect("demote")["demoted"], "swapped");
    second.wait_state("handed-over");
    second.promote("hot", 2).expect("switchover");
    verify("switchover");

    second.kill();
    first.promote("hot", 3).expect("failover");
    verify("failover");
    first.stop();
}

/// Sleeps on each vCPU, and returns their counts of `interrupt`. After a lost timer, no sleep on that vCPU ends.
fn timer_interrupts(interrupt: &str) -> [u64; 2] {
    let output = run(&format!(
        "busybox taskset 1 busybox usleep 50000; busybox taskset 2 busybox usleep 50000
         busybox cat /sys/devices/system/clockevents/clockevent[01]/current_device
         busybox grep {interrupt}: /proc/interrupts"
    ));
    let lines: Vec<&str> = output.lines().collect();
    assert_eq!(lines[..2], ["Hyper-V clockevent"; 2], "{output}");
    let words: Vec<&str> = lines[2].split_whitespace().collect();
    [1, 2].map(|column| words[column].parse().expect("a count"))
}
