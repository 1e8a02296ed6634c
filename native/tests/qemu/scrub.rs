//! The scrub finds and repairs a write to the memory file of either node.

use kemari_engine::guest::dirty::choice::{Kind, is_supported};
use serde_json::json;

use crate::common::client::guest_command;
use crate::common::engine::{protected_pair_of, spec};
use crate::common::ram::Ram;
use crate::common::{in_guest_lab, skip};

/// The VGA window hides this page and the next, so the guest neither reads nor writes them.
const HIDDEN_PAGE: usize = 0xa1;

fn repairs_both_nodes(tracker: &str, expected: u64) {
    in_guest_lab(|lab| {
        let (mut first, second, mut traffic) = protected_pair_of([1, 2].map(|node| {
            let mut spec = spec(lab, node);
            spec["machine"]["tracker"] = json!(tracker);
            spec
        }));
        guest_command("dirty 3000", true);
        assert_eq!(first.verify_memory(), 0);
        first.expects_mismatch = true;
        Ram::corrupt(&first, HIDDEN_PAGE);
        Ram::corrupt(&second, HIDDEN_PAGE + 1);
        first.wait_status("the pages are found", |status| {
            status["ram_mismatches"] == expected
        });
        traffic.wait_progress(20);
        let differing = Ram::of(&first).differing_pages(&Ram::of(&second));
        assert!(!differing.contains(&HIDDEN_PAGE) && !differing.contains(&(HIDDEN_PAGE + 1)));
        assert_eq!(first.verify_memory(), expected);
        assert_eq!(first.status()["peer"]["connections"], 1);
        first.kill();
        second.promote("hot", 2).expect("hot");
        traffic.wait_progress(20);
        traffic.finish();
    });
}

#[test]
fn wrong_pages_are_repaired_with_pagemap_scan() {
    if !is_supported(Kind::PageTables) {
        return skip("needs PAGEMAP_SCAN (Linux 6.7)");
    }
    repairs_both_nodes("pagemap-scan", 2);
}

#[test]
fn wrong_pages_are_repaired_with_userfaultfd() {
    repairs_both_nodes("userfaultfd", 2);
}

/// This tracker sees the write on the primary by itself.
#[test]
fn wrong_pages_are_repaired_with_the_compare_tracker() {
    repairs_both_nodes("compare", 1);
}
