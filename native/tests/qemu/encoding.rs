//! Delta encoding and compression of checkpoints keep the replica identical to the guest.

use crate::common::client::{Traffic, guest_command};
use crate::common::engine::{Engine, proxied_spec};
use crate::common::proxy::Proxy;
use crate::common::ram::switch_over_with_equal_ram;
use crate::common::{Lab, eventually, in_guest_lab};
use serde_json::{Value, json};

/// Less than half of what a link of 100 Mbit/s carries.
const SLOW_BYTES_PER_SECOND: u32 = 5_000_000;

/// A protected guest whose transactions pass the proxy.
fn protected(
    lab: &Lab,
    compression: &str,
    rate_limit: Option<u32>,
) -> (Engine, Engine, Proxy, Traffic) {
    let proxy = Proxy::before(2);
    if let Some(rate_limit) = rate_limit {
        proxy.rate_limit(rate_limit);
    }
    let spec = |node| {
        let mut spec = proxied_spec(lab, node);
        spec["tuning"]["compression"] = json!(compression);
        spec
    };
    let (second, first) = (Engine::start(&spec(2)), Engine::start(&spec(1)));
    first.promote("cold", 1).expect("cold");
    first.wait_state("protected");
    (first, second, proxy, Traffic::start())
}

fn encoding(engine: &Engine) -> Value {
    engine.status()["encoding"].take()
}

#[test]
fn device_state_is_sent_as_deltas_until_reconnection() {
    in_guest_lab(|lab| {
        let (first, second, proxy, mut traffic) = protected(lab, "off", None);
        traffic.wait_progress(30);
        for _ in 0..2 {
            let forwarded = proxy.take_forwarded();
            println!("{forwarded:?}");
            assert!(
                forwarded.whole_device_states >= 1,
                "a connection must start with a full device state"
            );
            traffic.wait_progress(100);
            let forwarded = proxy.take_forwarded();
            println!("{forwarded:?}");
            assert!(forwarded.changed_device_states >= 10);
            assert_eq!(forwarded.compressed, 0);
            let whole = forwarded.whole_device_states;
            assert!(
                whole * 4 < forwarded.changed_device_states,
                "{whole} full device states"
            );
            // QEMU saves about 50 kB.
            assert!(forwarded.changed_device_bytes < forwarded.changed_device_states * 10_000);
            proxy.cut();
            first.wait_state("frozen");
            proxy.take_forwarded();
            proxy.heal();
            first.wait_state("protected");
        }
        switch_over_with_equal_ram(&first, &second, &proxy, 2);
        traffic.wait_progress(30);
        traffic.finish();
    });
}

#[test]
fn changing_the_codec_at_run_time_keeps_the_replica_consistent() {
    in_guest_lab(|lab| {
        let (first, second, proxy, mut traffic) = protected(lab, "off", None);
        assert_eq!(proxy.take_forwarded().compressed, 0);
        guest_command("dirty 2000", true);
        for codec in ["lz4", "zstd"] {
            first
                .command(json!({"command": "configure", "tuning": {"compression": codec}}))
                .expect("configure");
            assert_eq!(encoding(&first), codec);
            traffic.wait_progress(50);
            assert_eq!(encoding(&first), codec);
            assert!(proxy.take_forwarded().compressed > 5, "{codec}");
        }
        switch_over_with_equal_ram(&first, &second, &proxy, 2);
        assert_eq!(encoding(&first), Value::Null);
        traffic.wait_progress(30);
        traffic.finish();
    });
}

#[test]
fn slow_link_enables_compression_of_initial_sync_and_checkpoints() {
    in_guest_lab(|lab| {
        let rate_limit = Some(SLOW_BYTES_PER_SECOND);
        let (first, second, proxy, mut traffic) = protected(lab, "auto", rate_limit);
        let initial_sync = proxy.take_forwarded();
        println!("{initial_sync:?}");
        assert!(initial_sync.compressed > 0);
        guest_command("dirty 500", true);
        eventually("checkpoints are compressed", || {
            traffic.wait_progress(5);
            ["lz4", "zstd"]
                .contains(&encoding(&first).as_str()?)
                .then_some(())
        });
        proxy.take_forwarded();
        traffic.wait_progress(20);
        assert!(proxy.take_forwarded().compressed > 0);
        proxy.clear_rate_limit();
        switch_over_with_equal_ram(&first, &second, &proxy, 2);
        traffic.wait_progress(30);
        traffic.finish();
    });
}

#[test]
fn fast_link_carries_a_fraction_of_the_dirty_bytes() {
    in_guest_lab(|lab| {
        let (first, _second, _proxy, mut traffic) = protected(lab, "off", None);
        let totals = || {
            let status = first.status();
            ["checkpoints", "checkpoint_pages", "checkpoint_bytes"]
                .map(|field| status[field].as_u64().expect("a counter"))
        };
        traffic.wait_progress(100);
        let before = totals();
        let after = eventually("100 more checkpoints", || {
            traffic.wait_progress(20);
            Some(totals()).filter(|now| now[0] >= before[0] + 100)
        });
        let (pages, bytes) = (after[1] - before[1], after[2] - before[2]);
        assert!(bytes < pages * 4096 / 3, "{bytes} bytes for {pages} pages");
        assert_eq!(encoding(&first), "delta");
        traffic.finish();
    });
}

/// Epochs of at least 2,048 pages are copied while the guest runs, and completed in the pause.
#[test]
fn pre_copy_of_large_epochs_keeps_the_replica_consistent() {
    in_guest_lab(|lab| {
        let (first, second, proxy, mut traffic) = protected(lab, "auto", None);
        for _ in 0..30 {
            guest_command("pages 3000", true);
        }
        guest_command("dirty 50000", true);
        traffic.wait_progress(30);
        switch_over_with_equal_ram(&first, &second, &proxy, 2);
        traffic.wait_progress(30);
        traffic.finish();
    });
}
