//! A replica must stay in RAM, and swapping must not hide a write. These tests need a swap area, so they run only in the host VM.

use std::fs;
use std::io::{self, Read};
use std::process::Command;

use kemari_engine::guest::{RunControl, Vm};
use serde_json::json;

use crate::common::engine::{Engine, bare_spec};
use crate::common::kvm::is_in_host_vm;
use crate::common::{OnDrop, eventually, in_lab, skip};
use crate::kvm::firmware::ram_file;
use crate::kvm::oracle::Oracle;
use crate::kvm::writer;

const RAM_MIB: u64 = 64;
const SWAP_ON: &str =
    "modprobe zram; echo 1G >/sys/block/zram0/disksize; mkswap -q /dev/zram0; swapon /dev/zram0";
const SWAP_OFF: &str = "swapoff /dev/zram0; echo 1 >/sys/block/zram0/reset";
/// Reclaims as much memory as possible. The write fails when nothing is left.
const RECLAIM: &str = "mountpoint -q /sys/fs/cgroup || mount -t cgroup2 none /sys/fs/cgroup
    echo 64G >/sys/fs/cgroup/memory.reclaim 2>/dev/null || true";

fn shell(script: &str) {
    let status = Command::new("sh").args(["-ec", script]).status();
    assert!(status.expect("run sh").success(), "{script}");
}

/// Returns the swapped-out part of the guest's RAM, from QEMU's mapping of it.
fn swapped_kib(qemu: u32) -> u64 {
    let maps = fs::read_to_string(format!("/proc/{qemu}/smaps")).expect("QEMU runs");
    let (_, ram) = maps.split_once("kemari-ram").expect("a RAM mapping");
    let swap = ram.lines().find_map(|line| line.strip_prefix("Swap:"));
    let kib = swap.and_then(|value| value.trim().strip_suffix(" kB"));
    kib.and_then(|kib| kib.parse().ok()).expect("a size")
}

/// Writes a pattern to all of the guest's RAM, as an initial sync does.
fn fill_ram(qemu: u32) {
    let mut pattern = io::repeat(b'k').take(RAM_MIB << 20);
    io::copy(&mut pattern, &mut ram_file(qemu)).expect("write the RAM");
}

#[test]
fn kvm_log_misses_no_write_to_ram_that_is_swapped_out() {
    if !is_in_host_vm() {
        return skip("the test would change this host's swap; run `npm run test:long -- kvm-swap`");
    }
    in_lab(|lab| {
        shell(SWAP_ON);
        let _restore = OnDrop(|| shell(SWAP_OFF));
        // A guest that has booted here is not locked.
        let mut oracle = Oracle::new(writer::start_guest(lab));
        for _ in 0..5 {
            oracle.guest.resume().expect("resume");
            shell(RECLAIM);
            assert!(swapped_kib(oracle.guest.pid()) > 0);
            oracle.assert_epochs(2);
        }
    });
}

#[test]
fn memory_pressure_does_not_swap_out_the_replica() {
    if !is_in_host_vm() {
        return skip("the test would change this host's swap; run `npm run test:long -- kvm-swap`");
    }
    in_lab(|lab| {
        let secondary = |node| {
            let mut spec = bare_spec(lab, node);
            spec["machine"]["memory_mib"] = json!(RAM_MIB);
            let engine = Engine::start(&spec);
            engine.wait_state("empty");
            fill_ram(engine.qemu_pid());
            engine
        };
        // The control starts before the host has swap, so it locks nothing.
        let control = secondary(1);
        shell(SWAP_ON);
        let _restore = OnDrop(|| shell(SWAP_OFF));
        let locked = secondary(2);
        eventually("the engine has locked the RAM", || {
            (locked.log_count("locked guest RAM") > 0).then_some(())
        });
        shell(RECLAIM);
        let [control, locked] = [control, locked].map(|engine| swapped_kib(engine.qemu_pid()));
        println!("swapped out: {control} KiB without the lock, {locked} KiB with it");
        assert!(control > 0 && locked == 0);
    });
}
