//! Failover with optional devices and firmware.

use crate::common::client::{Traffic, guest_command};
use crate::common::engine::{Engine, pc_spec, wait_gone};
use crate::common::screen::Screen;
use crate::common::{eventually, in_guest_lab};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Mutex;

/// Runs a guest through failover, resync and reboot. Calls `inspect` after each boot and after the failover.
fn assert_survives(machine: impl Fn(&mut Value) + Sync, inspect: impl Fn(&Engine) + Sync) {
    in_guest_lab(|lab| {
        let spec = |node| {
            let mut spec = pc_spec(lab, node);
            machine(&mut spec["machine"]);
            spec
        };
        let (first, second) = (Engine::start(&spec(1)), Engine::start(&spec(2)));
        first.promote("cold", 1).expect("cold");
        first.wait_state("protected");
        let mut traffic = Traffic::start();
        traffic.wait_progress(50);
        inspect(&first);

        let orphan = first.qemu_pid();
        first.kill();
        wait_gone(orphan);
        second.promote("hot", 2).expect("hot");
        traffic.wait_progress(50);
        inspect(&second);
        let _first = Engine::start(&spec(1));
        second.wait_state("protected");
        traffic.wait_progress(50);
        traffic.finish();

        let boots = second.console().matches("READY").count();
        guest_command("reboot", false);
        eventually("the guest is up again", || {
            (second.console().matches("READY").count() > boots).then_some(())
        });
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);
        inspect(&second);
        second.wait_state("protected");
        traffic.finish();
    });
}

#[test]
fn e1000_survives_failover() {
    assert_survives(
        |machine| machine["interfaces"][0]["model"] = json!("e1000"),
        |_| (),
    );
}

/// Reads from the guest's hardware RNG.
fn entropy() -> String {
    let answer = guest_command("entropy", true);
    let digits = answer.trim_end().strip_prefix("entropy ").expect("entropy");
    assert!(
        digits.len() == 16 && digits.chars().all(|c| c.is_ascii_hexdigit()),
        "{answer}"
    );
    digits.to_owned()
}

#[test]
fn virtio_rng_on_q35_survives_failover() {
    assert_survives(
        |machine| {
            machine["type"] = json!("pc-q35-7.2");
            machine["rng"] =
                json!({"source": "urandom", "rate": {"bytes": 4096, "period_ms": 100}});
        },
        |_| assert_ne!(entropy(), entropy()),
    );
}

#[test]
fn uefi_guest_without_nvram_survives_failover() {
    let firmware = "/usr/share/OVMF/OVMF_CODE_4M.fd";
    assert!(
        std::path::Path::new(firmware).is_file(),
        "{firmware} is missing: apt-get install ovmf"
    );
    assert_survives(
        |machine| {
            machine["type"] = json!("pc-q35-7.2");
            machine["firmware"] = json!(firmware);
            machine["memory_mib"] = json!(192);
        },
        |engine| {
            let count = |what| engine.console().matches(what).count();
            assert_eq!(count("efi: EFI v2"), count("READY"), "booted by UEFI");
        },
    );
}

/// Returns a stable screenshot. Takes the VNC port from the log, because an exiting QEMU may still hold the default.
pub fn screen(engine: &Engine) -> Screen {
    let message = engine.logged("VNC server is listening", "place");
    let port = message.as_str().and_then(|place| place.rsplit(' ').next());
    let port: u16 = port.and_then(|port| port.parse().ok()).expect("a port");
    let place = SocketAddr::from(([127, 0, 0, 1], port));
    let mut last = None;
    eventually("the display shows the same twice", || {
        let now = Screen::capture(place);
        let same = now.is_some() && now == last;
        last = now;
        same.then(|| last.take()).flatten()
    })
}

#[test]
fn display_contents_survive_failover() {
    // The screenshot from before the failover.
    let shown = Mutex::new(None);
    assert_survives(
        |machine| {
            machine["video"] =
                json!({"memory_mib": 16, "firmware": "/usr/share/seabios/vgabios-stdvga.bin"});
            machine["vnc"] = json!({"address": "127.0.0.1", "port": null});
            let cmdline = machine["cmdline"].as_str().expect("a command line");
            // Disable the blinking cursor, the only other source of display changes.
            machine["cmdline"] = json!(format!("vt.global_cursor_default=0 {cmdline}"));
        },
        |engine| {
            let mut shown = shown.lock().expect("shown");
            match shown.take() {
                None => {
                    let before = screen(engine);
                    // Write to video memory. Output commit ensures that the secondary has the change before the reply
                    // arrives.
                    assert_eq!(guest_command("screen 60", true), "screen 60\n");
                    let after = screen(engine);
                    assert_ne!(before, after);
                    assert!(after.lit() > 2000, "{after:?}");
                    assert_eq!(engine.log_count("VNC server is listening"), 1);
                    *shown = Some(after);
                }
                Some(before) => assert_eq!(screen(engine), before),
            }
        },
    );
}

#[test]
fn extra_qemu_arguments_survive_failover() {
    // Cover each allowed kind of argument: stateful devices and other options.
    let words = [
        ("-device", "qemu-xhci,id=usb"),
        ("-device", "usb-tablet,bus=usb.0"),
        ("-device", "i6300esb"),
        ("-device", "virtio-keyboard-pci"),
        ("-action", "watchdog=inject-nmi"),
        ("-rtc", "base=utc"),
        ("-fw_cfg", "name=opt/role,string=a db"),
        ("-smbios", "type=1,serial=A 1"),
        ("-global", "PIIX4_PM.disable_s3=1"),
    ];
    let words: Vec<&str> = words
        .iter()
        .flat_map(|&(option, value)| [option, value])
        .collect();
    assert_survives(
        |machine| machine["qemu_arguments"] = json!(words),
        |engine| {
            let path = format!("/proc/{}/cmdline", engine.qemu_pid());
            let given = std::fs::read_to_string(path).expect("a command line");
            let given: Vec<&str> = given.trim_end_matches('\0').split('\0').collect();
            let thread_names = ["-name", "debug-threads=on"];
            let given = given.strip_suffix(&thread_names).unwrap_or(&given);
            assert!(given.ends_with(&words), "{given:?}");
        },
    );
}
