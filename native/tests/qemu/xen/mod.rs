//! The engine under Xen. These tests run in dom0, where both nodes share one hypervisor. See the `xen` suite in test/README.md.

mod boot_disk;
mod domains;
mod lifecycle;
mod ram;

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use kemari_engine::sys::xen::{Connection, Library};
use serde_json::{Value, json};

use crate::common::engine::spec;
use crate::common::shell::add_to_cmdline;
use crate::common::{Lab, OnDrop, in_guest_lab, skip};

const XL: &str = "/usr/sbin/xl";

/// Like [`in_guest_lab`], but skips the test outside dom0.
fn in_xen_lab(test: impl FnOnce(&Lab) + Send) {
    let capabilities = std::fs::read_to_string("/proc/xen/capabilities").unwrap_or_default();
    if !capabilities.contains("control_d") {
        return skip("this host does not run Xen; run `npm run test:long -- xen`");
    }
    in_guest_lab(|lab| {
        let _report = OnDrop(|| print_logs(lab));
        test(lab);
    });
}

fn print_logs(lab: &Lab) {
    for file in [
        "n1/log",
        "n1/qemu.log",
        "n1/xl.log",
        "n2/log",
        "n2/qemu.log",
        "n2/xl.log",
    ] {
        let text = std::fs::read_to_string(lab.folder().join(file)).unwrap_or_default();
        println!("--- {file}\n{text}");
    }
    let messages = xl(&["dmesg"]);
    let lines: Vec<&str> = messages.lines().collect();
    let tail = &lines[lines.len().saturating_sub(12)..];
    println!("--- tail of xl dmesg\n{}", tail.join("\n"));
}

/// Runs xl and returns its output.
fn xl(arguments: &[&str]) -> String {
    let output = Command::new(XL).args(arguments).output().expect("xl");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn library() -> PathBuf {
    let path = std::env::var_os("KEMARI_XEN_LIBRARY");
    path.expect("build the library with native/xen/build.sh, and set KEMARI_XEN_LIBRARY")
        .into()
}

fn connect() -> Arc<Connection> {
    let library = Library::load(&library()).expect("the Xen library");
    Arc::new(Connection::open(library).expect("dom0"))
}

fn domain_name(node: u8) -> String {
    format!("kemari-test@n{node}")
}

/// The ID of the domain of node 1 or 2.
fn domain_of(node: u8) -> Option<u32> {
    connect().find(&domain_name(node)).expect("xenstore")
}

/// Turns `spec` into that of a Xen guest, without looking at this host.
fn with_xen(mut spec: Value, node: u8, library: &std::path::Path) -> Value {
    spec["xen"] = json!({"domain": domain_name(node), "library": library, "xl": XL});
    let machine = &mut spec["machine"];
    machine["qemu"] = json!("/usr/libexec/xen-qemu-system-i386");
    (machine["accel"], machine["cpu"]) = (json!("xen"), json!("host"));
    // QEMU's emulator crashes a guest whose RDTSCP is intercepted.
    machine["xen"] = json!({"pv_devices": false, "tsc_mode": "native"});
    spec
}

/// The specification of node 1 or 2.
fn xen_spec(lab: &Lab, node: u8) -> Value {
    let mut spec = with_xen(spec(lab, node), node, &library());
    // The guest cannot calibrate its TSC under the emulator.
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo").expect("read /proc/cpuinfo");
    let mhz = cpuinfo
        .lines()
        .find_map(|line| line.strip_prefix("cpu MHz")?.split_once(": "));
    let khz = mhz.expect("the CPU's frequency").1.replace('.', "");
    add_to_cmdline(
        &mut spec,
        &format!("kemari.shell=1 tsc=reliable tsc_early_khz={khz}"),
    );
    // Both engines and the guest share one emulated CPU, so frequent checkpoints would starve the guest.
    spec["tuning"]["paused_max_percent"] = json!(50);
    spec["limits"]["max_epoch_age_ms"] = json!(2000);
    spec["limits"]["max_epoch_bytes"] = json!(64 << 20);
    spec["limits"]["ack_timeout_ms"] = json!(3000);
    spec
}
