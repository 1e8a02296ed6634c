//! The auto-converge throttle lets the initial sync finish when the dirty rate exceeds the link rate.

use std::fs;
use std::thread;
use std::time::Duration;

use crate::common::client::Traffic;
use crate::common::engine::{Engine, proxied_spec, qemu_script, spec};
use crate::common::proxy::Proxy;
use crate::common::{Lab, eventually, in_guest_lab};
use serde_json::{Value, json};

/// Pages dirtied per second, in a working set of 32 MiB.
const WRITES: u32 = 6000;
/// Link rate in bytes per second: two thirds of the dirty rate. The working set takes two seconds to send.
const SLOW: u32 = 16 << 20;

/// The specification of node 2. Its test restore blocks until the file `gate` exists.
fn gated_spec(lab: &Lab, gate: &str) -> Value {
    let gate = lab.folder().join(gate);
    let script = format!(
        "case \"$*\" in *share=off*) while [ ! -e {} ]; do sleep 0.1; done ;; esac; exec $QEMU \"$@\"",
        gate.display()
    );
    let mut gated = spec(lab, 2);
    gated["machine"]["qemu"] = json!(qemu_script(lab, "gated-qemu", &script));
    gated
}

#[test]
fn throttling_makes_the_initial_sync_converge() {
    in_guest_lab(|lab| {
        let proxy = Proxy::before(2);
        let mut writer = proxied_spec(lab, 1);
        let cmdline = writer["machine"]["cmdline"].as_str().expect("cmdline");
        writer["machine"]["cmdline"] = json!(format!("{cmdline} kemari.dirty={WRITES}"));
        // Compression would remove almost all of this guest's load from the link.
        writer["tuning"]["compression"] = json!("off");
        // Socket buffers may still hold megabytes after the last write.
        writer["limits"]["ack_timeout_ms"] = json!(20_000);
        let first = Engine::start(&writer);
        first.promote("cold", 1).expect("cold");
        let mut traffic = Traffic::start();
        traffic.wait_progress(20);

        // Slow the link once only the working set remains to be copied.
        let mut gated = gated_spec(lab, "gate");
        gated["machine"]["cmdline"] = writer["machine"]["cmdline"].clone();
        let second = Engine::start(&gated);
        eventually("the initial sync reaches the test restore", || {
            (first.log_count("requested a test restore on the secondary") > 0).then_some(())
        });
        proxy.rate_limit(SLOW);
        // Let the guest dirty its entire working set, which exceeds the socket and proxy buffers.
        thread::sleep(Duration::from_secs(3));
        fs::write(lab.folder().join("gate"), "").expect("open the gate");
        let status = first.wait_status("braked", |status| {
            status["sync_progress"]["brake_percent"].as_u64() > Some(0)
        });
        let progress = &status["sync_progress"];
        assert!(progress["remaining_bytes"].as_u64() > Some(0), "{status}");
        assert!(progress["remaining_seconds"].as_u64() > Some(0), "{status}");
        assert_eq!(status["guest"], "running", "{status}");
        assert!(first.log_count("throttling the guest until the initial sync completes") > 0);
        // Throttling delays output but does not buffer it.
        traffic.wait_progress(5);
        assert_eq!(first.status()["held_packets"], 0);

        // Aborting the initial sync removes the throttle.
        proxy.cut();
        first.wait_status("solo without sync progress", |status| {
            status["state"] == "solo" && status["sync_progress"].is_null()
        });
        traffic.wait_progress(200);

        // A new initial sync converges on the same slow link.
        proxy.allow_connections();
        first.wait_state("syncing");
        first.wait_state("protected");
        proxy.clear_rate_limit();
        traffic.wait_progress(50);
        second.wait_state("in-sync");
        traffic.finish();
        second.stop();
        first.stop();
    });
}
