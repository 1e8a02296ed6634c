//! Support for tests that boot Linux under KVM, on real hardware or in the host VM (`test/host-vm`).

use std::fs::{self, File};

use serde_json::{Value, json};

use super::engine::Engine;
use super::shell::{add_to_cmdline, run};
use super::{Lab, in_guest_lab, skip};

/// Whether the tests run in the host VM, where a nested page fault takes about 150 µs.
pub fn is_in_host_vm() -> bool {
    std::env::var_os("KEMARI_IN_HOST_VM").is_some()
}

/// Whether every guest must run under KVM. The `kvm` suite sets the variable.
pub fn is_required() -> bool {
    is_in_host_vm() || std::env::var_os("KEMARI_TEST_KVM").is_some()
}

/// The value of `tracker` for guests under KVM. `KEMARI_TEST_TRACKER` replaces `auto`.
pub fn tracker() -> Value {
    json!(std::env::var("KEMARI_TEST_TRACKER").unwrap_or_else(|_| "auto".to_owned()))
}

/// Like [`in_guest_lab`], but skips the test if KVM cannot boot Linux on this host and is not required.
pub fn in_kvm_guest_lab(test: impl FnOnce(&Lab) + Send) {
    if is_required() || can_boot_linux() {
        in_guest_lab(test);
    } else {
        skip("KVM cannot boot Linux on this host; run `npm run test:long -- kvm`");
    }
}

/// The check uses no Kemari code, so an engine bug cannot cause a skip.
fn can_boot_linux() -> bool {
    let cpuinfo = fs::read_to_string("/proc/cpuinfo").expect("read /proc/cpuinfo");
    let mut words = cpuinfo.split_whitespace();
    words.any(|flag| flag == "vmx" || flag == "svm") && File::open("/dev/kvm").is_ok()
}

/// Adapts a specification to this host. It leaves the checkpoint policy unchanged.
pub(super) fn adapt(spec: &mut Value) {
    if is_required() {
        spec["machine"]["accel"] = json!("kvm");
        spec["machine"]["tracker"] = tracker();
    }
    if is_in_host_vm() {
        // Both engines and the guest share one emulated CPU.
        spec["limits"]["ack_timeout_ms"] = json!(30_000);
        spec["limits"]["time_catch_up_max_ms"] = json!(600_000);
        // A console line takes 0.1 s, and the kernel's self-tests take minutes.
        let cmdline = spec["machine"]["cmdline"].as_str().expect("a command line");
        spec["machine"]["cmdline"] = json!(format!(
            "{cmdline} loglevel=5 no_timer_check mitigations=off init_on_alloc=0 cryptomgr.notests"
        ));
    }
}

/// The vCPU count of `spec`, if its guest must run under KVM.
pub(super) fn required_vcpus(spec: &Value) -> Option<usize> {
    let machine = &spec["machine"];
    let vcpus = usize::try_from(machine["vcpus"].as_u64()?).ok()?;
    (is_required() && machine["accel"] == "kvm").then_some(vcpus)
}

/// Asserts that the engine's QEMU has one KVM vCPU for each of the guest's `vcpus`, and that the status says so.
pub fn assert_runs_under_kvm(engine: &Engine, vcpus: usize) {
    assert_eq!(engine.status()["accel"], "kvm");
    let descriptors = fs::read_dir(format!("/proc/{}/fd", engine.qemu_pid())).expect("QEMU runs");
    let found = descriptors
        .filter_map(|entry| fs::read_link(entry.ok()?.path()).ok())
        .filter(|target| target.to_string_lossy().starts_with("anon_inode:kvm-vcpu:"))
        .count();
    assert_eq!(found, vcpus, "KVM vCPU descriptors of QEMU");
}

/// Gives the guest the TSC-deadline timer, which nearly every guest on an Intel host uses. KVM also emulates it on AMD hosts.
pub fn add_deadline_timer(spec: &mut Value) {
    let cpu = &mut spec["machine"]["cpu"];
    *cpu = json!(format!("{},tsc-deadline=on", cpu.as_str().expect("a CPU")));
    add_to_cmdline(spec, "kemari.shell=1");
}

/// Asserts that each of the guest's `vcpus` uses the TSC-deadline timer, and that the timer ends a sleep.
pub fn assert_deadline_timer_fires(vcpus: usize) {
    for vcpu in 0..vcpus {
        let device = format!("/sys/devices/system/clockevents/clockevent{vcpu}/current_device");
        let mask = 1 << vcpu;
        let command =
            format!("busybox taskset {mask:x} busybox usleep 50000 && busybox cat {device}");
        assert_eq!(run(&command), "lapic-deadline", "vCPU {vcpu}");
    }
}

/// Gives the guest the CPU of `host-passthrough` with further `flags`, and a shell for [`async_page_fault_interrupts`].
pub fn add_host_cpu(spec: &mut Value, flags: &[&str]) {
    spec["machine"]["cpu"] = json!([&["host", "svm=off", "vmx=off"], flags].concat().join(","));
    add_to_cmdline(spec, "kemari.shell=1");
}

/// How often KVM has reported a present page to the guest. Returns `None` if the guest has not enabled asynchronous page faults,
/// because Linux then installs no handler for that interrupt (`kvm_guest_init`, arch/x86/kernel/kvm.c).
pub fn async_page_fault_interrupts() -> Option<u64> {
    let table = run("busybox cat /proc/interrupts");
    assert!(table.contains("LOC:"), "{table}");
    let counts = (table.lines()).find_map(|line| line.trim().strip_prefix("HYP:"))?;
    let counts = counts.split_whitespace();
    Some(counts.map_while(|count| count.parse::<u64>().ok()).sum())
}
