//! The guest ejects a PCI device.

use serde_json::{Value, json};

use crate::common::disk::{store, with_disk};
use crate::common::engine::spec;
use crate::common::pair::Pair;
use crate::common::shell::{add_to_cmdline, run};
use crate::common::{eventually, in_guest_lab};

/// Powers off the slot of the first virtio disk.
const EJECT_DISK: &str = "disk=$(readlink -f /sys/block/vda); \
    for slot in /sys/bus/pci/slots/*; do case $disk in */$(cat $slot/address).0/*) echo 0 >$slot/power;; esac; done";

#[test]
fn an_ejected_disk_is_reported_until_a_move_brings_it_back() {
    in_guest_lab(|lab| {
        let store = store(lab);
        let [first, second] = [1, 2].map(|node| {
            let mut spec = with_disk(spec(lab, node), &store);
            add_to_cmdline(&mut spec, "kemari.shell=1");
            spec
        });
        let mut pair = Pair::start(&first, &second);
        assert_eq!(pair.first.status()["device_ejected"], Value::Null);
        assert_eq!(run(EJECT_DISK), "");
        (pair.first).wait_status("the eject", |status| status["device_ejected"] == true);
        assert_eq!(pair.first.log_count("the guest ejected a PCI device"), 1);
        pair.assert_replicating();

        let demote = json!({"command": "demote", "timeout_ms": 60_000, "swap_generation": 2});
        pair.first.command(demote).expect("demote");
        pair.second.wait_state("handed-over");
        pair.second.promote("hot", 2).expect("hot");
        assert_eq!(run("echo 1 >/sys/bus/pci/rescan"), "");
        eventually("the guest reads its disk", || {
            run("dd if=/dev/vda of=/dev/null count=1")
                .contains("1+0 records in")
                .then_some(())
        });
        for engine in [&pair.first, &pair.second] {
            assert_eq!(engine.status()["device_ejected"], Value::Null);
        }
        pair.second.wait_state("protected");
        pair.traffic.wait_progress(20);
        pair.traffic.finish();
        pair.first.stop();
        pair.second.stop();
    });
}
