//! A secondary that kept the RAM of its outdated replica receives only the pages that have changed.

use kemari_engine::guest::dirty::choice::{Kind, is_supported};
use serde_json::{Value, json};

use crate::common::client::{Traffic, guest_command};
use crate::common::engine::{Engine, proxied_spec};
use crate::common::pair::{Pair, has_used_base, run_unprotected};
use crate::common::proxy::Proxy;
use crate::common::ram::{Ram, switch_over_with_equal_ram};
use crate::common::{eventually, in_guest_lab, skip};

const MEMORY_MIB: u64 = 128;
const PAGES: u64 = MEMORY_MIB << 8;

/// Runs `test` on a protected guest whose sync link has been cut, and that has run unprotected since. Then compares the RAM
/// of both nodes.
fn after_outage(tracker: &str, test: impl FnOnce(&mut Pair, &Proxy, &Value) + Send) {
    in_guest_lab(|lab| {
        let (_reverse, proxy) = (Proxy::before(1), Proxy::before(2));
        let [first, second] = [1, 2].map(|node| {
            let mut spec = proxied_spec(lab, node);
            spec["machine"]["memory_mib"] = json!(MEMORY_MIB);
            spec["machine"]["tracker"] = json!(tracker);
            spec
        });
        let mut pair = Pair::start(&first, &second);
        guest_command("dirty 300", true);
        pair.traffic.wait_progress(50);
        proxy.cut();
        run_unprotected(&pair.first, 2);
        pair.traffic.wait_progress(200);
        // No later write can repair a page that the resync misses.
        guest_command("dirty 0", true);
        test(&mut pair, &proxy, &second);
        pair.traffic.wait_progress(20);
        switch_over_with_equal_ram(&pair.first, &pair.second, &proxy, 9);
        pair.traffic.wait_progress(20);
        Traffic::finish(pair.traffic);
    });
}

fn resync(pair: &mut Pair, proxy: &Proxy, _: &Value) {
    proxy.heal();
    pair.first.wait_state("protected");
    assert!(has_used_base(&pair.first));
    let converged = pair.first.lines_with("initial sync converged");
    let sent = converged[1]["sent"].as_u64().expect("a count");
    let used = Ram::of(&pair.first).used_pages() as u64;
    assert!(sent < used / 2, "sent {sent} of {used} pages in use");
    assert!(converged[0]["sent"].as_u64() >= Some(PAGES));
}

fn full_sync(pair: &mut Pair, proxy: &Proxy, _: &Value) {
    proxy.heal();
    pair.first.wait_state("protected");
    assert!(!has_used_base(&pair.first));
}

#[test]
fn only_changed_pages_are_sent_with_pagemap_scan() {
    if !is_supported(Kind::PageTables) {
        return skip("needs PAGEMAP_SCAN (Linux 6.7)");
    }
    after_outage("pagemap-scan", resync);
}

#[test]
fn only_changed_pages_are_sent_with_userfaultfd() {
    after_outage("userfaultfd", resync);
}

#[test]
fn all_pages_are_sent_with_the_compare_tracker() {
    after_outage("compare", full_sync);
}

#[test]
fn the_base_outlives_an_outdate_command_and_cannot_be_promoted() {
    after_outage("auto", |pair, proxy, spec| {
        let second = &pair.second;
        second.wait_status("no link", |status| status["peer"]["connected"] == false);
        let outdate = json!({"command": "outdate", "through": 1});
        second.command(outdate).expect("outdate");
        assert_eq!(second.status()["state"], "empty");
        let refusal = second.promote("hot", 3).expect_err("no replica");
        assert_eq!(refusal.code, "replica-incomplete");
        resync(pair, proxy, spec);
    });
}

#[test]
fn a_restarted_secondary_gets_all_pages() {
    after_outage("auto", |pair, proxy, spec| {
        pair.second
            .command(json!({"command": "stop"}))
            .expect("stop");
        pair.second.wait_exit();
        pair.second = Engine::start(spec);
        full_sync(pair, proxy, spec);
    });
}

#[test]
fn an_interrupted_resync_is_followed_by_a_full_sync() {
    after_outage("auto", |pair, proxy, spec| {
        proxy.rate_limit(100_000);
        proxy.allow_connections();
        pair.second.wait_state("receiving");
        assert!(has_used_base(&pair.first));
        proxy.cut();
        eventually("the sync has failed", || {
            (pair.first.status()["state"] == "solo").then_some(())
        });
        proxy.clear_rate_limit();
        full_sync(pair, proxy, spec);
    });
}
