//! Watchdog and panic devices, and their actions, in a protected guest.

use std::io::Write;
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::common::client::connect;
use crate::common::engine::{Engine, pc_spec};
use crate::common::pair::Pair;
use crate::common::{Lab, eventually, in_guest_lab, shell};

const EXPIRED: &str = "the guest's watchdog expired";
const PANICKED: &str = "the guest panicked";
/// Arms the watchdog and does not feed it in time.
const STARVE: &str = "watchdog -F -T 4 -t 3600 /dev/watchdog";
const PANIC: &str = "echo c >/proc/sysrq-trigger";

/// Starts a protected guest that loads `modules`. `machine` overrides fields of the specification.
fn start(lab: &Lab, modules: &str, machine: &Value) -> (Engine, Engine) {
    let [first, second] = [1, 2].map(|node| {
        let mut spec = pc_spec(lab, node);
        // With panic=0 the guest does not reboot by itself.
        let words = format!("quiet panic=0 kemari.shell=1 kemari.modules={modules}");
        shell::add_to_cmdline(&mut spec, &words);
        for (name, value) in machine.as_object().expect("an object") {
            spec["machine"][name] = value.clone();
        }
        spec
    });
    let pair = Pair::start(&first, &second);
    pair.traffic.finish();
    (pair.first, pair.second)
}

fn with_i6300esb(lab: &Lab, action: &str) -> (Engine, Engine) {
    let machine = json!({"devices": [{"driver": "i6300esb"}], "on_watchdog": action});
    start(lab, "i6300esb", &machine)
}

fn with_pvpanic(lab: &Lab, driver: &str, action: &str) -> (Engine, Engine) {
    let machine = json!({"devices": [{"driver": driver}], "on_crash": action});
    start(lab, "pvpanic-mmio,pvpanic-pci", &machine)
}

fn wait_logged(engine: &Engine, message: &str) {
    eventually(message, || (engine.log_count(message) > 0).then_some(()));
}

/// Runs `command` in the guest until the engine logs `message`.
fn trigger(engine: &Engine, command: &str, message: &str) {
    let mut shell = connect(7001);
    writeln!(shell, "touch /before; {command}").expect("send a command");
    wait_logged(engine, message);
}

fn assert_rebooted_and_protected(first: Engine, second: &Engine) {
    wait_logged(&first, "the guest was reset");
    assert_eq!(shell::run("test -e /before || touch /after"), "");
    first.wait_state("protected");
    assert_eq!(first.log_count("starting initial sync"), 1);
    first.kill();
    second.promote("hot", 2).expect("promote");
    assert_eq!(shell::run("ls /after"), "/after");
}

fn assert_powered_off(first: &Engine, second: &Engine) {
    first.wait_state("ended");
    second.wait_state("empty");
}

fn assert_stays_paused(first: &Engine, second: &Engine, run_state: &str) {
    let pass_checkpoints = || {
        let target = first.status()["epoch"].as_u64().expect("epoch") + 5;
        first.wait_status("checkpoints", |status| {
            status["epoch"].as_u64() >= Some(target)
        })
    };
    first.wait_status("paused", |status| status["guest"] == "paused");
    let before = pass_checkpoints();
    // With commit=sync, the engine resumes a healthy guest after each ack.
    for commit in ["sync", "pipelined"] {
        let configure = json!({"command": "configure", "tuning": {"commit": commit}});
        first.command(configure).expect("configure");
        let pages = &pass_checkpoints()["checkpoint_pages"];
        assert_eq!(pages, &before["checkpoint_pages"], "the guest ran");
    }
    let refusal = first
        .command(json!({"command": "check-guest"}))
        .expect_err("unhealthy");
    assert!(refusal.message.contains(run_state), "{refusal:?}");
    first
        .command(json!({"command": "press-power-button"}))
        .expect("shutdown");
    assert_powered_off(first, second);
}

#[test]
fn an_itco_reset_keeps_the_guest_protected() {
    in_guest_lab(|lab| {
        let reboot = json!({"driver": "ICH9-LPC", "property": "noreboot", "value": "off"});
        let machine = json!({
            "type": "pc-q35-7.2",
            "options": [{"name": "global", "properties": reboot}],
            "on_watchdog": "reset"
        });
        let (first, second) = start(lab, "lpc_ich,iTCO_wdt", &machine);
        trigger(&first, STARVE, EXPIRED);
        assert_rebooted_and_protected(first, &second);
    });
}

#[test]
fn an_ib700_poweroff_ends_the_guest_and_its_replica() {
    in_guest_lab(|lab| {
        let machine = json!({"devices": [{"driver": "ib700"}], "on_watchdog": "poweroff"});
        let (first, second) = start(lab, "ib700wdt", &machine);
        trigger(&first, STARVE, EXPIRED);
        assert_powered_off(&first, &second);
    });
}

#[test]
fn action_shutdown_presses_the_power_button() {
    in_guest_lab(|lab| {
        let (first, second) = with_i6300esb(lab, "shutdown");
        trigger(&first, STARVE, EXPIRED);
        assert_powered_off(&first, &second);
        assert_eq!(first.log_count("the guest powered itself off"), 1);
    });
}

#[test]
fn action_pause_outlasts_checkpoints() {
    in_guest_lab(|lab| {
        let (first, second) = with_i6300esb(lab, "pause");
        trigger(&first, STARVE, EXPIRED);
        assert_stays_paused(&first, &second, "watchdog");
    });
}

#[test]
fn action_inject_nmi_reaches_the_guest() {
    in_guest_lab(|lab| {
        let (first, _second) = with_i6300esb(lab, "inject-nmi");
        trigger(&first, STARVE, EXPIRED);
        assert_eq!(shell::run("awk '/NMI:/ {print $2}' /proc/interrupts"), "1");
    });
}

#[test]
fn an_i6300esb_stays_armed_and_silent_through_a_failover_longer_than_its_timeout() {
    in_guest_lab(|lab| {
        let (first, second) = with_i6300esb(lab, "none");
        assert_eq!(
            shell::run("touch /before; watchdog -T 8 -t 1 /dev/watchdog; sleep 2"),
            ""
        );
        assert_eq!(first.log_count(EXPIRED), 0);
        first.kill();
        thread::sleep(Duration::from_secs(10));
        second.promote("hot", 2).expect("promote");
        shell::run("sleep 5");
        assert_eq!(second.log_count(EXPIRED), 0);
        assert_eq!(
            shell::run("kill -STOP $(ps | awk '/[w]atchdog -T/ {print $1}')"),
            ""
        );
        wait_logged(&second, EXPIRED);
        assert_eq!(shell::run("ls /before"), "/before");
    });
}

#[test]
fn on_crash_destroy_ends_the_guest_and_its_replica() {
    in_guest_lab(|lab| {
        let (first, second) = with_pvpanic(lab, "pvpanic-pci", "destroy");
        trigger(&first, PANIC, PANICKED);
        assert_powered_off(&first, &second);
    });
}

#[test]
fn on_crash_restart_keeps_the_guest_protected() {
    in_guest_lab(|lab| {
        let (first, second) = with_pvpanic(lab, "pvpanic", "restart");
        trigger(&first, PANIC, PANICKED);
        assert_rebooted_and_protected(first, &second);
    });
}

#[test]
fn on_crash_preserve_outlasts_checkpoints() {
    in_guest_lab(|lab| {
        let (first, second) = with_pvpanic(lab, "pvpanic", "preserve");
        trigger(&first, PANIC, PANICKED);
        assert_stays_paused(&first, &second, "guest-panicked");
    });
}
