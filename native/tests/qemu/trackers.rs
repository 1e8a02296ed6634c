//! Replica RAM matches guest RAM with each dirty page tracker and vCPU count.

mod ram_size;

use std::fs;

use crate::common::client::Traffic;
use crate::common::engine::{Engine, proxied_spec, spec};
use crate::common::pair::assert_failover_under_load;
use crate::common::proxy::Proxy;
use crate::common::ram::switch_over_with_equal_ram;
use crate::common::random::Random;
use crate::common::{available_mib, in_guest_lab, skip};
use kemari_engine::guest::dirty::choice::{Kind, is_supported};
use serde_json::{Value, json};

#[test]
fn replica_ram_matches_with_pagemap_scan() {
    if !is_supported(Kind::PageTables) {
        return skip("needs PAGEMAP_SCAN (Linux 6.7)");
    }
    equal_ram("pagemap-scan", None);
}

#[test]
fn replica_ram_matches_with_userfaultfd() {
    equal_ram("userfaultfd", None);
}

#[test]
fn replica_ram_matches_with_the_compare_tracker() {
    equal_ram("compare", Some("the compare tracker was requested"));
}

fn equal_ram(tracker: &str, reason: Option<&str>) {
    for vcpus in [1, 2] {
        in_guest_lab(|lab| {
            let mut random = Random::new();
            let proxies = [Proxy::before(1), Proxy::before(2)];
            let engines = [1, 2].map(|node| {
                let mut spec = proxied_spec(lab, node);
                shape(&mut spec, vcpus, 128);
                spec["machine"]["tracker"] = json!(tracker);
                // The guest writes pages from the moment it runs.
                let cmdline = spec["machine"]["cmdline"].as_str().expect("text");
                spec["machine"]["cmdline"] = json!(format!("{cmdline} kemari.dirty=3000"));
                Engine::start(&spec)
            });
            engines[0].promote("cold", 1).expect("cold");
            let status = engines[0].wait_state("protected");
            assert_eq!(status["tracker"], tracker);
            assert_eq!(status["tracker_reason"], json!(reason));
            let mut traffic = Traffic::start();
            // Switch over in both directions.
            for (from, generation) in [(0, 2), (1, 3)] {
                let to = 1 - from;
                traffic.wait_progress(5 + random.below(120) as u64);
                switch_over_with_equal_ram(&engines[from], &engines[to], &proxies[to], generation);
                traffic.wait_progress(20);
                engines[to].wait_state("protected");
            }
            traffic.finish();
        });
    }
}

#[test]
fn guests_of_various_sizes_survive_failover() {
    for (vcpus, memory_mib) in [(1, 128), (1, 512), (2, 1024), (4, largest_guest_mib())] {
        println!("{vcpus} vCPUs, {memory_mib} MiB");
        in_guest_lab(|lab| {
            let [first, second] = [1, 2].map(|node| {
                let mut spec = spec(lab, node);
                shape(&mut spec, vcpus, memory_mib);
                Engine::start(&spec)
            });
            first.promote("cold", 1).expect("cold");
            first.wait_state("protected");
            assert_eq!(
                vcpu_threads(first.qemu_pid()),
                vcpus,
                "each vCPU has a thread"
            );
            assert_failover_under_load(first, &second);
        });
    }
}

fn shape(spec: &mut Value, vcpus: usize, memory_mib: u64) {
    spec["machine"]["vcpus"] = json!(vcpus);
    spec["machine"]["memory_mib"] = json!(memory_mib);
}

/// Counts QEMU's vCPU threads.
fn vcpu_threads(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/task"))
        .expect("threads")
        .filter_map(|task| fs::read_to_string(task.ok()?.path().join("comm")).ok())
        .filter(|name| name.starts_with("CPU "))
        .count()
}

/// Selects a size at which two guests use less than half of the available memory.
fn largest_guest_mib() -> u64 {
    [4096, 3072, 2048]
        .into_iter()
        .find(|mib| available_mib() > 5 * mib)
        .unwrap_or(1536)
}
