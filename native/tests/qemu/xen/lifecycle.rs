//! The life cycle of both kinds of guest. A boot is slow under the emulator, so each test checks all stages on one machine.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::boot_disk::boot_from_disk;
use super::ram::{VIDEO, switch_over_with_equal_ram};
use super::{domain_of, in_xen_lab, xen_spec, xl};
use crate::backup::back_up_from;
use crate::common::client::{Traffic, guest_command};
use crate::common::disk::{WriteVerifier, store, stored, with_disk, with_replicated_disk};
use crate::common::engine::{Engine, behind_proxy, plain};
use crate::common::lifecycle::{cold_boot, kill, protect, reboot};
use crate::common::proxy::Proxy;
use crate::common::shell::{add_to_cmdline, run};
use crate::common::sniffer::Sniffer;
use crate::common::{Lab, eventually, pc_image};
use crate::devices::screen;
use crate::output_commit::acks_are_withheld;

/// Shortens the wait for a guest that has hung.
const SUSPEND_TIMEOUT_MS: u32 = 9000;

/// The specification of each node, and the image that it writes to.
type Nodes = [(Value, PathBuf); 2];

fn nodes(lab: &Lab, is_replicated: bool, cmdline: &str, configure: impl Fn(&mut Value)) -> Nodes {
    let shared = store(lab);
    [1, 2].map(|node| {
        // The emulator needs minutes for the encryption, which the proxy doubles. The other Xen tests use TLS.
        let spec = behind_proxy(plain(xen_spec(lab, node)), node);
        let (mut spec, image) = if is_replicated {
            with_replicated_disk(spec, lab, node)
        } else {
            (with_disk(spec, &shared), shared.clone())
        };
        // The proxy can parse only uncompressed output frames.
        spec["tuning"]["compression"] = json!("off");
        add_to_cmdline(&mut spec, cmdline);
        spec["machine"]["disks"][0]["name"] = json!("xvda");
        configure(&mut spec["machine"]);
        (spec, image)
    })
}

/// Gives `machine` the hardware that xl creates by default: emulated devices with PV twins.
fn with_twins(machine: &mut Value) {
    machine["xen"]["pv_devices"] = json!(true);
    machine["disks"][0]["bus"] = json!("ide");
    machine["disks"][0]["properties"] = json!({"bus": "ide.0", "unit": "0"});
}

#[test]
fn guest_without_pv_drivers_with_virtio_devices_and_one_vcpu() {
    in_xen_lab(|lab| {
        let cmdline = "nopv vt.global_cursor_default=0 kemari.modules=virtio_scsi,sd_mod kemari.ledger=/dev/sda";
        let nodes = nodes(lab, false, cmdline, |machine| {
            machine["devices"] = json!([{"driver": "virtio-scsi-pci", "virtio": "transitional"}]);
            let disk = &mut machine["disks"][0];
            (disk["name"], disk["bus"]) = (json!("sda"), json!("scsi"));
            machine["rng"] = json!({"source": "urandom"});
            machine["video"] =
                json!({"memory_mib": 8, "firmware": "/usr/share/seabios/vgabios-stdvga.bin"});
            machine["vnc"] = json!({"address": "127.0.0.1", "port": null});
            boot_from_disk(machine, &lab.folder().join("boot"));
        });
        survives_every_stage(lab, &nodes, "transparent");
    });
}

#[test]
fn guest_without_pv_drivers_with_twin_devices_and_two_vcpus() {
    in_xen_lab(|lab| {
        let cmdline = "nopv kemari.modules=ata_piix,sd_mod kemari.ledger=/dev/sda";
        let nodes = nodes(lab, true, cmdline, |machine| {
            (machine["vcpus"], machine["memory_mib"]) = (json!(2), json!(320));
            machine["kernel"] = json!(pc_image().join("vmlinuz"));
            machine["initrd"] = json!(pc_image().join("initrd.gz"));
            machine["interfaces"][0]["model"] = json!("e1000");
            with_twins(machine);
        });
        survives_every_stage(lab, &nodes, "transparent");
    });
}

const PV_DRIVERS: &str = "kemari.modules=xen-netfront,xen-blkfront kemari.ledger=/dev/xvda";

#[test]
fn guest_with_pv_drivers_with_twin_devices_and_one_vcpu() {
    in_xen_lab(|lab| {
        let nodes = nodes(lab, false, PV_DRIVERS, with_twins);
        survives_every_stage(lab, &nodes, "cooperative");
    });
}

#[test]
fn guest_with_pv_drivers_with_pv_devices_and_two_vcpus() {
    in_xen_lab(|lab| {
        let nodes = nodes(lab, true, PV_DRIVERS, |machine| {
            machine["vcpus"] = json!(2);
            machine["xen"]["pv_devices"] = json!(true);
            machine["interfaces"][0]["model"] = json!("netfront");
            machine["disks"][0]["bus"] = json!("xen");
        });
        survives_every_stage(lab, &nodes, "cooperative");
    });
}

#[test]
fn guest_with_pv_drivers_that_stops_suspending_fails_over() {
    in_xen_lab(|lab| {
        let [(one, _), (two, _)] = &mut nodes(lab, false, PV_DRIVERS, with_twins);
        one["xen"]["suspend_timeout_ms"] = json!(SUSPEND_TIMEOUT_MS);
        let _proxies = [1, 2].map(Proxy::before);
        let stage = stage_printer();
        let (first, second) = boot_protected(one, two);
        let mut clients = Clients::connect(one, 0);
        stage("protected");
        hang_briefly(&first);
        clients.check();
        stage("suspended late");
        hang(first);
        stage("gave up");
        second.promote("hot", 2).expect("hot");
        clients.check();
    });
}

/// The clients of one boot.
struct Clients {
    traffic: Traffic,
    writes: WriteVerifier,
    vcpus: u64,
}

impl Clients {
    fn connect(spec: &Value, confirmed: usize) -> Self {
        Self {
            traffic: Traffic::with_pause(Duration::from_millis(60)),
            writes: WriteVerifier {
                confirmed,
                ..WriteVerifier::open()
            },
            vcpus: spec["machine"]["vcpus"].as_u64().expect("a count"),
        }
    }

    /// Asserts that both connections, the disk and the timer of each vCPU work. Device interrupts alone keep the counter going.
    fn check(&mut self) {
        self.traffic.wait_progress(8);
        self.writes.check();
        self.writes.write(2);
        let sleeps = (0..self.vcpus)
            .map(|vcpu| format!("busybox taskset {} busybox sleep 0.2 && ", 1 << vcpu));
        assert_eq!(
            run(&format!("{}echo awake", sleeps.collect::<String>())),
            "awake"
        );
    }
}

/// Returns a function that prints the name of a stage with the elapsed time.
fn stage_printer() -> impl Fn(&str) {
    let began = Instant::now();
    move |name| println!("{:5.1} s  {name}", began.elapsed().as_secs_f64())
}

fn survives_every_stage(lab: &Lab, [(one, _), (two, image)]: &Nodes, suspend: &str) {
    let stage = stage_printer();
    let (proxies, sniffer) = ([1, 2].map(Proxy::before), Sniffer::new());
    let (first, second) = boot_protected(one, two);
    stage("booted");
    let mut clients = Clients::connect(one, 0);
    clients.check();
    let status = first.wait_status(suspend, |status| status["suspend"] == suspend);
    assert_eq!(
        (&status["accel"], &status["tracker"]),
        (&json!("xen"), &json!("log-dirty"))
    );
    assert!(status["pause_us"]["p50"].as_u64() > Some(0), "{status}");
    stage(&format!(
        "protected: {} {}",
        status["pause_parts_us"], status["dirty_pages"]
    ));

    second.take_events();
    let traffic = &mut clients.traffic;
    let has_output =
        (0..5).any(|_| acks_are_withheld(&first, &second, &proxies[1], &sniffer, traffic, 1));
    assert!(has_output, "no withheld epoch contained output");
    stage("output waits for its ack");

    // The domain outlives its engine only until the keeper has destroyed it, and emits nothing meanwhile.
    clients.writes.write(1);
    let shown = (!one["machine"]["vnc"].is_null()).then(|| {
        assert_eq!(guest_command("screen 60", true), "screen 60\n");
        screen(&first)
    });
    kill(first);
    sniffer.take_frames();
    eventually("the orphaned domain is destroyed", || {
        domain_of(1).is_none().then_some(())
    });
    assert_eq!(sniffer.guest_frames(), 0);
    second.promote("hot", 2).expect("hot");
    clients.check();
    if let Some(shown) = shown {
        assert!(shown.lit() > 2000, "{shown:?}");
        assert_eq!(screen(&second), shown);
    }
    stage(&format!("failed over: {}", second.status()["promotion_us"]));

    let first = protect(&second, one);
    clients.check();
    assert_eq!(stored(&back_up(lab, two)), clients.writes.confirmed);
    stage("rejoined");

    let video = (!one["machine"]["video"].is_null()).then_some(&VIDEO);
    let ram_mib = serde_json::from_value(one["machine"]["memory_mib"].clone()).expect("a size");
    switch_over_with_equal_ram(&second, &first, &proxies[0], 3, ram_mib, video);
    first.wait_state("protected");
    clients.check();
    stage("switched over");

    // The new domain is replicated without an initial sync, and its last checkpoint can be resumed.
    let (initial_syncs, domain) = (proxies[1].initial_syncs(), domain_of(1));
    let confirmed = clients.writes.confirmed;
    drop(clients);
    reboot(&first);
    let mut clients = Clients::connect(one, confirmed);
    clients.check();
    first.wait_status(suspend, |status| {
        status["suspend"] == suspend && status["state"] == "protected"
    });
    assert_ne!(domain_of(1), domain);
    assert_eq!(proxies[1].initial_syncs(), initial_syncs);
    assert_console_works(&first, one);
    stage("rebooted");
    kill(first);
    second.promote("hot", 4).expect("hot");
    clients.check();
    stage("failed over again");

    let confirmed = clients.writes.confirmed;
    drop(clients);
    if one["machine"]["vcpus"] == 1 {
        second
            .command(json!({"command": "press-power-button"}))
            .expect("the power button");
    } else {
        guest_command("poweroff", false);
    }
    second.wait_state("ended");
    second.stop();
    assert_eq!((domain_of(2), stored(image)), (None, confirmed));
    stage("powered off");
}

/// A guest with two vCPUs boots while it is protected. Any other guest gets its replica after the boot.
fn boot_protected(one: &Value, two: &Value) -> (Engine, Engine) {
    let early = (one["machine"]["vcpus"] == 2).then(|| Engine::start(two));
    let first = cold_boot(one, 1);
    let second = early.unwrap_or_else(|| Engine::start(two));
    first.wait_state("protected");
    (first, second)
}

/// Backs up all disks, and returns the copy of the first.
fn back_up(lab: &Lab, spec: &Value) -> PathBuf {
    let disks = spec["machine"]["disks"].as_array().expect("a list").len();
    let copies = ["backup", "boot-backup"].map(|name| lab.folder().join(name));
    let images = copies.each_ref().map(PathBuf::as_path);
    back_up_from(&runtime_dir(spec).join("disks.sock"), &images[..disks]);
    images[0].to_owned()
}

/// Stops the guest of node 1 until the engine reports a pending suspend request.
fn hang_briefly(engine: &Engine) {
    let domain = domain_of(1).expect("a domain").to_string();
    let warnings = || engine.log_count("waits for the Xen guest to suspend itself");
    let before = warnings();
    xl(&["pause", &domain]);
    eventually("a warning", || (warnings() > before).then_some(()));
    engine.wait_status("a pending request", |status| {
        status["suspend"] == "unavailable"
    });
    xl(&["unpause", &domain]);
}

/// Stops the guest of node 1 permanently. The engine must give up, so that node 2 can take over.
fn hang(mut engine: Engine) {
    xl(&["pause", &domain_of(1).expect("a domain").to_string()]);
    assert_eq!(engine.wait_exit().code(), Some(4));
    let last = engine.last_line();
    assert!(
        last.contains("has not suspended itself for a checkpoint within 9 s"),
        "{last}"
    );
    eventually("the domain is destroyed", || {
        domain_of(1).is_none().then_some(())
    });
}

fn runtime_dir(spec: &Value) -> &Path {
    Path::new(spec["runtime_dir"].as_str().expect("a path"))
}

/// The guest's terminal echoes what is typed. Linux loses the keys that arrive while it suspends itself, so the line is repeated.
fn assert_console_works(engine: &Engine, spec: &Value) {
    let path = runtime_dir(spec).join(format!("console-{}.sock", engine.qemu_pid()));
    let mut console = UnixStream::connect(path).expect("the console");
    console.set_nonblocking(true).expect("non-blocking mode");
    let mut echoed = Vec::new();
    eventually("the guest echoes a line", || {
        console.write_all(b"typed\n").expect("type");
        let end = console.read_to_end(&mut echoed).expect_err("a session");
        assert_eq!(end.kind(), ErrorKind::WouldBlock);
        (String::from_utf8_lossy(&echoed).contains("typed")).then_some(())
    });
}
