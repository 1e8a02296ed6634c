//! Compares the memory of two domains through mappings of the test's own.

use std::collections::BTreeMap;
use std::ops::Range;

use kemari_engine::limits::PAGE_BYTES;
use kemari_engine::sys::xen::Mapping;
use serde_json::json;

use super::{connect, domain_of};
use crate::common::engine::Engine;
use crate::common::eventually;
use crate::common::proxy::Proxy;

/// The frames below 4 GiB that Xen leaves to devices.
const HOLE: Range<usize> = 0xf_0000..0x10_0000;
/// The frames that are compared at once.
const CHUNK: usize = 4096;
/// The ACPI tables. The guest never changes them.
const FIRMWARE: Range<usize> = 0xf_c000..0xf_c100;
/// The start of video memory, which holds the text screen, in a machine without the Xen platform device.
pub const VIDEO: Range<usize> = 0xf_0000..0xf_0100;

/// The contents of the frames that have memory.
type Frames = BTreeMap<usize, Vec<u8>>;

fn read(node: u8, frames: Range<usize>) -> Frames {
    let frames: Vec<usize> = frames.collect();
    let domain = domain_of(node).expect("a domain");
    let mapping = Mapping::new(&connect(), domain, &frames).expect("map guest RAM");
    let populated = frames
        .iter()
        .enumerate()
        .filter(|(index, _)| mapping.has(*index));
    let contents = populated.map(|(index, &frame)| {
        let mut page = vec![0; PAGE_BYTES];
        mapping.copy_out(index, 0, &mut page);
        (frame, page)
    });
    contents.collect()
}

/// The frames of `ours` that `theirs` lacks, or has with other contents.
fn differing(ours: &Frames, theirs: &Frames) -> Vec<usize> {
    let frames = ours
        .iter()
        .filter(|(frame, page)| theirs.get(frame) != Some(page));
    frames.map(|(&frame, _)| frame).collect()
}

/// Returns the frames of node 2's RAM that differ on node 1.
fn compare_ram(mib: usize) -> Vec<usize> {
    let (mut different, mut populated, pages) = (Vec::new(), 0, mib << 8);
    for first in (0..pages).step_by(CHUNK) {
        let start = first + if first < HOLE.start { 0 } else { HOLE.len() };
        let frames = start..start + CHUNK.min(pages - first);
        let ours = read(2, frames.clone());
        different.extend(differing(&ours, &read(1, frames)));
        populated += ours.len();
    }
    assert!(
        populated > pages - 256,
        "only {populated} frames have memory"
    );
    different
}

/// Switches over from node 2 to node 1, and compares RAM while the guest is stopped on both. `proxy` must be in front of node 1.
/// A replica gets the frames outside RAM only at its promotion, so those in `constant` are compared afterwards.
pub fn switch_over_with_equal_ram(
    source: &Engine,
    target: &Engine,
    proxy: &Proxy,
    generation: u64,
    ram_mib: usize,
    constant: Option<&Range<usize>>,
) {
    let outside = |node| {
        let ranges = constant.cloned().into_iter().chain([FIRMWARE]);
        ranges.map(|range| read(node, range)).collect::<Vec<_>>()
    };
    proxy.withhold_handover_ack();
    // Xen has no role reversal, so the engine must ignore the request for one.
    let demote = json!({"command": "demote", "timeout_ms": 600_000, "swap_generation": generation});
    let demotion = source.command_async(demote);
    eventually("the guest is offered", || proxy.offered().then_some(()));
    // The source would time out and destroy its domain during the comparison.
    source.suspend();
    target.wait_state("handed-over");
    let (mut different, before) = (compare_ram(ram_mib), outside(2));
    let shared_info = connect().state_of(domain_of(2).expect("a domain"));
    let shared_info = shared_info.expect("query the domain").shared_info_frame;
    source.signal(rustix::process::Signal::CONT);
    // Xen updates the clocks in the shared info page without logging that. The resuming guest maps a new page.
    different.retain(|&frame| frame != shared_info);
    assert!(
        different.is_empty(),
        "{} frames differ: {:x?}",
        different.len(),
        &different[..different.len().min(16)]
    );

    // The ack is lost. The target may be running the guest, so the source must not resume it.
    proxy.heal();
    let outcome = demotion.join().expect("thread").expect("demote");
    assert_eq!(outcome["demoted"], "discarded");
    target.promote("hot", generation).expect("promote");
    for (before, after) in before.iter().zip(outside(1)) {
        assert!(before.values().flatten().any(|&byte| byte != 0));
        assert_eq!(
            (differing(before, &after), before.len()),
            (Vec::new(), after.len())
        );
    }
}
